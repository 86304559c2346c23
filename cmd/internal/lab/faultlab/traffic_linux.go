package main

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"
)

// traffic is what the internet has seen of a device. It chooses victims, and shows what the client itself has left undone.
type traffic struct {
	via       *member // gets its packets for other devices
	viaIPv6   bool
	root      string // the cluster that relays its pings
	changes   int    // of root
	fromRoots int    // packets

	relayedPings int // and answers
	resets       int
	lastReset    time.Time

	seenAt    netip.Addr // the IPv4 address from which its last packet reached a working member
	seenSince time.Time  // of the first such packet from there
}

// resetLength is the time in which a member repeats the packets of one reset.
const resetLength = 3 * time.Second

// noteReset counts the resets in the packets from a member. Their first HELLO reports an address with port 0, and is not encrypted.
func (t *traffic) noteReset(p vl1.Packet, now time.Time) {
	var hello vl1.Hello
	if p.Suite() != vl1.SuitePoly1305 || vl1.DecodeHello(p, nil, &hello) != nil {
		return
	}
	if hello.SentTo.Addr().IsValid() && hello.SentTo.Port() == 0 && now.Sub(t.lastReset) > resetLength {
		t.resets++
		t.lastReset = now
	}
}

// pingSize is the size of a FRAME with a ping or its answer. Only frames show which root a client has chosen: it answers a HELLO, for
// example, on the path by which that came.
const pingSize = 66

func (t *traffic) notePing(cluster string) {
	if t.root != "" && t.root != cluster {
		t.changes++
	}
	t.root = cluster
	t.relayedPings++
}

// pass applies the faults of the world to a packet.
func (l *lab) pass(p *internet.Packet) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	from, to := p.From.Name, p.To.Name
	l.observe(p)
	if l.unplugged[from] || l.unplugged[to] || l.world.IsCut(from, to) {
		return false
	}
	if l.onGlobe() && !l.crossGlobe(p) {
		return false
	}
	ipv6 := p.Destination.Addr().Is6()
	for _, name := range []string{from, to} {
		d := l.world.Devices[name]
		if d != nil && (ipv6 && !d.IPv6 || p.UDP && d.NoUDP) {
			return false
		}
	}
	m := l.world.Members[to]
	if m == nil {
		return true
	}
	closed := ipv6 && m.Closed6 || !ipv6 && m.Closed4
	if closed && p.UDP && p.Destination.Port() == clientPort {
		return false
	}
	if d := l.device(from); d != nil && !m.Down && !ipv6 && d.traffic.seenAt != p.Source.Addr() {
		d.traffic.seenAt = p.Source.Addr()
		d.traffic.seenSince = time.Now()
	}
	return true
}

func (l *lab) observe(p *internet.Packet) {
	sender, m := l.member(p.From.Name), l.member(p.To.Name)
	for _, end := range []*member{sender, m} {
		if end != nil {
			end.bytes += p.Size
		}
	}
	const destinationAt, shortestPacket = 8, 28
	if len(p.Payload) < shortestPacket {
		return
	}
	if l.nats > 0 {
		l.observeNATs(p)
	}
	if d := l.device(p.To.Name); d != nil && sender != nil {
		d.traffic.fromRoots++
		d.traffic.noteReset(p.Payload, time.Now())
	}
	d := l.device(p.From.Name)
	if d == nil || m == nil {
		return
	}
	destination := vl1.AddressFrom(p.Payload[destinationAt:])
	for _, other := range l.devices {
		if other.address != destination {
			continue
		}
		if len(p.Payload) == pingSize {
			d.traffic.notePing(m.cluster)
		}
		d.traffic.via = m
		d.traffic.viaIPv6 = p.Destination.Addr().Is6()
	}
}

// users returns the devices whose last relayed packet went to a member.
func (l *lab) users(m *member) (users []*device) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.devices {
		if d.traffic.via == m {
			users = append(users, d)
		}
	}
	return users
}

// routes returns which member each device relays through, as "strict1:a1 dual1:a2/6".
func (l *lab) routes() (text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.devices {
		if d.traffic.via == nil {
			continue
		}
		text += " " + d.name + ":" + d.traffic.via.name
		if d.traffic.viaIPv6 {
			text += "/6"
		}
	}
	return text
}
