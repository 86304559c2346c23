package e2e_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// frontEnds lists the calls of each front end in order. A line has method, path, body and, after ->, the fields that the answer must
// contain. NET is the network that the front end created.
var frontEnds = map[string]string{
	"ztncui": `
GET /status -> {"address": "ROOT", "version": "1.14.1"}
POST /controller/network/ROOT______ {"name": "drive"} -> {"nwid": "NET", "name": "drive", "private": true, "dns": [], "rules": [{"type": "ACTION_ACCEPT"}]}
GET /controller/network/NET -> {"nwid": "NET", "routes": [], "ipAssignmentPools": [], "v4AssignMode": {"zt": false}, "v6AssignMode": {"6plane": false, "rfc4193": false, "zt": false}}
GET /peer -> []
GET /controller/network/NET/member -> {}
GET /controller/network -> ["NET"]
POST /controller/network/NET {"ipAssignmentPools": [{"ipRangeStart": "10.98.7.1", "ipRangeEnd": "10.98.7.254"}], "routes": [{"target": "10.98.7.0/24", "via": null}], "v4AssignMode": {"zt": true}} -> {"routes": [{"target": "10.98.7.0/24", "via": null}], "ipAssignmentPools": [{"ipRangeStart": "10.98.7.1", "ipRangeEnd": "10.98.7.254"}], "v4AssignMode": {"zt": true}}
POST /controller/network/NET/member/1122334455 {"authorized": "true"} -> {"id": "1122334455", "authorized": true, "ipAssignments": ["10.98.7.149"]}
GET /controller/network/NET/member/1122334455 -> {"nwid": "NET", "authorized": true, "activeBridge": false, "vMajor": -1}
GET /peer/1122334455 -> {}
POST /controller/network/NET/member/1122334455 {"ipAssignments": ["10.98.7.42"]} -> {"ipAssignments": ["10.98.7.42"]}
POST /controller/network/NET/member/1122334455 {"activeBridge": "true"} -> {"activeBridge": true}
POST /controller/network/NET {"private": "false"} -> {"private": false}
POST /controller/network/NET {"private": "true"} -> {"private": true}
POST /controller/network/NET {"v6AssignMode": {"6plane": "false", "rfc4193": "true", "zt": "false"}} -> {"v6AssignMode": {"6plane": false, "rfc4193": true, "zt": false}, "v4AssignMode": {"zt": true}}
POST /controller/network/NET {"dns": {"domain": "home.arpa", "servers": ["10.98.7.1"]}} -> {"dns": {"domain": "home.arpa", "servers": ["10.98.7.1"]}}
POST /controller/network/NET {"routes": []} -> {"routes": []}
DELETE /controller/network/NET/member/1122334455 -> {"id": "1122334455"}
DELETE /controller/network/NET -> {"nwid": "NET", "name": "drive"}
GET /controller/network -> []`,

	"zero-ui": `
GET /status -> {"address": "ROOT"}
POST /controller/network/ROOT______ {"name": "new-net-1", "private": true, "v6AssignMode": {"rfc4193": false, "6plane": false, "zt": false}, "v4AssignMode": {"zt": true}, "routes": [{"target": "172.30.5.0/24", "via": null, "flags": 0, "metric": 0}], "ipAssignmentPools": [{"ipRangeStart": "172.30.5.1", "ipRangeEnd": "172.30.5.254"}], "enableBroadcast": true, "rules": [{"type": "MATCH_ETHERTYPE", "not": true, "or": false, "etherType": 2048}, {"type": "ACTION_DROP"}, {"type": "ACTION_ACCEPT"}]} -> {"id": "NET", "rules": [{"type": "MATCH_ETHERTYPE", "not": true, "or": false, "etherType": 2048}, {"type": "ACTION_DROP"}, {"type": "ACTION_ACCEPT"}]}
GET /controller/network/NET -> {"capabilities": [], "tags": [], "multicastLimit": 32, "enableBroadcast": true}
POST /controller/network/NET/member/1122334455 {"authorized": true} -> {"ipAssignments": ["172.30.5.149"]}
POST /controller/network/NET {"rules": [{"type": "ACTION_ACCEPT"}], "capabilities": [{"id": 1, "default": false, "rules": []}], "tags": [{"id": 7, "default": null}]} -> {"capabilities": [{"id": 1, "default": false, "rules": []}], "tags": [{"id": 7, "default": null}]}
POST /controller/network/NET/member/1122334455 {"authorized": false, "ipAssignments": [], "capabilities": [], "tags": []} -> {"authorized": false, "ipAssignments": [], "capabilities": [], "tags": []}
DELETE /controller/network/NET/member/1122334455 -> {"id": "1122334455"}
DELETE /controller/network/NET -> {"id": "NET"}`,

	"ZTNET": `
GET /status -> {"address": "ROOT", "online": true, "tcpFallbackActive": false, "config": {"settings": {"allowTcpFallbackRelay": false}}}
POST /controller/network/ROOT______ {"name": "brave-fox", "private": true, "ipAssignmentPools": [{"ipRangeStart": "10.121.15.1", "ipRangeEnd": "10.121.15.254"}], "routes": [{"target": "10.121.15.0/24", "via": null}], "v4AssignMode": {"zt": true}, "cidrOptions": ["10.121.15.0/24"]} -> {"nwid": "NET", "name": "brave-fox", "cidrOptions": ["10.121.15.0/24"]}
POST /controller/network/NET/member/1122334455 {"authorized": true} -> {"revision": 1}
POST /controller/network/NET/member/1122334455 {"ipAssignments": ["10.121.15.9"], "noAutoAssignIps": true} -> {"ipAssignments": ["10.121.15.9"], "noAutoAssignIps": true}
POST /controller/network/NET/member/1122334455 {"name": "laptop"} -> {"name": "laptop"}
POST /controller/network/NET/member/1122334455 {"tags": [[1000, 2]]} -> {"tags": [[1000, 2]], "name": "laptop"}
GET /controller/network/NET/member -> {"1122334455": 4}
POST /controller/network/NET {"description": "text"} -> {"description": "text", "name": "brave-fox", "private": true}
POST /controller/network/NET {"rules": [{"type": "ACTION_ACCEPT", "not": false, "or": false}], "capabilities": [], "tags": [], "capabilitiesByName": {}, "tagsByName": {"role": {"id": 7}}, "rulesSource": "#"} -> {"description": "text", "tagsByName": {"role": {"id": 7}}}
POST /controller/network/NET {"mtu": 1400} -> {"mtu": 1400}
POST /controller/network/NET {"multicastLimit": 64, "enableBroadcast": true} -> {"multicastLimit": 64}
DELETE /controller/network/NET/member/1122334455 -> {}
DELETE /controller/network/NET -> {}`,

	"Tairitsu": `
GET /status -> {"version": "1.14.1", "online": true}
POST /controller/network {"id": "", "name": "office", "description": "text", "config": {"private": true, "mtu": 0, "routes": null, "rules": null, "dns": {"domain": "", "servers": null}}, "creationTime": 0, "lastModifiedTime": 0, "status": ""} -> {"id": "NET", "name": "office", "description": "text", "mtu": 2800, "private": true}
POST /controller/network/NET {"name": "office", "private": true, "enableBroadcast": true, "mtu": 2800, "multicastLimit": 32, "ipAssignmentPools": [{"ipRangeStart": "10.98.2.1", "ipRangeEnd": "10.98.2.254"}], "routes": [{"target": "10.98.2.0/24"}], "dns": {"domain": "", "servers": []}, "v4AssignMode": {"zt": true}} -> {"dns": [], "routes": [{"target": "10.98.2.0/24", "via": null}]}
POST /controller/network/NET/member/1122334455 {"authorized": true} -> {"authorized": true}
POST /controller/network/NET {"name": "office2", "private": true, "enableBroadcast": false} -> {"name": "office2", "enableBroadcast": false}
DELETE /controller/network/NET/member/1122334455 -> {}
DELETE /controller/network/NET -> {}`,

	"OpenWISP": `
GET /status -> {"address": "ROOT"}
POST /controller/network/ROOT______ {"name": "vpn1", "private": true, "enableBroadcast": true, "mtu": 2800, "multicastLimit": 32, "v4AssignMode": {"zt": false}, "routes": [{"target": "10.98.1.0/24", "via": ""}], "ipAssignmentPools": [{"ipRangeEnd": "10.98.1.255", "ipRangeStart": "10.98.1.1"}]} -> {"id": "NET", "routes": [{"target": "10.98.1.0/24", "via": null}]}
POST /network/NET {} -> {"id": "NET"}
POST /controller/network/NET/member/ROOT {"authorized": true, "activeBridge": true, "ipAssignments": ["10.98.1.1"]} -> {"ipAssignments": ["10.98.1.1"]}
POST /controller/network/NET/member/1122334455 {"authorized": true, "activeBridge": true, "ipAssignments": ["10.98.1.2"]} -> {"ipAssignments": ["10.98.1.2"]}
POST /controller/network/NET {"private": true, "capabilities": [], "tags": [], "remoteTraceTarget": null, "remoteTraceLevel": 0, "dns": [], "rules": [{"not": false, "or": false, "type": "ACTION_ACCEPT"}], "name": "vpn1b"} -> {"id": "NET", "name": "vpn1b", "revision": 2, "dns": []}
DELETE /controller/network/NET/member/1122334455 -> {}
DELETE /controller/network/NET -> {}
DELETE /network/NET -> {}`,
}

// frontEnd is a program that uses the API of one member.
type frontEnd struct {
	*testing.T
	url, token, root, net string
}

func (f *fleet) frontEnd(t *testing.T, i int) *frontEnd {
	t.Helper()
	m := f.Members[i]
	token, err := os.ReadFile(filepath.Join(m.DataDir, "authtoken.secret"))
	if err != nil {
		t.Fatal(err)
	}
	return &frontEnd{T: t, url: "http://" + m.UDP.String(), token: string(token), root: readPlanet(t, m).Roots[0].Identity.Address.String()}
}

// try returns the status and the answer.
func (f *frontEnd) try(method, path, body string) (int, any) {
	f.Helper()
	r, err := http.NewRequest(method, f.url+path, strings.NewReader(body))
	if err != nil {
		f.Fatal(err)
	}
	r.Header.Set("X-ZT1-Auth", f.token)
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		f.Fatal(err)
	}
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	if err != nil {
		f.Fatal(err)
	}
	var v any
	if len(b) > 0 && json.Unmarshal(b, &v) != nil {
		f.Fatalf("%s %s: %s", method, path, b)
	}
	return a.StatusCode, v
}

func (f *frontEnd) ok(method, path, body string) map[string]any {
	f.Helper()
	status, v := f.try(method, path, body)
	if status != http.StatusOK {
		f.Fatalf("%s %s: %d %v", method, path, status, v)
	}
	m, _ := v.(map[string]any)
	return m
}

func (f *frontEnd) run(calls string) {
	for line := range strings.Lines(strings.TrimSpace(calls)) {
		call, want, _ := strings.Cut(strings.TrimSpace(line), " -> ")
		parts := strings.SplitN(strings.NewReplacer("ROOT", f.root, "NET", f.net).Replace(call), " ", 3)
		status, got := f.try(parts[0], parts[1], strings.Join(parts[2:], ""))
		if m, ok := got.(map[string]any); ok && f.net == "" && m["nwid"] != nil {
			f.net = m["nwid"].(string)
		}
		var least any
		if err := json.Unmarshal([]byte(strings.NewReplacer("ROOT", f.root, "NET", f.net).Replace(want)), &least); err != nil {
			f.Fatalf("%s: %v", line, err)
		}
		if status != http.StatusOK || !has(got, least) {
			f.Errorf("%s\ngot %d %v", line, status, got)
		}
	}
}

// has reports whether got contains all fields of want. Lists must be equal.
func has(got, want any) bool {
	w, object := want.(map[string]any)
	if !object {
		a, _ := json.Marshal(got)
		b, _ := json.Marshal(want)
		return bytes.Equal(a, b)
	}
	g, ok := got.(map[string]any)
	for k, v := range w {
		ok = ok && has(g[k], v)
	}
	return ok
}

// TestFrontEnds: common front ends work with any member, and with another member after one dies.
func TestFrontEnds(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three members")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd")}
	f := newFleet(t, b.rootd(), func(m *procs.Member) { m.Args = append(m.Args, "-frontends-listen", m.UDP.String()) })
	f.Grow()
	f.Grow()
	n := 0
	for name, calls := range frontEnds {
		t.Run(name, func(t *testing.T) { f.frontEnd(t, n%3).run(calls) })
		n++
	}
	t.Run("device", f.frontEndSeesDevice)
	t.Run("loss", f.frontEndSurvives)
}

// frontEndSeesDevice: a device at one member appears in a front end at another member, and the front end authorizes it.
func (f *fleet) frontEndSeesDevice(t *testing.T) {
	at := f.frontEnd(t, 0)
	id := at.ok("POST", "/controller/network", `{"name": "home"}`)["id"].(string)
	network, err := vl2.ParseNetworkID(id)
	if err != nil {
		t.Fatal(err)
	}
	d := devices(t, 1, readPlanet(t, f.Members[1]), f.Members[1].UDP)[0]
	d.hello(t)
	eventually(t, "the device's member knows the network", func() bool { code, _ := d.join(t, network); return code == vl1.ErrorAccessDenied })
	member := "/controller/network/" + id + "/member/" + d.id.Address.String()
	eventually(t, "the device is in the list", func() bool {
		return at.ok("GET", "/controller/network/"+id+"/member", "")[d.id.Address.String()] != nil
	})
	if m := at.ok("GET", member, ""); m["authorized"] != false || m["identity"] != d.id.Identity.String() {
		t.Errorf("%v", m)
	}
	at.ok("POST", member, `{"authorized": "true"}`)
	d.config(t, d.pushed(t, vl1.VerbNetworkConfig).Payload())
	eventually(t, "the device is online", func() bool {
		p := at.ok("GET", "/peer/"+d.id.Address.String(), "")
		paths, _ := p["paths"].([]any)
		return len(paths) == 1 && p["latency"] != -1.0 && paths[0].(map[string]any)["preferred"] == true
	})
}

// frontEndSurvives: a change waits for the next leader, and reads work without a quorum.
func (f *fleet) frontEndSurvives(t *testing.T) {
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	leader := f.leader(0, "")
	a, b := f.frontEnd(t, (leader+1)%3), f.frontEnd(t, (leader+2)%3)
	if a.token != b.token {
		t.Error("members have different tokens")
	}
	for range 20 { // b may not know the network yet
		id := a.ok("POST", "/controller/network", "{}")["id"].(string)
		if n := b.ok("POST", "/controller/network/"+id, `{"name": "changed-`+id+`"}`); n["name"] != "changed-"+id {
			t.Errorf("%v", n)
		}
	}
	f.Members[leader].Kill()
	began := time.Now()
	id := a.ok("POST", "/controller/network/"+a.root+"______", `{"name": "after"}`)["id"].(string)
	t.Logf("a network was created %s after the leader was killed", time.Since(began).Round(time.Millisecond))
	network := "/controller/network/" + id
	if n := a.ok("GET", network, ""); n["name"] != "after" {
		t.Errorf("%v", n)
	}
	b.ok("POST", network, fmt.Sprintf(`{"mtu": %d}`, 1500))
	if n := b.ok("GET", network, ""); n["name"] != "after" || n["mtu"] != 1500.0 {
		t.Errorf("%v", n)
	}

	if err := f.Members[(leader+2)%3].Stop(20 * time.Second); err != nil {
		t.Error(err)
	}
	if n := a.ok("GET", network, ""); n["name"] != "after" {
		t.Errorf("without a quorum: %v", n)
	}
}
