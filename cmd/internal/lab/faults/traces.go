package faults

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// traces is what the packets of a machine show. The checks of effects and the known limits rest on these, and not on what the machines
// report of themselves.
type traces struct {
	lastPacket time.Time
	lastData   time.Time // that its program has sent. The kernel of a stopped one still answers TCP

	source     netip.Addr // of its last IPv4 packet
	lastIPv4   time.Time
	lastHello  time.Time // to a member
	cycleBegan time.Time // with the first HELLO of the client, or the last regular one

	arrivedFrom netip.Addr // the IPv4 address from which its last packet reached a working member
	arrivedAt   time.Time  // of the first such packet from there
	reached     []arrival  // since the client has started
}

// arrival is the first packet of a client that has reached a working member of a cluster.
type arrival struct {
	cluster string
	at      time.Time
}

// The time after which a client sends its next regular HELLO, as members expect it.
const helloDueFrom, helloDueUntil = 220 * time.Second, 252 * time.Second

func (tr *traces) noteSent(p *Packet) {
	now := time.Now()
	tr.lastPacket = now
	if p.UDP || (p.From.device != nil && len(p.Payload) > 0) {
		tr.lastData = now
	}
	if p.Source.Addr().Is4() {
		tr.source, tr.lastIPv4 = p.Source.Addr(), now
	}
	if p.From.device != nil && p.To.member != nil && p.UDP && isHello(p.Payload) {
		tr.lastHello = now
		if now.Sub(tr.cycleBegan) >= helloDueFrom {
			tr.cycleBegan = now
		}
	}
}

func isHello(datagram []byte) bool {
	p, err := vl1.ParsePacket(datagram)
	return err == nil && !vl1.IsFragment(datagram) && p.Suite() == vl1.SuitePoly1305 && p.Verb() == vl1.VerbHello
}

// noteArrival notes a packet that has reached a working member.
func (tr *traces) noteArrival(p *Packet) {
	if from := p.Source.Addr(); from.Is4() && from != tr.arrivedFrom {
		tr.arrivedFrom, tr.arrivedAt = from, time.Now()
	}
	if cluster := p.To.member.Cluster; tr.reachedAt(cluster).IsZero() {
		tr.reached = append(tr.reached, arrival{cluster, time.Now()})
	}
}

// reachedAt returns when the present client first reached a cluster, or the zero time.
func (tr *traces) reachedAt(cluster string) time.Time {
	for _, a := range tr.reached {
		if a.cluster == cluster {
			return a.at
		}
	}
	return time.Time{}
}

// noteStart forgets what belonged to the last run of the client.
func (tr *traces) noteStart() { tr.cycleBegan, tr.reached = time.Time{}, nil }
