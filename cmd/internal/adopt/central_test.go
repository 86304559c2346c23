package adopt

import (
	"encoding/binary"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"github.com/rootd/rootd/cmd/internal/adopt/centraltest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

const successorID vl2.NetworkID = 0xa7971e720d000001

func jsonOf(v any) string {
	text, _ := json.MarshalIndent(v, "", "  ")
	return string(text)
}

func legacyMembers(n int) []object {
	return centraltest.Each(centraltest.Members(n), (*centraltest.Member).Legacy)
}

func successorOf(files ...string) (*Successor, error) {
	var f CentralFiles
	for _, content := range files {
		if err := f.Add("saved.json", []byte(content)); err != nil {
			return nil, err
		}
	}
	all, err := f.Networks()
	if err != nil {
		return nil, err
	}
	return all[0].Successor(successorID)
}

func asWindowsSaves(text string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(strings.ReplaceAll(text, "\n", "\r\n"))) {
		b = binary.LittleEndian.AppendUint16(b, unit)
	}
	return string(b)
}

func TestCentralFilesAsPeopleSaveThem(t *testing.T) {
	network, members := centraltest.LegacyNetwork(), legacyMembers(8)
	want, err := successorOf(jsonOf(network), jsonOf(members))
	if err != nil || len(want.Devices) != 8 || want.RulesSource != centraltest.Rules {
		t.Fatalf("%+v, %v", want, err)
	}
	var lines string
	for _, m := range members {
		lines += jsonOf(m) + "\n"
	}
	for name, files := range map[string][]string{
		"the list of networks, last": {jsonOf(members), jsonOf([]any{network})},
		"appended to one file":       {jsonOf(network) + jsonOf(members)},
		"jq '.[]'":                   {jsonOf(network), lines},
		"curl -i":                    {"HTTP/2 200\r\ncontent-type: application/json\r\n\r\n" + jsonOf(network), jsonOf(members)},
		"Windows PowerShell":         {"\ufeff" + jsonOf(network), asWindowsSaves(jsonOf(object{"value": members, "Count": 8}))},
		"a script's backup":          {jsonOf(object{"network": network, "members": members})},
		"a file twice":               {jsonOf(network), jsonOf(members), jsonOf(members)},
		"a comma at the end":         {jsonOf(network), strings.TrimSuffix(jsonOf(members), "]") + ",]"},
	} {
		if got, err := successorOf(files...); err != nil || !sameJSON(got, want) {
			t.Errorf("%s: %v\n%s", name, err, jsonOf(got))
		}
	}
}

func TestCentralFailsClosed(t *testing.T) {
	network, members := jsonOf(centraltest.LegacyNetwork()), jsonOf(legacyMembers(4))
	inMembers := func(old, next string) []string { return []string{network, strings.Replace(members, old, next, 1)} }
	inNetwork := func(old, next string) []string { return []string{strings.Replace(network, old, next, 1), members} }
	for want, files := range map[string][]string{
		"neither config.authorized nor status": inMembers(`"authorized": false,`, ""),
		`config.authorized is "False"`:         inMembers(`"authorized": false`, `"authorized": "False"`),
		`config.private is "0"`:                inNetwork(`"private": true`, `"private": 0`),
		`config is "@{`:                        {network, `[{"nodeId": "0012345678", "config": "@{authorized=False}"}]`},
		`status "suspended"`:                   {network, `[{"deviceId": "0012345678", "status": "suspended"}]`},
		"is not its identity":                  inMembers(`"identity": "0012345678`, `"identity": "0012345679`),
		"not a pair of ID and value":           inMembers(`"tags": [`, `"tags": ["1000 2",`),
		"twice, with other values":             append(inMembers(`"authorized": false`, `"authorized": true`), members),
		"rule 1":                               inNetwork(`"start": 22`, `"start": "ssh"`),
		"members of network 8056c2e21c000002":  inMembers(`"networkId": "8056c2e21c000001"`, `"networkId": "8056c2e21c000002"`),
		"cut short":                            {network, members[:len(members)/2]},
		"only its first page":                  {network, `{"items": ` + members + `, "nextCursor": "x"}`},
		"Access denied":                        {network, `{"type": "internal", "message": "Access denied"}`},
		"have no network":                      {members},
		"device import":                        {"id,name\n"},
	} {
		if _, err := successorOf(files...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestCentralNamesWhatItLeavesOut(t *testing.T) {
	for want, change := range map[string]func(network, config object){
		"not taken over: config.future, ownerId":      func(_, config object) { config["future"] = "x" },
		"lastSeen, physicalAddress":                   func(_, _ object) {},
		"2 authorized devices that needed it":         func(_, config object) { config["ssoConfig"] = object{"enabled": true} },
		"Central counts 9 members, and only 4":        func(network, _ object) { network["totalMemberCount"] = 9 },
		"1 of 1 routes left out":                      func(_, config object) { config["routes"] = []any{object{"target": "x"}} },
		"rulesSource is left out, because it differs": func(network, _ object) { network["rulesSource"] = "accept;" },
	} {
		network := centraltest.LegacyNetwork()
		change(network, network["config"].(object))
		s, err := successorOf(jsonOf(network), jsonOf(legacyMembers(4)))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(s.Warnings, "\n"), want) {
			t.Errorf("%q is not in %q", want, s.Warnings)
		}
		if len(s.Rules) != 4 || s.Tags[0].Name != "team" || len(s.Tags[0].Values) != 2 || s.Capabilities[0].Name != "admin" {
			t.Errorf("%s: the rules have changed: %s", want, jsonOf(s.NetworkSettings))
		}
	}
}

func TestNamesOfTheNewCentral(t *testing.T) {
	network := centraltest.NewNetwork()
	network["stats"] = object{"totalDevices": 3}
	const members = `[
		{"deviceId": "0012345678", "status": "authorized", "ipv4Assignments": ["10.147.0.7"], "lastSeenTime": "2026-01-01T00:00:00Z"},
		{"deviceId": "0012345679", "status": "authorized", "ipv4Assignments": ["10.147.0.7"], "lastSeenTime": "2026-02-01T00:00:00Z"}]`
	s, err := successorOf(jsonOf(network)+jsonOf(centraltest.FlowRule()), members)
	if err != nil {
		t.Fatal(err)
	}
	if want := "Central counts 3 members, and only 2"; !strings.Contains(strings.Join(s.Warnings, "\n"), want) {
		t.Errorf("%q is not in %q", want, s.Warnings)
	}
	for _, d := range s.Devices {
		if keepsAddress := strings.Contains(jsonOf(d), "10.147.0.7"); keepsAddress != (d.Address == 0x0012345679) {
			t.Errorf("the device that was seen last must keep the address, but there is %s", jsonOf(d))
		}
	}
}

func TestCentralWithoutRulesPassesNothing(t *testing.T) {
	for want, flowRule := range map[string]string{
		"not among the data": "[]",
		`"isolation" {"all`:  `{"kind": "isolation", "config": {"allowedServices": ["ssh"]}}`,
		"cannot be compiled": `{"kind": "custom", "config": {"source": "accept what;"}}`,
	} {
		s, err := successorOf(jsonOf(centraltest.NewNetwork()), "[]", flowRule)
		if err != nil || !s.LacksRules || len(s.Rules) != 1 || s.Rules[0].Type != vl2.ActionDrop || !strings.Contains(s.Warnings[0], want) {
			t.Errorf("%s: %+v, %v", want, s, err)
		}
	}
}

func TestCentralFollowsComputedAddresses(t *testing.T) {
	network, members := centraltest.LegacyNetwork(), legacyMembers(1)
	a := centraltest.Members(1)[0].Identity.Address
	config, old := network["config"].(object), centraltest.Network.RFC4193(a).Addr()
	config["v6AssignMode"], config["dns"] = object{"rfc4193": true}, object{"domain": "office", "servers": []any{old}}
	members[0]["config"].(object)["ipAssignments"] = []any{old}
	s, err := successorOf(jsonOf(network), jsonOf(members))
	if err != nil || s.DNS.Servers[0] != successorID.RFC4193(a).Addr() || len(s.Devices[0].Addresses) > 0 {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestCentralURLs(t *testing.T) {
	for address, want := range map[string]string{
		"https://my.zerotier.com/network/8056c2e21c000001":                 LegacyCentral + " 8056c2e21c000001",
		"https://api.zerotier.com/api/v1/network/8056c2e21c000001/member/": LegacyCentral + " 8056c2e21c000001",
		"https://central.zerotier.com/":                                    NewCentral + " 0000000000000000",
		"http://127.0.0.1:8080/api/v2/network":                             "http://127.0.0.1:8080/api/v2 0000000000000000",
		"http://api.zerotier.com/api/v1":                                   "",
		"https://token@api.zerotier.com":                                   "",
	} {
		got := ""
		if api, err := NewCentralAPI(address, "token"); err == nil {
			got = api.base + " " + api.Network.String()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}

type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestCentralAPIWaitsAsItIsTold(t *testing.T) {
	for _, base := range []string{"https://central.test/api/v1", "https://central.test/api/v2"} {
		synctest.Test(t, func(t *testing.T) {
			api, _ := NewCentralAPI(base, centraltest.Token)
			api.Transport = handlerTransport{centraltest.Handler(centraltest.Members(4))}
			began := time.Now()
			all, err := api.List(t.Context())
			if err != nil || len(all) != 1 {
				t.Fatalf("%v, %v", all, err)
			}
			c, err := api.Read(t.Context(), all[0].ID)
			if err != nil || time.Since(began) < 2*time.Second {
				t.Fatalf("after %s: %v", time.Since(began), err)
			}
			if s, err := c.Successor(successorID); err != nil || len(s.Devices) != 4 || s.RulesSource != centraltest.Rules {
				t.Errorf("%+v, %v", s, err)
			}
			api.token = "wrong"
			if _, err := api.List(t.Context()); err == nil || !strings.Contains(err.Error(), "status 401") {
				t.Errorf("a wrong token: %v", err)
			}
		})
	}
}

// FuzzCentralFiles checks that a device gets in only from a file that can say so.
func FuzzCentralFiles(f *testing.F) {
	network := jsonOf(centraltest.LegacyNetwork())
	f.Add(network, jsonOf(legacyMembers(4)[3:]))
	f.Add(jsonOf(centraltest.NewNetwork())+jsonOf(centraltest.FlowRule()), `[{"deviceId": "0012345678", "status": "rejected"}]`)
	f.Fuzz(func(t *testing.T, network, members string) {
		s, err := successorOf(network, members)
		isIn := func(d admin.DeviceChange) bool { return d.Authorized }
		plain := !strings.ContainsAny(network+members, "\\\x00\ufeff")
		if err == nil && plain && slices.ContainsFunc(s.Devices, isIn) && !strings.Contains(network+members, `"authorized"`) {
			t.Errorf("a device is in: %+v", s.Devices)
		}
	})
}
