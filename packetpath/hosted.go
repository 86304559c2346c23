package packetpath

import (
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// A root can host further identities: network controllers whose address is not the root's. A device sends packets for such an address to
// the root, as it does for any peer without a direct path. The root answers them instead of relaying them.
//
// Answers count as relayed (hops 1). So a device learns no path to a hosted identity, and its packets always go to the member that serves
// the device. A device may still have a path to the previous host of the identity; [worker.dropOldPath] removes that.

// Hosted is an identity that a root hosts.
type Hosted struct {
	*vl1.SecretIdentity
	Since int64 // ms since 1970, when the cluster took it over
}

// hosting is the state of all hosted identities.
type hosting struct {
	ids  map[vl1.Address]Hosted // never changes
	keys *sync.Map              // pairing to *contact
}

type pairing struct{ hosted, device vl1.Address }

// contact is a device that exchanges packets with a hosted identity. Key agreement is too expensive to do it for each packet.
type contact struct {
	hosted Hosted
	device vl1.Identity
	key    vl1.Key
	rate   limiter.Bucket // packets from the device
	used   atomic.Int64   // ms
	free   atomic.Bool    // it has no path to the previous host of the identity
	root   atomic.Bool    // it is another root of the planet
}

const (
	contactExpiry = 600_000 // ms without a packet after which a contact is forgotten
	// oldPaths is how long, in ms, devices may still have a path to the previous host of an identity. They drop it after
	// [timing.PathExpiry] of silence.
	oldPaths = max(10*timing.Minute, 2*timing.PathExpiry)
	// announceEvery is the time, in ms, between two HELLOs to another root. It is shorter than the timeouts of most NATs and roots.
	announceEvery = 15_000
)

// Host replaces the identities that this root hosts. Any goroutine may call it.
func (r *Root) Host(ids []Hosted) {
	if len(ids) == 0 {
		r.hosting.Store(nil)
		return
	}
	h := &hosting{ids: make(map[vl1.Address]Hosted, len(ids)), keys: &sync.Map{}}
	if before := r.hosting.Load(); before != nil {
		h.keys = before.keys
	}
	for _, id := range ids {
		h.ids[id.Address] = id
	}
	r.hosting.Store(h)
}

// hosts reports whether an address is a hosted one.
func (r *Root) hosts(a vl1.Address) bool {
	h := r.hosting.Load()
	return h != nil && h.has(a)
}

func (h *hosting) has(a vl1.Address) bool {
	_, ok := h.ids[a]
	return ok
}

// contact returns the contact of a device, nil if there was none so far.
func (h *hosting) contact(hosted, device vl1.Address, now int64) *contact {
	v, ok := h.keys.Load(pairing{hosted, device})
	if !ok {
		return nil
	}
	c := v.(*contact)
	c.used.Store(now)
	return c
}

// contactOf returns the contact of a device that the root knows, nil if the identity is not hosted.
func (w *worker) contactOf(hosted vl1.Address, device vl1.Identity) *contact {
	h := w.root.hosting.Load()
	if h == nil {
		return nil
	}
	c := h.contact(hosted, device.Address, w.Now)
	if c == nil || c.device != device {
		if c = h.agree(hosted, device, w.Now); c != nil {
			h.keep(c)
		}
	}
	return c
}

// agree returns a new contact. It does not keep it: first the device must prove its identity, or be known.
func (h *hosting) agree(hosted vl1.Address, device vl1.Identity, now int64) *contact {
	c := &contact{hosted: h.ids[hosted], device: device}
	if c.hosted.SecretIdentity == nil {
		return nil
	}
	var err error
	if c.key, err = c.hosted.Agree(&device.Key); err != nil {
		return nil
	}
	c.used.Store(now)
	return c
}

func (h *hosting) keep(c *contact) { h.keys.Store(pairing{c.hosted.Address, c.device.Address}, c) }

// forgetContacts removes contacts that are not used any more, or whose address now belongs to another identity.
func (w *worker) forgetContacts() {
	h := w.root.hosting.Load()
	if h == nil {
		return
	}
	h.keys.Range(func(k, v any) bool {
		c := v.(*contact)
		if id, ok := w.identity(c.device.Address); w.Now-c.used.Load() > contactExpiry || !h.has(c.hosted.Address) || ok && id != c.device {
			h.keys.Delete(k)
		}
		return true
	})
}

// announceToRoots sends HELLOs from the root and its hosted identities to the other roots of the planet, so that those can relay requests to
// these controllers. Every member does this at every endpoint, so no single failure matters. The HELLO has no planet, so rootd does not
// treat the identity as a client. It announces a version whose clients use a single path.
func (w *worker) announceToRoots() {
	r, state := w.root, w.View.State()
	if state.Planet == nil || w.Fenced.Load() {
		return
	}
	var hosted map[vl1.Address]Hosted
	if h := r.hosting.Load(); h != nil {
		hosted = h.ids
	}
	for i := range state.Planet.World.Roots {
		other := &state.Planet.World.Roots[i]
		if other.Identity == w.Self.Identity {
			continue
		}
		if u := r.upstream.Load(); u != nil && (*u).IsRoot(other.Identity.Address) {
			continue // only one member speaks to it
		}
		if !state.Networks.Empty() {
			if key, err := w.Self.Agree(&other.Identity.Key); err == nil {
				w.announce(&w.Self.Identity, &key, other)
			}
		}
		for a := range hosted {
			if c := w.contactOf(a, other.Identity); c != nil {
				c.root.Store(true)
				w.announce(&c.hosted.Identity, &c.key, other)
			}
		}
	}
}

func (w *worker) announce(id *vl1.Identity, key *vl1.Key, other *vl1.Root) {
	major, minor, revision := byte(session.SettledVersion>>24), byte(session.SettledVersion>>16), uint16(session.SettledVersion)
	mine := placement.ShareOf(w.View.State(), w.Member)
	var places [2]int // by family
	for _, to := range other.Endpoints {
		place := places[session.Family(to.Addr())]
		places[session.Family(to.Addr())]++
		port, ok := w.PortFor(to)
		if !ok || (!mine.Has(place) && !mine.Has(place+1)) { // two members, because a link may be down
			continue
		}
		hello := vl1.Hello{Protocol: ProtocolVersion, Major: major, Minor: minor, Revision: revision, Clock: uint64(w.Now), Identity: *id, SentTo: to}
		p := vl1.AppendHello(w.PacketFrom(id.Address, other.Identity.Address, vl1.VerbHello), &hello, key)
		w.SealWith(session.Origin{Addr: to, Port: port}, key, vl1.SuitePoly1305, p)
	}
}

// toHosted handles a whole packet to a hosted identity.
func (w *worker) toHosted(p vl1.Packet, from session.Origin) {
	r := w.root
	h := r.hosting.Load()
	if h == nil || !h.has(p.Dest()) {
		return // removed a moment ago
	}
	c := h.contact(p.Dest(), p.Source(), w.Now)
	if c == nil && !w.queued {
		if !r.rekeys.Take(from.Addr.Addr(), w.Now, 1) {
			w.Inc(KnownLimited)
			w.LimitedAt(LimitRekeys, from)
			return
		}
		w.enqueue(r.known, p, from)
		return
	}
	known := c != nil
	if !known {
		id, ok := w.identity(p.Source())
		if !ok { // devices send a HELLO to the root first
			w.Inc(UnknownPeer)
			return
		}
		if c = h.agree(p.Dest(), id, w.Now); c == nil {
			return
		}
	}
	if p.Extended() {
		var err error
		if p, err = vl1.DearmorExtended(p, c.hosted.SecretIdentity); err != nil {
			w.Inc(BadMAC)
			return
		}
	}
	if p.Suite() == vl1.SuitePoly1305 && p.Verb() != vl1.VerbHello {
		w.Inc(SuiteRefused)
		return
	}
	if vl1.Dearmor(p, &c.key) != nil {
		w.Inc(BadMAC)
		return
	}
	if !known {
		h.keep(c)
	}
	c.free.Store(true)
	if p.Compressed() {
		var err error
		if p, err = vl1.Decompress(p, w.plain); err != nil {
			w.Inc(BadPacket)
			return
		}
	}
	// Clients send multicast requests to their controller, too. Those have their own limits, and must not displace other requests.
	isMulticast := p.Verb() == vl1.VerbMulticastGather || p.Verb() == vl1.VerbMulticastLike
	if !isMulticast && !c.rate.Take(w.Now, 1, configRate, configBurst) {
		w.Inc(ConfigLimited)
		w.LimitedAt(LimitConfigRequests, from)
		return
	}
	w.hostedVerb(c, p, from)
}

// hostedVerb handles the verbs that clients send to a controller. It ignores the others, which are for devices that exchange frames.
func (w *worker) hostedVerb(c *contact, p vl1.Packet, from session.Origin) {
	s := w.Sessions.Get(c.device.Address)
	if c.root.Load() || (s != nil && p.Hops() == 0 && s.ConfirmedAt(from)) {
		w.Budget = core.Unlimited
	}
	if w.takenByWatcher(c.device.Address, p) {
		return
	}
	switch p.Verb() {
	case vl1.VerbHello:
		var h vl1.Hello
		if vl1.DecodeHello(p, &c.key, &h) != nil || h.Identity != c.device {
			w.Inc(BadPacket)
			return
		}
		ok := w.okHello(h.Protocol, h.Clock, from.Addr)
		w.reply(c, from, vl1.AppendOKHello(w.PacketFrom(c.hosted.Address, c.device.Address, vl1.VerbOK), p.ID(), &ok))
	case vl1.VerbEcho:
		payload := p.Payload()
		w.reply(c, from, vl1.AppendOKEcho(w.PacketFrom(c.hosted.Address, c.device.Address, vl1.VerbOK), p.ID(), payload[:min(len(payload), maxEcho)]))
	case vl1.VerbNetworkConfigRequest:
		w.ask(p, &NetworkRequest{Device: c.device, Controller: c.hosted.Address, to: c, session: s, from: from})
	case vl1.VerbOK:
		w.noteConfirmation(c.device.Address, p)
	case vl1.VerbNetworkCredentials:
		w.presented(c.device.Address, p)
	case vl1.VerbMulticastLike:
		if s != nil {
			w.groups.Like(s.ID.Address, p)
		}
	case vl1.VerbMulticastGather: // clients take the answer from the root, too
		if s != nil {
			w.groups.Gather(s, p, from)
		}
	default:
		w.Inc(Ignored)
	}
}

// reply sends a packet of a hosted identity to where the current packet came from, or else on a confirmed path of the device.
func (w *worker) reply(c *contact, from session.Origin, p vl1.Packet) bool {
	s := w.Sessions.Get(c.device.Address)
	if w.Budget == core.Unlimited {
		w.sealHosted(c, s, from, p)
		return true
	}
	if w.sendToDevice(c, s, p) {
		return true
	}
	if len(p) > w.Budget {
		w.Inc(UnconfirmedWithheld)
		return false
	}
	w.Budget -= len(p)
	w.sealHosted(c, s, from, p)
	return true
}

// sendToDevice sends a packet of a hosted identity to a device that any member serves. s is its session here, or nil.
func (w *worker) sendToDevice(c *contact, s *session.Session, p vl1.Packet) bool {
	if m, other := w.Elsewhere(c.device.Address, s); other {
		return w.sendAcross(m, &c.key, w.SuiteFor(s), p)
	}
	if s == nil {
		return false
	}
	at := s.Route(w.Now)
	if at == nil {
		return false
	}
	w.sealHosted(c, s, at.Origin, p)
	return true
}

// dropOldPath makes a device drop its path to the previous host of an identity. Otherwise it would send its requests there for up to four
// minutes. The redirect names this member, which relays for the device anyway. The device later drops that path too, and then sends its
// packets to the root.
func (w *worker) dropOldPath(c *contact, at *session.Path) {
	if w.Now-c.hosted.Since > oldPaths || c.free.Swap(true) {
		return
	}
	if to, ok := w.OwnEndpoint(at, at.Addr.Addr().Is6()); ok {
		p := w.PacketFrom(c.hosted.Address, c.device.Address, vl1.VerbPushDirectPaths)
		w.sealHosted(c, nil, at.Origin, core.RedirectTo(to).AppendTo(p))
	}
}

func (w *worker) sealHosted(c *contact, s *session.Session, to session.Origin, p vl1.Packet) {
	p.SetHops(1)
	w.SealWith(to, &c.key, w.SuiteFor(s), p)
}

// sendAcross sends the packet through the member that has the device, which relays it like any other.
func (w *worker) sendAcross(to table.MemberID, key *vl1.Key, suite vl1.Suite, p vl1.Packet) (sent bool) {
	device := p.Dest()
	p.SetHops(1)
	size := core.DatagramSize(p, true)
	p.SetFragmented(len(p) > size)
	vl1.Armor(p, key, suite)
	// Packets of this root need fewer than the seven fragments that are allowed.
	_ = vl1.Split(p, size, func(b []byte) { sent = w.handOver(to, device, b) })
	return sent
}
