package faults

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// ClientPort is the UDP port on which members serve devices.
const ClientPort = 9993

// Packet is an IP packet between two machines.
type Packet struct {
	From, To            *Machine
	Source, Destination netip.AddrPort
	UDP                 bool
	Payload             []byte // may be nil for TCP
}

// cause is the kind of fault that drops a packet.
type cause uint8

const (
	passes cause = iota
	byPlug
	byCut
	byTCPCut
	byIPv6
	byUDP
	byPort
	causes
)

// Connected reports whether TCP gets from one machine to another. The caller holds the lock.
func (t *Trial) Connected(from, to *Machine) bool {
	return t.dropCause(&Packet{From: from, To: to}) == passes
}

// Pass applies the faults to a packet. It returns the time that the packet spends in queues, and whether it arrives.
// The caller holds the lock.
func (t *Trial) Pass(p *Packet) (queued time.Duration, arrives bool) {
	if !t.Observe(p) {
		return 0, false
	}
	loss, queued := t.Weather(p.From, p.To)
	if loss > 0 && t.losses.Float64() < loss {
		return 0, false
	}
	if m := p.To.member; p.From.device != nil && m != nil && !m.State.Down {
		p.From.traces.noteArrival(p)
	}
	return queued, true
}

// Observe is [Trial.Pass] without the weather, for machines that apply the faults to TCP by themselves. It notes what the packet shows
// of them. The caller holds the lock.
func (t *Trial) Observe(p *Packet) (passesFaults bool) {
	if p.From != &t.Crowd {
		p.From.traces.noteSent(p)
	}
	why := t.dropCause(p)
	t.drops[why]++
	return why == passes
}

func (t *Trial) dropCause(p *Packet) cause {
	switch {
	case p.From.unplugged || p.To.unplugged:
		return byPlug
	case t.World.IsCut(p.From.name, p.To.name):
		return byCut
	case !p.UDP && (slices.Contains(t.tcpCuts, [2]*Machine{p.From, p.To}) || slices.Contains(t.tcpCuts, [2]*Machine{p.To, p.From})):
		return byTCPCut
	}
	return cmp.Or(p.From.device.dropCause(p), p.To.device.dropCause(p), p.To.member.dropCause(p))
}

// dropCause returns why the network of a device loses a packet. d may be nil.
func (d *Device) dropCause(p *Packet) cause {
	switch {
	case d == nil:
		return passes
	case p.Destination.Addr().Is6() && !d.State.IPv6:
		return byIPv6
	case p.UDP && d.State.NoUDP:
		return byUDP
	}
	return passes
}

// dropCause returns why the firewall of a member drops an arriving packet. m may be nil.
func (m *Member) dropCause(p *Packet) cause {
	if m == nil || !p.UDP || p.Destination.Port() != ClientPort {
		return passes
	}
	isClosed := m.State.Closed4
	if p.Destination.Addr().Is6() {
		isClosed = m.State.Closed6
	}
	if isClosed {
		return byPort
	}
	return passes
}
