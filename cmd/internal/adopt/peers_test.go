package adopt

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// rootd says HELLO to these peers at its start. The roots of the old planet may be somebody else's.
func TestPeersAreNoRoots(t *testing.T) {
	root, client := vl1.Identity{Address: 1, Key: vl1.PublicKey{1}}, vl1.Identity{Address: 2, Key: vl1.PublicKey{2}}
	planet := vl1.World{Type: vl1.WorldPlanet, Roots: []vl1.Root{{Identity: root, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}}}}
	files := map[string][]byte{"planet": planet.AppendBinary(nil)}
	for _, id := range []vl1.Identity{root, client} {
		const numbers = 10 // bytes of the versions and the count of endpoints
		files[filepath.Join(dirPeers, id.Address.String()+".peer")] = append(id.AppendBinary([]byte{2}), make([]byte, numbers)...)
	}
	home := Home{Dir: t.TempDir()}
	if err := os.Mkdir(home.path(dirPeers), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(home.path(name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	peers, err := home.Peers()
	if known, _ := packetpath.DecodeKnownPeers(peers.Records); err != nil || len(known) != 1 || known[0].Identity != client {
		t.Errorf("Peers() = %+v, %v; want only %v", known, err, client.Address)
	}
}
