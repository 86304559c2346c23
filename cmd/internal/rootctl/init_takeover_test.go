package rootctl

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
)

// zerotierHome creates the home directory of a zerotier-one that serves as a root on port 19993.
func zerotierHome(t *testing.T, ids []*vl1.SecretIdentity) string {
	t.Helper()
	home := filepath.Join(t.TempDir(), "zerotier-one")
	key, err := vl1.GenerateSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	world := func(kind vl1.WorldType, id uint64) string {
		w := &vl1.World{
			Type: kind, ID: id, Timestamp: 5, UpdateKey: key.Public(),
			Roots: []vl1.Root{{Identity: ids[0].Identity, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("5.6.7.8:19993")}}},
		}
		w.Sign(key)
		return string(w.AppendBinary(nil))
	}
	files := map[string]string{
		"identity.secret": ids[0].SecretString(), "planet": world(vl1.WorldPlanet, 7), "zerotier-one.port": "19993", "authtoken.secret": "x",
		"moons.d/0000000000000009.moon": world(vl1.WorldMoon, 9), "moons.d/000000000000000a.moon": "damaged", "peers.d/damaged.peer": "\x02",
	}
	own, foreign := ids[0].Address.String()+"000001", ids[1].Address.String()+"000001"
	files["controller.d/network/"+own+".json"], files["controller.d/network/"+foreign+".json"] = `{"name":"office"}`, `{"name":"of another controller"}`
	for i, id := range ids[1:4] {
		b := id.Identity.AppendBinary([]byte{2})
		for _, n := range []uint16{12, 1, 14, 1, 2} { // versions, and the number of endpoints
			b = binary.BigEndian.AppendUint16(b, n)
		}
		b = vl1.AppendEndpoint(b, netip.MustParseAddrPort(fmt.Sprintf("1.2.3.%d:4", i)))
		files["peers.d/"+id.Address.String()+".peer"] = string(vl1.AppendEndpoint(b, netip.MustParseAddrPort("[2a00::1]:5")))
	}
	for name, content := range files {
		path := filepath.Join(home, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	old := time.Now().Add(-3 * time.Hour) // last seen long before zerotier-one stopped
	if err := os.Chtimes(filepath.Join(home, "peers.d", ids[3].Address.String()+".peer"), old, old); err != nil {
		t.Fatal(err)
	}
	return home
}

// initIn runs rootctl init, which must succeed, and returns what it printed.
func initIn(t *testing.T, dir string, args ...string) string {
	t.Helper()
	var out, errs strings.Builder
	e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &errs, getenv: func(string) string { return "" }, now: time.Now}
	if code := run(t.Context(), e, append([]string{"init", "--data-dir", dir}, args...)); code != exitOK {
		t.Fatalf("init: exit code %d: %s", code, errs.String())
	}
	return out.String()
}

func TestInitTakesOverAZerotierOne(t *testing.T) {
	ids, err := identities()
	if err != nil {
		t.Fatal(err)
	}
	home := zerotierHome(t, ids)
	for _, identity := range []string{home, filepath.Join(home, "identity.secret")} {
		dir := t.TempDir()
		out := initIn(t, dir, "--identity", identity)
		for _, want := range []string{
			"-listen 0.0.0.0:19993,[::]:19993", "Change nothing on the devices: they have this planet", "2 devices", "1 file in", "takes over 1 network ", "moon not taken over: " + filepath.Join(home, "moons.d/000000000000000a.moon"),
		} {
			if !strings.Contains(out, want) {
				t.Errorf("the output of init lacks %q:\n%s", want, out)
			}
		}
		for _, name := range []string{"planet", "moons.d/0000000000000009.moon"} {
			got, _ := os.ReadFile(filepath.Join(dir, name))
			if want, _ := os.ReadFile(filepath.Join(home, name)); string(got) != string(want) {
				t.Errorf("%s was not copied", name)
			}
		}
		b, err := os.ReadFile(filepath.Join(dir, datadir.FilePeers))
		if err != nil {
			t.Fatal(err)
		}
		peers, err := packetpath.DecodeKnownPeers(b)
		if err != nil || len(peers) != 2 || peers[0].Protocol != 12 || peers[0].Minor != 14 || len(peers[0].Endpoints) != 2 {
			t.Errorf("peers %+v, %v", peers, err)
		}
		if b, err = os.ReadFile(filepath.Join(dir, netadmin.FileNetworks)); err != nil || !strings.Contains(string(b), "office") || strings.Contains(string(b), "another") {
			t.Errorf("networks %s, %v", b, err)
		}
	}
}

// zerotier-one writes its clients to disk when it stops. A second init after the stop imports them.
func TestInitAgainAfterTheStop(t *testing.T) {
	ids, err := identities()
	if err != nil {
		t.Fatal(err)
	}
	home, dir := zerotierHome(t, ids), t.TempDir()
	pid, peers := filepath.Join(home, "zerotier-one.pid"), filepath.Join(home, "peers.d")
	if err := os.WriteFile(pid, fmt.Append(nil, os.Getpid()), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(peers, peers+".later"); err != nil {
		t.Fatal(err)
	}
	if out := initIn(t, dir, "--identity", home); !strings.Contains(out, "still running") || !strings.Contains(out, "run this command again") {
		t.Errorf("init prints no instruction to stop zerotier-one:\n%s", out)
	}
	if err := os.Rename(peers+".later", peers); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(pid); err != nil {
		t.Fatal(err)
	}
	out := initIn(t, dir, "--identity", home, "-o", "json")
	var r initResult
	if err := json.Unmarshal([]byte(out), &r); err != nil || r.Created || r.Clients != 2 || r.Port != 19993 {
		t.Errorf("%+v, %v", r, err)
	}
	if !exists(filepath.Join(dir, datadir.FilePeers)) {
		t.Error("the clients were not taken over")
	}
}

// Most zerotier-one installations have a planet that lists other roots. This root then needs its own planet, and its clients need that
// file.
func TestInitWithoutThePlanetOfTheRoot(t *testing.T) {
	ids, err := identities()
	if err != nil {
		t.Fatal(err)
	}
	home := zerotierHome(t, ids)
	if err := os.WriteFile(filepath.Join(home, "identity.secret"), []byte(ids[4].SecretString()), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := initIn(t, t.TempDir(), "--identity", home, "--endpoint", "5.6.7.8:19993"); !strings.Contains(out, "rootctl planet install") {
		t.Errorf("init prints:\n%s", out)
	}
}
