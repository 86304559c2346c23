package e2e_test

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// takesOver starts a root from the home directory of a zerotier-one. Its client sends nothing by itself and keeps its planet, but is
// served within seconds. The same holds after the root is killed and restarted.
func (b binaries) takesOver(t *testing.T) {
	m := procs.MemberTest(t, b.rootd())
	home := t.TempDir()
	secret, planet := makeRoot(t, home, m.UDP)
	d := devices(t, 1, planet, m.UDP)[0]
	writePeer(t, home, d)
	network := vl2.MakeNetworkID(secret.Address, 1)
	records := filepath.Join(home, "controller.d/network", network.String())
	writeTo(t, records+".json", []byte(`{"name":"office","private":true,"routes":[{"target":"10.1.0.0/24"}]}`))
	writeTo(t, filepath.Join(records, "member", d.id.Address.String()+".json"), fmt.Appendf(nil, `{"authorized":true,"identity":%q,"ipAssignments":["10.1.0.7"]}`, d.id.Identity.String()))

	out := b.ctl(t, m, "init", "--identity", filepath.Join(home, "identity.secret"))
	for _, want := range []string{secret.Address.String(), "they have this planet", "1 device", "1 network ", "kept elsewhere", "rootd -data-dir " + m.DataDir} {
		if !strings.Contains(out, want) {
			t.Errorf("rootctl init does not print %q:\n%s", want, out)
		}
	}
	for _, start := range []string{"the takeover", "kill -9"} {
		began := time.Now()
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
		waitServed(t, m, d.id.Address, planet.Timestamp)
		eventually(t, "the client is in its network", func() bool {
			_, c := d.join(t, network)
			ip, _ := c.Bytes("I")
			return c.Text("n") == "office" && string(ip) == "\x04\x0a\x01\x00\x07\x00\x18"
		})
		t.Logf("served %v after the start that follows %s", time.Since(began), start)
		m.Kill()
	}
}

// makeRoot writes the files of a root that is the only one in its planet.
func makeRoot(t *testing.T, home string, at netip.AddrPort) (*vl1.SecretIdentity, *vl1.World) {
	t.Helper()
	id, err := vl1.NewHasher().Generate()
	if err != nil {
		t.Fatal(err)
	}
	key, err := vl1.GenerateSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	w := &vl1.World{
		Type: vl1.WorldPlanet, ID: 0xabc, Timestamp: 1_700_000_000_000, UpdateKey: key.Public(),
		Roots: []vl1.Root{{Identity: id.Identity, Endpoints: []netip.AddrPort{at}}},
	}
	w.Sign(key)
	writeTo(t, filepath.Join(home, "identity.secret"), []byte(id.SecretString()))
	writeTo(t, filepath.Join(home, "planet"), w.AppendBinary(nil))
	return id, w
}

// writePeer writes the file in which zerotier-one caches a peer.
func writePeer(t *testing.T, home string, d *device) {
	t.Helper()
	b := d.id.Identity.AppendBinary([]byte{2})
	for _, n := range []uint16{12, 1, 14, 1, 1} { // versions, and the number of endpoints
		b = binary.BigEndian.AppendUint16(b, n)
	}
	b = vl1.AppendEndpoint(b, netip.MustParseAddrPort(d.conn.LocalAddr().String()))
	writeTo(t, filepath.Join(home, "peers.d", d.id.Address.String()+".peer"), b)
}

func writeTo(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// waitServed waits until the member relays to a peer, and the log shows the peer as attached with the given planet.
func waitServed(t *testing.T, m *procs.Member, a vl1.Address, planet uint64) {
	t.Helper()
	c := admin.NewClient(m.Socket())
	defer c.Close()
	ctx := deadline(t)
	for {
		p, err := c.Peer(ctx, a)
		if err == nil && p.Session && p.Confirmed && p.Planet == planet && len(p.Paths) > 0 && p.Paths[0].Attached {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("the client is not served: %+v, %v\n%s", p, err, m.Process().Output())
		case <-time.After(10 * time.Millisecond):
		}
	}
}
