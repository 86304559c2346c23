package packets

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const configScenario = "configuration of a network"

// subnet is that of every network.
var subnet = netip.MustParsePrefix("10.0.0.0/8")

// population is the clients of a root. Each is authorized in one private network, unless there are none.
type population struct {
	root       vl1.Address
	identities []vl1.Identity
	networks   int
}

// placeOf returns the network of a device, and its address there. Consecutive devices are in different networks.
func (p *population) placeOf(device int) (vl2.NetworkID, netip.Addr) {
	host := 2*(device/p.networks) + 1 // never 0 or 256
	ip := netip.AddrFrom4([4]byte{10, byte(host >> 16), byte(host >> 8), byte(host)})
	return vl2.MakeNetworkID(p.root, uint32(1+device%p.networks)), ip
}

func addNetworks(ctx context.Context, m *procs.Member, p *population) error {
	a := admin.NewClient(m.Socket())
	defer a.Close()
	for first := range p.networks {
		id, _ := p.placeOf(first)
		settings := admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: subnet}}}
		if _, err := a.CreateNetwork(ctx, &admin.Change{ID: id, Set: []string{"routes"}, NetworkSettings: settings}); err != nil {
			return err
		}
		table := []byte("address,ip,authorized\n") // an import is much faster than a change of as many devices
		for i := first; i < len(p.identities); i += p.networks {
			_, ip := p.placeOf(i)
			table = fmt.Appendf(table, "%v,%v,yes\n", p.identities[i].Address, ip)
		}
		if _, err := a.ImportDevices(ctx, &admin.DeviceImport{Network: id, File: table}); err != nil {
			return err
		}
	}
	return nil
}

// metadataOf114 is what a client of version 1.14 tells about itself in a request.
var metadataOf114 = vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("vend", 1).AppendUint("pv", 12).
	AppendUint("majv", 1).AppendUint("minv", 14).AppendUint("revv", 1).
	AppendUint("mr", 1024).AppendUint("mc", 128).AppendUint("mcr", 64).AppendUint("mt", 128).
	AppendUint("f", 0).AppendUint("revr", 1).AppendText("o", "linux/x86_64")

// heldConfig identifies the configuration that a client has. The zero value stands for none.
type heldConfig struct{ revision, time uint64 }

func appendConfigRequest(pkt vl1.Packet, network vl2.NetworkID, held heldConfig) vl1.Packet {
	pkt = binary.BigEndian.AppendUint64(pkt, uint64(network))
	pkt = append(binary.BigEndian.AppendUint16(pkt, uint16(len(metadataOf114))), metadataOf114...)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(pkt, held.revision), held.time)
}

// configRequest returns the first request of a client, whose answer needs new certificates.
func (l *load) configRequest(p *peer, buf []byte) []byte {
	pkt := vl1.NewPacket(buf[:0], l.rng.Uint64(), l.root.Address, p.id.Address, vl1.VerbNetworkConfigRequest)
	pkt = appendConfigRequest(pkt, vl2.MakeNetworkID(l.root.Address, 1), heldConfig{})
	vl1.Armor(pkt, &p.key, vl1.SuiteSalsa)
	return pkt
}
