package packets

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/transport/vl1"
)

//go:generate ../../../../../scripts/bpf.sh generator.c -type state

// generator sends and counts relayed packets in the kernel, with the programs of generator.c.
type generator struct{ programObjects }

// head is the start of a frame, with all its headers.
type head [72]byte

const (
	ipStart  = header.EthernetMinimumSize
	udpStart = ipStart + header.IPv4MinimumSize
	vl1Start = udpStart + header.UDPMinimumSize

	wireWindow = 240     // frames of a closed loop; a veth interface holds 256
	blankRate  = 200_000 // blank frames a second that the socket can send; a higher rate takes more trips
)

// blanksTo is the address at which blank frames reach the BPF program "send".
var blanksTo = netip.MustParseAddrPort("10.1.0.2:9")

func newGenerator(clients int) (*generator, error) {
	spec, err := loadProgram()
	if err != nil {
		return nil, err
	}
	spec.Maps[programMapHeads].MaxEntries = uint32(clients)
	g := &generator{}
	if err := spec.LoadAndAssign(&g.programObjects, nil); err != nil {
		return nil, fmt.Errorf("-wire needs root: %w", err)
	}
	return g, nil
}

// aim prepares the frames of all clients for one server.
func (g *generator) aim(l *load, s *server) error {
	keys, heads := make([]uint32, len(l.clients)), make([]head, len(l.clients))
	for i := range l.clients {
		p := &l.clients[i]
		keys[i] = uint32(i)
		heads[i].write(s.wire, netip.AddrPortFrom(p.at, l.conn.LocalAddr().Port()), s.at, l.frame(p, nil))
	}
	_, err := g.Heads.BatchUpdate(keys, heads, nil)
	return err
}

func (h *head) write(w wire, from, to netip.AddrPort, packet []byte) {
	const size = header.UDPMinimumSize + frameSize
	source, dest := from.Addr(), to.Addr()
	header.Ethernet(h[:]).Encode(&header.EthernetFields{
		SrcAddr: tcpip.LinkAddress(w.load.HardwareAddr), DstAddr: tcpip.LinkAddress(w.server.HardwareAddr), Type: header.IPv4ProtocolNumber,
	})
	ip := header.IPv4(h[ipStart:])
	ip.Encode(&header.IPv4Fields{
		TotalLength: header.IPv4MinimumSize + size, Flags: header.IPv4FlagDontFragment, TTL: 64, Protocol: unix.IPPROTO_UDP, SrcAddr: source, DstAddr: dest,
	})
	ip.SetChecksum(^ip.CalculateChecksum())
	udp := header.UDP(h[udpStart:])
	udp.Encode(&header.UDPFields{SrcPort: from.Port(), DstPort: to.Port(), Length: size})
	copy(h[vl1Start:], packet[:vl1.HeaderLen])
	udp.SetChecksum(^checksum.Checksum(udp, header.PseudoHeaderChecksum(header.UDPProtocolNumber, source, dest, size)))
}

// run sends load to the server that aim chose. Each client in turn sends row packets. A rate of 0 is a closed loop.
func (g *generator) run(l *load, s *server, d time.Duration, row int, perSecond float64) (outcome, error) {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // never fails
	begin, trips := time.Now(), math.Ceil(perSecond/blankRate)
	r := &programState{
		Out: uint32(s.wire.load.Index), Clients: uint32(len(l.clients)), Row: uint32(row), Trips: uint32(trips), End: uint64(now.Nano() + d.Nanoseconds()),
	}
	if err := g.Run.Set(r); err != nil {
		return outcome{}, err
	}
	blank := make([]byte, frameSize)
	send := func(frames int) {
		for range frames {
			l.post(l.clients[0].at, blanksTo, blank)
		}
		l.flush()
	}
	if perSecond == 0 {
		send(wireWindow)
		time.Sleep(d - time.Since(begin)) //nolint:forbidigo // the kernel does the work
	}
	for done := 0; time.Since(begin) < d; {
		due := int(time.Since(begin).Seconds() * perSecond / trips)
		send(min(due-done, sendBatch)) // catching up after a pause would cause an unrealistic burst
		done = due
	}
	l.settle()
	if err := g.Run.Get(r); err != nil {
		return outcome{}, err
	}
	o := outcome{sent: int(r.Sent), back: int(r.Back)}
	for us, n := range r.Late {
		for range n {
			o.late = append(o.late, time.Duration(us)*time.Microsecond)
		}
	}
	return o, nil
}
