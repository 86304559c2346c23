package upstream

import (
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/cmd/internal/crossplanet"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Limits per second, and their bursts.
const (
	deviceRate, deviceBurst = 20, 200  // packets of one device, except frames; it asks for all its networks at once
	rootRate, rootBurst     = 200, 500 // packets of all foreign roots, except those that they relay
)

// arrival is a packet with the way that it came.
type arrival struct {
	packet vl1.Packet
	from   packetpath.Origin
	via    netip.AddrPort // the foreign root that relayed it; none: it came directly
}

// Receive implements [packetpath.Upstream].
func (n *Node) Receive(w packetpath.Wire, p vl1.Packet, from packetpath.Origin) bool {
	if from.TCP() {
		return false
	}
	c, a := n.config.Load(), arrival{packet: p, from: from}
	if root := c.root(p.Source()); root != nil {
		return n.receiveFromRoot(w, root, a)
	}
	d := n.device(p.Source())
	switch foreign := d != nil && d.foreign.Load(); {
	case p.Hops() > 0:
		var root *foreignRoot
		if root, a.via = c.rootAt(from.Endpoint()); root == nil || !root.upstream && !foreign && w.UsesRoot(p.Source()) {
			return false
		}
	case foreign:
	case p.Suite() == vl1.SuitePoly1305:
		if !c.namedBy(p) {
			return false
		}
	case c.planet == nil || w.UsesRoot(p.Source()):
		return false
	}
	if d != nil && !p.Extended() {
		if known, mine := n.handle(w, d, a); known {
			return mine
		}
	}
	queue := n.unkeyed
	if d == nil {
		queue = n.unknown
	}
	if len(queue) == cap(queue) { // before the copy, so that a flood stays cheap
		atomic.AddUint64(&n.counters.Dropped, 1)
		return true
	}
	a.packet = slices.Clone(p)
	offer(n, queue, a)
	return true
}

// namedBy reports whether a packet is a HELLO that names the foreign planet. Its MAC is not verified yet.
func (c *config) namedBy(p vl1.Packet) bool {
	var h vl1.Hello
	return c.planet != nil && !p.Extended() && vl1.DecodeHello(p, nil, &h) == nil && h.HasPlanet && h.PlanetID == c.planet.ID
}

// receiveFromRoot takes a packet of a foreign root itself. A root of the own planet also is a peer of the root's identity, so that gets
// the packet as well.
func (n *Node) receiveFromRoot(w packetpath.Wire, root *foreignRoot, a arrival) bool {
	p, ip := a.packet, a.from.Endpoint().Addr()
	shared := root.own && p.Dest() == n.config.Load().identities[0].Address
	listed := slices.ContainsFunc(root.Endpoints, func(e netip.AddrPort) bool { return e.Addr() == ip })
	key := root.keys[p.Dest()]
	if key == nil || !listed || p.Hops() > 0 || p.Extended() || p.Suite() == vl1.SuitePoly1305 && (shared || p.Verb() != vl1.VerbHello) {
		return !shared
	}
	if shared {
		a.packet = slices.Clone(p)
	}
	switch {
	case vl1.Dearmor(a.packet, key) != nil:
		atomic.AddUint64(&n.counters.Invalid, 1)
	case shared && a.packet.Verb() == vl1.VerbEcho:
	case n.rootPackets.Take(w.Now(), 1, rootRate, rootBurst):
		a.packet = slices.Clone(a.packet)
		offer(n, n.fromRoots, a)
	default:
		atomic.AddUint64(&n.counters.Limited, 1)
	}
	return !shared
}

// handle verifies and answers a packet of a device. known is false if there is no key yet. mine is false for a HELLO of a client of the
// root. In both cases the packet is unchanged.
func (n *Node) handle(w packetpath.Wire, d *device, a arrival) (known, mine bool) {
	p := a.packet
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.contact(p.Dest())
	if c == nil || d.pairs == nil {
		return false, false
	}
	isHello := p.Suite() == vl1.SuitePoly1305
	if isHello && p.Verb() != vl1.VerbHello || vl1.Dearmor(p, &c.key) != nil {
		atomic.AddUint64(&n.counters.Invalid, 1)
		return true, true
	}
	if isHello {
		return true, n.hello(w, d, c, a)
	}
	p, err := w.Decompress(p)
	if err != nil {
		atomic.AddUint64(&n.counters.Invalid, 1)
		return true, true
	}
	if a.packet = p; !n.mayHandle(w, d, p.Verb()) {
		return true, true
	}
	at := n.hear(w, d, c, a)
	if w.TakenByWatcher(d.id.Address, p) {
		return true, true
	}
	switch p.Verb() {
	case vl1.VerbOK:
		n.confirm(w, d, at, p)
		w.NoteConfirmation(p)
	case vl1.VerbEcho:
		n.echo(w, d, c, at, a)
	case vl1.VerbWhois:
		n.answerWhois(w, d, c, at, p)
	case vl1.VerbMulticastGather:
		n.gather(w, d, c, a)
	case vl1.VerbNetworkConfigRequest, vl1.VerbNetworkCredentials, vl1.VerbMulticastLike, vl1.VerbError,
		vl1.VerbFrame, vl1.VerbExtFrame, vl1.VerbMulticastFrame:
		n.serve(w, d, c, at, a)
	default:
	}
	return true, true
}

// mayHandle applies the access rules and the limit of a device.
func (n *Node) mayHandle(w packetpath.Wire, d *device, verb vl1.Verb) bool {
	if !w.MayAsk(d.id.Address) {
		return false
	}
	if verb == vl1.VerbFrame || verb == vl1.VerbExtFrame || d.rate.Take(w.Now(), 1, deviceRate, deviceBurst) {
		return true
	}
	atomic.AddUint64(&n.counters.Limited, 1)
	return false
}

// hear records an authentic packet, and returns its direct path, or nil. A new path gets an ECHO, which is never larger than the packet.
func (n *Node) hear(w packetpath.Wire, d *device, c *contact, a arrival) *path {
	now, verb := w.Now(), a.packet.Verb()
	if d.heard == 0 || !c.used {
		c.used, d.announceAt = true, 0
		n.wake(d)
	}
	d.heard = now
	if a.via.IsValid() {
		atomic.AddUint64(&n.counters.ReceivedRelayed, 1)
		d.relayed, d.Via = now, a.via
		return nil
	}
	atomic.AddUint64(&n.counters.ReceivedDirect, 1)
	at := d.path(a.from)
	if at == nil {
		if verb == vl1.VerbOK || verb == vl1.VerbHello && d.main != nil && c.pinned { // clients say HELLO from all their sockets
			return nil
		}
		at = d.addPath(a.from, now)
	}
	at.heard, c.heard = now, now
	surveyed := d.Home != n.self && verb == vl1.VerbEcho
	if (!at.confirmed || surveyed) && verb != vl1.VerbOK && now-at.echoed >= challengeEvery {
		n.challenge(w, d, c, at)
	}
	return at
}

// challenge sends an ECHO, whose answer shows that the device receives on a path, and how far it is.
func (n *Node) challenge(w packetpath.Wire, d *device, c *contact, at *path) {
	p := w.Packet(c.own, d.id.Address, vl1.VerbEcho)
	p.SetHops(n.hops(d, at))
	if len(at.echoIDs) == maxUnanswered {
		at.echoIDs = slices.Delete(at.echoIDs, 0, 1)
	}
	at.echoed, at.echoIDs = w.Now(), append(at.echoIDs, w.Seal(at.Origin, &c.key, p))
}

// hops returns the hop count of direct packets. A client learns a path only from those with 0, and it must learn only its home.
func (n *Node) hops(d *device, at *path) uint8 {
	if d.Home == n.self && at != nil && at.confirmed {
		return 0
	}
	return 1
}

// confirm handles the answer to an ECHO.
func (n *Node) confirm(w packetpath.Wire, d *device, at *path, p vl1.Packet) {
	inRe, id, _, err := vl1.DecodeOK(p)
	if err != nil || inRe != vl1.VerbEcho || at == nil || !slices.Contains(at.echoIDs, id) {
		return
	}
	if id == at.echoIDs[len(at.echoIDs)-1] || at.rtt == 0 {
		at.rtt, at.earlierRTT = max(1, w.Now()-at.echoed), at.rtt
	}
	fresh := !at.confirmed
	at.confirmed, at.answered, at.echoIDs = true, w.Now(), at.echoIDs[:0]
	if d.main == nil || fresh && w.Now()-d.main.heard > challengeEvery { // the device has a new address
		d.main = at
	}
	if at == d.main {
		d.unconfirmed = nil
	}
	if d.measured = d.Home != n.self; fresh || d.measured {
		n.wake(d)
	}
}

// hello answers a HELLO. It returns false if the sender is a client of the root.
func (n *Node) hello(w packetpath.Wire, d *device, c *contact, a arrival) bool {
	var h vl1.Hello
	if vl1.DecodeHello(a.packet, &c.key, &h) != nil || h.Identity != d.id {
		atomic.AddUint64(&n.counters.Invalid, 1)
		return true
	}
	if w.IsClient(&h) {
		if d.foreign.Swap(false) {
			d.left = true
			n.wake(d)
		}
		return false
	}
	if n.config.Load().namedBy(a.packet) && !d.foreign.Swap(true) {
		w.EndSession(d.id.Address)
		d.left = false
		n.wake(d)
	}
	if !n.mayHandle(w, d, vl1.VerbHello) {
		return true
	}
	at := n.hear(w, d, c, a)
	if at != nil && !c.pinned {
		// A client says HELLO when it follows a redirect. An earlier HELLO tells where to redirect it.
		c.pinned = at == d.main && c.redirected
		n.wake(d)
	}
	if at != nil && h.SentTo.IsValid() {
		at.sentTo = h.SentTo
	}
	if at != nil && at == d.main {
		d.pairs.NoteHello(crossplanet.Hello{ID: a.packet.ID(), Clock: h.Clock}, w.Now())
		n.wakeForPairs(d)
	}
	ok := w.OKHello(&h, a.from)
	if c.own == n.config.Load().identities[0].Address {
		n.noteOrbit(w, d, &h, &ok, a.via.IsValid() || at != nil && at.confirmed)
	}
	answer := vl1.AppendOKHello(w.Packet(c.own, d.id.Address, vl1.VerbOK), a.packet.ID(), &ok)
	if a.via.IsValid() {
		n.sendRelayed(w, d, c, answer)
	} else { // the answer and an ECHO are smaller than a HELLO
		answer.SetHops(n.hops(d, at))
		w.Seal(a.from, &c.key, answer)
	}
	return true
}

func (n *Node) echo(w packetpath.Wire, d *device, c *contact, at *path, a arrival) {
	if len(a.packet) >= vl1.MTU || !a.via.IsValid() && (at == nil || !at.confirmed) {
		return
	}
	answer := vl1.AppendOKEcho(w.Packet(c.own, d.id.Address, vl1.VerbOK), a.packet.ID(), a.packet.Payload())
	if a.via.IsValid() {
		n.sendRelayed(w, d, c, answer)
		return
	}
	answer.SetHops(1)
	if c.pinned { // before, the client would learn the path from it, and never say the HELLO that a redirect needs
		answer.SetHops(n.hops(d, at))
	}
	w.Seal(a.from, &c.key, answer)
}

// gather tells a device of a network who has an IP address or is in a group. Its roots know nothing of services, and of devices that they
// do not serve.
func (n *Node) gather(w packetpath.Wire, d *device, c *contact, a arrival) {
	g, err := vl1.DecodeMulticastGather(a.packet)
	if err != nil {
		return
	}
	if record, ok := n.cluster.View().State().Networks.Device(vl2.NetworkID(g.Group.Network), d.id.Address); !ok || !record.Authorized {
		return
	}
	if a.via.IsValid() {
		d.pairs.NoteLostPaths()
	}
	n.answerGather(w, d, crossplanet.Question{To: c.own, ID: a.packet.ID(), Group: g.Group}, w.Members(a.packet, &g), a.from)
}

// serve passes a packet that concerns a network to the controller or the services.
func (n *Node) serve(w packetpath.Wire, d *device, c *contact, at *path, a arrival) {
	p, networks := a.packet, n.cluster.View().State().Networks
	needed := false
	if p.Verb() == vl1.VerbNetworkConfigRequest {
		request, err := vl1.DecodeNetworkConfigRequest(p)
		_, exists := networks.Network(vl2.NetworkID(request.Network))
		needed = err == nil && exists
	} else if needed = networks.Authorizes(d.id.Address); !needed {
		return
	}
	if now := w.Now(); needed {
		d.needed = now
		if a.via.IsValid() {
			d.pairs.NoteLostPaths()
		}
		if at != nil && at.confirmed && at != d.main { // requests and frames show which path the client uses
			d.main = at
			n.wake(d)
		}
		if strayed := d.Home != n.self || a.via.IsValid(); strayed && d.foreign.Load() && now-d.strayedAt >= strayEvery {
			d.strayed, d.strayedAt = c.own, now
			n.wake(d)
		}
	}
	w.Serve(d.id, p, a.from)
}
