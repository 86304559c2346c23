package faults

import (
	"net/netip"
	"time"
)

// ClientPort is the UDP port on which members serve devices.
const ClientPort = 9993

// Packet is an IP packet between two machines.
type Packet struct {
	From, To            *Machine
	Source, Destination netip.AddrPort
	UDP                 bool
}

// Connected reports whether any packet can get from one machine to another. The caller holds the lock.
func (t *Trial) Connected(from, to *Machine) bool {
	return !from.unplugged && !to.unplugged && !t.World.IsCut(from.name, to.name)
}

// Pass applies the faults to a packet. It returns the time that the packet spends in queues, and whether it arrives.
// The caller holds the lock.
func (t *Trial) Pass(p *Packet) (queued time.Duration, arrives bool) {
	if !t.Connected(p.From, p.To) {
		return 0, false
	}
	loss, queued := t.Weather(p.From, p.To)
	if loss > 0 && t.losses.Float64() < loss {
		return 0, false
	}
	if p.From.device.drops(p) || p.To.device.drops(p) || p.To.member.drops(p) {
		return 0, false
	}
	if d, m := p.From.device, p.To.member; d != nil && m != nil && !m.State.Down {
		d.noteSeen(p.Source.Addr())
	}
	return queued, true
}

// drops reports whether the network of a device loses a packet. d may be nil.
func (d *Device) drops(p *Packet) bool {
	if d == nil {
		return false
	}
	return (p.Destination.Addr().Is6() && !d.State.IPv6) || (p.UDP && d.State.NoUDP)
}

// drops reports whether the firewall of a member drops an arriving packet. m may be nil.
func (m *Member) drops(p *Packet) bool {
	if m == nil || !p.UDP || p.Destination.Port() != ClientPort {
		return false
	}
	if p.Destination.Addr().Is6() {
		return m.State.Closed6
	}
	return m.State.Closed4
}

func (d *Device) noteSeen(at netip.Addr) {
	if at.Is4() && at != d.seenAt {
		d.seenAt = at
		d.seenSince = time.Now()
	}
}
