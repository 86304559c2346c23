package client_test

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestSubscribes(t *testing.T) {
	b := newBench(t, "1.14")
	id, err := client.Synthetic(rand.NewPCG(9, 9))
	if err != nil {
		t.Fatal(err)
	}
	network := uint64(b.root.Address)<<24 | 1
	b.c, err = client.New(client.Options{
		Family: b.c.Family(), Identity: id, Planet: b.c.Planet(), Sockets: [2]int{1, 0}, Networks: []uint64{network}, Subscribes: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	b.key, err = b.root.Agree(&id.Key)
	if err != nil {
		t.Fatal(err)
	}
	var seconds []int64
	var arp []uint32
	runUntil := func(second int64) {
		for ; b.e.Now < start+1000*second; b.e.Now += 1000 {
			b.sent = nil
			b.c.Tick(&b.e)
			for _, d := range b.sent {
				if groups := b.likes(t, d); groups.Len() == client.GroupsPerNetwork {
					seconds, arp = append(seconds, (b.e.Now-start)/1000), append(arp, groups.At(groups.Len()-1).ADI)
				}
			}
		}
	}

	runUntil(8)
	if err := b.c.Meet(&b.e, b.root.Identity, b.eps[0]); err != nil {
		t.Fatal(err)
	}
	runUntil(82)
	b.sent = nil
	b.c.RequestConfig(&b.e, vl2.NetworkID(network))
	config := vl2.Dictionary(nil).AppendBytes("I", vl1.AppendEndpoint(nil, netip.MustParseAddrPort("10.1.2.3:24")))
	ok := binary.BigEndian.AppendUint64([]byte{byte(vl1.VerbNetworkConfigRequest)}, vl1.Packet(b.sent[0].b).ID())
	ok = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(ok, network), uint16(len(config)))
	b.c.Receive(&b.e, 0, b.eps[0], b.packet(vl1.VerbOK, append(ok, config...), 1, 0))
	runUntil(150)

	// The first tick with a path, a minute later, the first tick with an address, and a minute later.
	if want := []int64{10, 70, 85, 145}; !slices.Equal(seconds, want) {
		t.Fatalf("subscribed after %v s, want %v", seconds, want)
	}
	if arp[0] == 0 || arp[2] != 0x0a010203 {
		t.Errorf("groups for ARP: %x, want a made-up address and then 10.1.2.3", arp)
	}
}

// likes returns the groups in a datagram, if it is a MULTICAST_LIKE.
func (b *bench) likes(t *testing.T, d datagram) vl1.GroupList {
	t.Helper()
	p := vl1.Packet(d.b)
	if err := vl1.Dearmor(p, &b.key); err != nil {
		t.Fatal(err)
	}
	p, err := vl1.Decompress(p, make([]byte, vl1.MaxPacket))
	if err != nil {
		t.Fatal(err)
	}
	groups, _ := vl1.DecodeMulticastLike(p)
	return groups
}
