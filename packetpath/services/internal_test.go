package services

import (
	"net/netip"
	"testing"

	"gvisor.dev/gvisor/pkg/buffer"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// FuzzFrame: no frame makes the root read outside the packet, and answers have the right length.
func FuzzFrame(f *testing.F) {
	ip4, ip6 := netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("fd01::53")
	id := make([]byte, 8)
	question := append([]byte{0, 1, 8, 0, 6, 4, 0, 1, 2, 1, 1, 1, 1, 1, 10, 1, 0, 5, 0, 0, 0, 0, 0, 0}, ip4.AsSlice()...)
	f.Add(byte(vl1.VerbFrame), append(append(id[:8:8], 8, 6), question...))
	f.Add(byte(vl1.VerbMulticastFrame), append(append(id[:8:8], 0x07, 1, 0, 0), make([]byte, 200)...))
	f.Add(byte(vl1.VerbExtFrame), append(append(id[:8:8], 0x01, 1, 0, 7), make([]byte, 400)...))
	f.Add(byte(vl1.VerbError), append([]byte{6, 1, 2, 3, 4, 5, 6, 7, 8, 6}, id...))
	solicit := append([]byte{0x60, 0, 0, 0, 0, 24, 58, 255}, make([]byte, 32)...)
	solicit = append(append(solicit, 135, 0, 0, 0, 0, 0, 0, 0), ip6.AsSlice()...)
	f.Add(byte(vl1.VerbFrame), append(append(id[:8:8], 0x86, 0xdd), solicit...))
	c := &conf{Network: &network.Network{}}
	c.rules = newRules(&network.Network{Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.MatchDestPort, From: 53, To: 53}, {Type: vl2.ActionAccept}})})
	f.Fuzz(func(t *testing.T, verb byte, b []byte) {
		if _, ok := networkOf(vl1.Verb(verb), b); !ok || vl1.Verb(verb) == vl1.VerbNetworkCredentials || vl1.Verb(verb) == vl1.VerbError {
			return
		}
		frame, ok := decodeFrame(vl1.Verb(verb), b)
		if !ok {
			return
		}
		content := b[frame.start:]
		for _, etherType := range []uint16{etherIPv4, etherARP, etherIPv6, frame.etherType} {
			c.pass(1, mac{}, flow{device: &network.Device{}, to: frame.to, inbound: true}, etherType, content)
		}
		isNeighbourDiscovery(content)
		if a := arpReply(content, mac{}, func(ip netip.Addr) bool { return ip == ip4 }); a != nil && len(a) != 28 {
			t.Errorf("ARP reply of %d bytes", len(a))
		}
		if a := advertisement(content, mac{}, func(ip netip.Addr) bool { return ip == ip6 }); a != nil && len(a) != 72 {
			t.Errorf("advertisement of %d bytes", len(a))
		}
	})
}

// TestSendBuffers: the send buffers of all connections stay within their total limit.
func TestSendBuffers(t *testing.T) {
	for open := int64(0); open <= 1<<14; open++ {
		if most := int64(sendBuffers(open).Max); most < sendBuffer || most > sendBuffer && open*most > allSendBuffers {
			t.Fatalf("%d connections have %d bytes each", open, most)
		}
	}
}

// TestEndOfBusyWorker: queued packets do not delay the end of a worker.
func TestEndOfBusyWorker(t *testing.T) {
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	sockets, err := packetpath.Listen([]netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:9993")}, 1, udptest.NewNetwork().Listen, udp.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer sockets.Close()
	root := packetpath.New(packetpath.Options{Sockets: sockets, View: machine.View(), Groups: packetpath.NewGroupTable(packetpath.GroupLimits{}), Limits: packetpath.DefaultLimits()})
	c := newWorker(New(Options{View: machine.View()}), root.NewMessenger())
	for range maxQueued {
		c.take(received{payload: buffer.NewViewWithData([]byte{1})})
	}
	ending := make(chan struct{})
	close(ending)
	c.run(ending)
	if len(c.in) == 0 {
		t.Error("it handles all packets first, and more would have come")
	}
}
