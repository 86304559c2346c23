package faultlab

import (
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// traffic is what the internet has seen of a device.
type traffic struct {
	root      string // the cluster that relays its pings
	changes   int    // of root
	fromRoots int    // packets

	relayedPings int // and answers
	resets       int
	lastReset    time.Time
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
	l.Lock()
	defer l.Unlock()
	l.observe(p)
	queued, arrives := l.Pass(&faults.Packet{
		From: l.machine(p.From.Name), To: l.machine(p.To.Name), Source: p.Source, Destination: p.Destination, UDP: p.UDP,
		Payload: p.Payload,
	})
	p.Delay += queued
	if l.onGlobe() {
		p.Delay += l.distances.roundTrip(p.From.Name, p.To.Name) / 2
	}
	return arrives
}

// machine returns the member or device at a site.
func (l *lab) machine(site string) *faults.Machine {
	if m := l.member(site); m != nil {
		return &m.Machine
	}
	return &l.device(site).Machine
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
			d.traffic.notePing(m.Cluster)
		}
		d.Via = m.Member
		d.ViaIPv6 = p.Destination.Addr().Is6()
	}
}
