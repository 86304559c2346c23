package upstream

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// The relay moon makes the cluster one more root of a device with the foreign planet. A client relays through the root with the shortest
// round trip, so two devices without a direct path then use the cluster if that is nearer than the foreign roots.
//
// The moon lists no endpoints. A client then accepts any address for its root, and finds it through its planet, like any node. So the
// moon never gets old, and a device that orbits it stays a device of the upstream: it has a home, and is invited again after a failure or
// a new address. With endpoints, a client would refuse a new address until it had the next moon, which only that address can send.

const (
	// relayLevel is the feature level from which all members relay for the moon.
	relayLevel = 6

	// repelBy is added to the round trip that a client measures, in ms, to make it prefer the foreign roots.
	repelBy = 2_000
)

var _ packetpath.MoonRelay = (*Node)(nil)

// relayMoonOf returns the relay moon of a root. Clients take only IDs of ten digits in their API, so the ID is the root's address.
func relayMoonOf(root *vl1.SecretIdentity) *vl1.World {
	moon := &vl1.World{
		Type: vl1.WorldMoon, ID: uint64(root.Address), Timestamp: 1, UpdateKey: root.Key, Roots: []vl1.Root{{Identity: root.Identity}},
	}
	moon.Signature = root.Sign(moon.SignedContent())
	return moon
}

func offersRelay(state *fsm.State, s *settings) bool {
	return s.Planet != nil && !s.NoRelay && state.Feature() >= relayLevel
}

// RelayMoon returns the moon that devices of the foreign planet should orbit, or nil if there is none.
func (n *Node) RelayMoon() *vl1.World {
	if !offersRelay(n.cluster.View().State(), n.settings()) {
		return nil
	}
	return n.config.Load().relayMoon
}

// welcomes reports whether a device should use the cluster as its relay.
func (n *Node) welcomes(w packetpath.Wire, d *device) bool {
	return offersRelay(n.cluster.View().State(), n.config.Load().settings) && !w.Refuses(d.id.Address)
}

// noteOrbit reads from a HELLO whether a device orbits the relay moon, and completes the answer. mayGrow is set if the answer may be larger
// than the HELLO.
func (n *Node) noteOrbit(w packetpath.Wire, d *device, h *vl1.Hello, answer *vl1.OKHello, mayGrow bool) {
	moon := n.config.Load().relayMoon
	if moon == nil {
		return
	}
	held := h.Moons[:h.MoonCount]
	i := slices.IndexFunc(held, func(m vl1.WorldStamp) bool { return m.ID == moon.ID })
	d.orbits = i >= 0
	d.repelled = d.orbits && !n.welcomes(w, d)
	switch {
	case d.repelled:
		answer.Clock -= repelBy
	case d.orbits && held[i].Timestamp < moon.Timestamp && mayGrow: // after zerotier-cli orbit, the client has only the ID
		answer.Worlds = moon.AppendBinary(nil)
	}
}

// answerWhois answers a device that asks its nearest root for identities. The client repeats the question for one that is not known yet.
func (n *Node) answerWhois(w packetpath.Wire, d *device, c *contact, at *path, p vl1.Packet) {
	const maxAsked = 8 // clients ask for one
	asked, err := vl1.DecodeWhois(p)
	if err != nil || at == nil || !at.confirmed {
		return
	}
	d.askedWhois = w.Now()
	if !d.orbits { // its next HELLO may be minutes away
		d.orbits = true
		n.wake(d)
	}
	for i := range min(asked.Len(), maxAsked) {
		id, known := w.Identity(asked.At(i))
		if !known && !w.Refuses(d.id.Address) {
			id, known = n.LookUp(asked.At(i))
		}
		if known {
			n.sendDirect(w, d, c, at, vl1.AppendOKWhois(w.Packet(c.own, d.id.Address, vl1.VerbOK), p.ID(), &id))
		}
	}
}

// RelayBudget implements [packetpath.MoonRelay].
func (n *Node) RelayBudget(sender vl1.Address, from packetpath.Origin) *packetpath.Bucket {
	d := n.device(sender)
	if d == nil || !d.foreign.Load() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if at := d.path(from); at == nil || !at.confirmed {
		return nil
	}
	return &d.relayBudget
}

// Relay implements [packetpath.MoonRelay]. What the cluster cannot deliver goes to a foreign root, which also introduces the devices.
func (n *Node) Relay(w packetpath.Wire, m packetpath.MoonDatagram) bool {
	endpoint, delivered := n.deliverDirectly(w, m)
	if !delivered {
		to, ok := n.Forward(w, len(m.Bytes))
		if ok {
			w.Pass(to, m.Bytes)
		}
		return ok
	}
	if sender := n.device(m.Sender); m.Introduce && sender != nil {
		sender.mu.Lock()
		defer sender.mu.Unlock()
		n.introduce(w, sender, sender.path(m.From), m.Dest, endpoint)
	}
	return true
}

// deliverDirectly sends a datagram on the direct path of its destination, which may be at another member, and returns that path's endpoint.
func (n *Node) deliverDirectly(w packetpath.Wire, m packetpath.MoonDatagram) (endpoint netip.AddrPort, delivered bool) {
	d := n.device(m.Dest)
	if d == nil || w.Refuses(m.Dest) {
		return endpoint, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.Home == n.self && d.main != nil:
		w.Pass(d.main.Origin, m.Bytes)
		if m.Introduce && d.orbits {
			n.introduce(w, d, d.main, m.Sender, m.From.Endpoint())
		}
		return d.main.Endpoint(), true
	case d.Home != n.self && d.Endpoint.IsValid() && !d.homeless: // its home introduces it when it answers
		return d.Endpoint, w.PassAcross(d.Home, m.Dest, m.Bytes)
	}
	return endpoint, false
}

// introduce makes a device contact a peer at an endpoint, from the socket of a path. It is called with the lock held.
func (n *Node) introduce(w packetpath.Wire, d *device, at *path, peer vl1.Address, endpoint netip.AddrPort) {
	c := d.contact(n.config.Load().identities[0].Address)
	if c == nil || at == nil {
		return
	}
	own, scope := at.Endpoint().Addr(), vl1.ScopeOf(endpoint.Addr())
	if own.Is4() != endpoint.Addr().Is4() || scope != vl1.ScopeGlobal && scope != vl1.ScopeOf(own) {
		return
	}
	p := w.Packet(c.own, d.id.Address, vl1.VerbRendezvous)
	n.sendDirect(w, d, c, at, vl1.AppendRendezvous(p, vl1.Rendezvous{Peer: peer, Endpoint: endpoint}))
}

// keepOrbit does what is due for a device that orbits the moon, and returns when to look again.
//
// A client keeps its NAT open only towards its nearest root. Devices without the moon and the invitations of the cluster come through the
// foreign roots, so the client is made to send an ECHO to each of them.
func (l *loop) keepOrbit(d *device) int64 {
	if !d.orbits || d.main == nil {
		return never
	}
	if l.now < d.orbitDueAt {
		return d.orbitDueAt
	}
	d.orbitDueAt = l.now + keepWarmAfter
	if d.repelled == l.welcomes(l.w, d) { // after a redirect, the client says HELLO and measures again
		d.unpin()
		l.wake(d)
	}
	isIPv4 := d.main.Endpoint().Addr().Is4()
	for _, root := range l.c.roots {
		i := slices.IndexFunc(root.Endpoints, func(e netip.AddrPort) bool { return e.Addr().Is4() == isIPv4 })
		if root.upstream && i >= 0 && !d.repelled {
			l.introduce(l.w, d, d.main, root.Identity.Address, root.Endpoints[i])
		}
	}
	return d.orbitDueAt
}
