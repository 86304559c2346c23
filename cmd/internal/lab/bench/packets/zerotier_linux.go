package packets

import (
	"net/netip"
	"os"
	"path/filepath"

	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl1"
)

// zerotier-one serves no loopback address, and calls ZeroTier's roots. So the comparison with it runs in a network namespace without a way
// out, in which public addresses are local. They are on a card, because zerotier-one binds its socket to one.
var isolatedHost = netip.AddrFrom4([4]byte{81, 0, 0, 1})

func makeAddressesLocal() error {
	return ip("link set lo up", "link add br0 up type bridge", "addr add 81.0.0.1/32 dev br0", "route add local 81.0.0.0/8 dev br0")
}

// prepareZeroTier makes the zerotier-one in dir the root of rootd's planet, and the controller of the same networks. The clients are in its
// cache of peers, because it would refuse a synthetic identity in a HELLO.
func (l *lab) prepareZeroTier(dir string, clients *population) error {
	planet, err := os.ReadFile(filepath.Join(l.root.DataDir, "planet"))
	if err != nil {
		return err
	}
	home := zerotier.Home{Planet: planet, Peers: clients.identities, Settings: map[string]any{"allowSecondaryPort": false}}
	for first := range clients.networks {
		id, _ := clients.placeOf(first)
		network := zerotier.Network{ID: id.String(), Subnet: subnet.String(), Members: map[vl1.Address]netip.Addr{}}
		for i := first; i < len(clients.identities); i += clients.networks {
			_, network.Members[clients.identities[i].Address] = clients.placeOf(i)
		}
		home.Controls = append(home.Controls, network)
	}
	return home.Write(dir)
}
