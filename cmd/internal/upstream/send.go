package upstream

import (
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	relayedRate = 2000 // packets per second that one member sends to devices through foreign roots

	relayedFor     = 5_000   // after a relayed packet, in which answers take the same way
	reachedFor     = 180_000 // silence after which a device counts as offline
	checkedFor     = 300     // after the answer to an ECHO, in which a push needs no new one; clients answer six a second
	maxUnconfirmed = 16
	checkAfter     = 200 // a push, because the controller may send an ECHO of its own with it

	// credentialsEvery is the pause between two NETWORK_CREDENTIALS. A client takes one a second from each sender.
	credentialsEvery = 1100
)

// Has implements [packetpath.Upstream].
func (n *Node) Has(a vl1.Address) bool {
	d := n.device(a)
	return d != nil && d.foreign.Load()
}

// Reaches implements [packetpath.Upstream].
func (n *Node) Reaches(a vl1.Address) bool {
	d := n.device(a)
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.Home == n.self && d.online
}

// GotCredentials implements [packetpath.Upstream].
func (n *Node) GotCredentials(a vl1.Address, now int64) bool {
	d := n.device(a)
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return now-d.told < credentialsEvery
}

// Staying implements [packetpath.Upstream].
func (n *Node) Staying() int { return int(n.homed.Load()) }

// Answer implements [packetpath.Upstream].
func (n *Node) Answer(w packetpath.Wire, p vl1.Packet, back packetpath.Origin) bool {
	d := n.device(p.Dest())
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if p.Verb() == vl1.VerbNetworkCredentials {
		if w.Now()-d.told < credentialsEvery {
			return false
		}
		d.told = w.Now()
	}
	c := n.contactFor(d, p)
	return c != nil && n.send(w, d, c, p, back)
}

func (n *Node) contactFor(d *device, p vl1.Packet) *contact {
	if c := d.contact(p.Source()); c != nil {
		return c
	}
	return d.agree(n.config.Load().identity(p.Source()))
}

// Push implements [packetpath.Upstream]. A push on a direct path is followed by an ECHO. Without an answer to that, the push is repeated
// through a foreign root.
func (n *Node) Push(w packetpath.Wire, p vl1.Packet) bool {
	d := n.device(p.Dest())
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	c := n.contactFor(d, p)
	if c == nil {
		return false
	}
	if p.Verb() == vl1.VerbNetworkCredentials && c.own == n.config.Load().identities[0].Address {
		d.told = w.Now()
	}
	at := d.main
	if at == nil || d.Home != n.self || w.Now()-at.answered < checkedFor {
		return n.send(w, d, c, p, packetpath.Origin{})
	}
	if len(d.unconfirmed) == 0 {
		d.pushedAt = w.Now()
	}
	if len(d.unconfirmed) < maxUnconfirmed {
		d.unconfirmed = append(d.unconfirmed, slices.Clone(p))
	}
	n.sendDirect(w, d, c, at, p)
	n.wake(d)
	return true
}

// send sends a packet the way that the last one came, if that is proved, or else on the best way. It is called with the lock held.
func (n *Node) send(w packetpath.Wire, d *device, c *contact, p vl1.Packet, back packetpath.Origin) bool {
	now := w.Now()
	switch at := d.path(back); {
	case at != nil && at.confirmed && now-at.heard < spareFor:
		n.sendDirect(w, d, c, at, p)
	case at == nil && now-d.relayed < relayedFor && back.Endpoint().Addr() == d.Via.Addr():
		return n.sendRelayed(w, d, c, p)
	case d.main != nil && (d.Home == n.self || now-d.main.heard < spareFor):
		n.sendDirect(w, d, c, d.main, p)
	case d.Home != n.self && d.Endpoint.IsValid() && !d.homeless:
		return w.SealAcross(d.Home, &c.key, p)
	default:
		return n.sendRelayed(w, d, c, p)
	}
	return true
}

func (n *Node) sendDirect(w packetpath.Wire, d *device, c *contact, at *path, p vl1.Packet) {
	p.SetHops(n.hops(d, at))
	w.Seal(at.Origin, &c.key, p)
}

func (n *Node) sendRelayed(w packetpath.Wire, d *device, c *contact, p vl1.Packet) bool {
	to, ok := n.relay(w, d.Via, len(p))
	if ok {
		w.Seal(to, &c.key, p)
	}
	return ok
}

// Deliver implements [packetpath.Upstream].
func (n *Node) Deliver(w packetpath.Wire, a vl1.Address, datagram []byte) {
	d := n.device(a)
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.main != nil {
		w.Pass(d.main.Origin, datagram)
	} else if to, ok := n.relay(w, d.Via, len(datagram)); ok {
		w.Pass(to, datagram)
	}
}

// relay returns the way for a packet of a size through the foreign root of a device, and counts the packet.
func (n *Node) relay(w packetpath.Wire, via netip.AddrPort, size int) (packetpath.Origin, bool) {
	to, ok := n.dialRoot(w, via, 0)
	if !ok {
		return to, false
	}
	if !n.relayed.Take(w.Now(), 1, relayedRate, relayedRate) {
		atomic.AddUint64(&n.counters.Limited, 1)
		return to, false
	}
	n.counters.toRoots(size)
	return to, true
}

// dialRoot returns the way to the foreign root at via, or to the nearest one if that is none or silent. skip goes on to those that follow.
func (n *Node) dialRoot(w packetpath.Wire, via netip.AddrPort, skip int) (packetpath.Origin, bool) {
	var space [2 * vl1.MaxRoots]netip.AddrPort
	c := n.config.Load()
	wanted, _ := c.rootAt(via)
	answering := n.answering(space[:0], wanted)
	if len(answering) == 0 && wanted != nil { // the report may be missing
		return w.Dial(via)
	}
	first := max(0, slices.IndexFunc(answering, func(e netip.AddrPort) bool {
		root, _ := c.rootAt(e)
		return root == wanted
	}))
	for i := range answering {
		if to, ok := w.Dial(answering[(first+skip+i)%len(answering)]); ok {
			return to, true
		}
	}
	return packetpath.Origin{}, false
}

// answering appends the endpoints of the roots that answer, the nearest first. The other roots of the own planet do not know the devices of
// a foreign one, so they count only if via is theirs, or if there is no foreign planet.
func (n *Node) answering(all []netip.AddrPort, via *foreignRoot) []netip.AddrPort {
	c, r := n.config.Load(), n.report.Load()
	for i := 0; r != nil && i < len(r.via); i++ {
		if root, _ := c.rootAt(r.via[i]); root != nil && (root.upstream || root == via || c.planet == nil) {
			all = append(all, r.via[i])
		}
	}
	return all
}
