package packetpath

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Upstream makes the identities of a root ordinary nodes on a foreign planet. Devices of that planet are its own: they get no session, and
// are not in the peer table. Any goroutine may call its methods, so they must not block.
type Upstream interface {
	// Receive is offered each whole packet to an identity of the root. If it returns false, it has not changed the packet.
	Receive(w Wire, p vl1.Packet, from Origin) bool
	// FromMember takes a message that another member sent with [Wire.Notify]. It must not retain the body.
	FromMember(member table.MemberID, body []byte)
	// IsRoot reports whether an address belongs to a foreign root.
	IsRoot(a vl1.Address) bool
	// Relays reports whether an IP address belongs to a foreign root.
	Relays(ip netip.Addr) bool

	// Has reports whether a device is on the foreign planet. The methods of this group are for such devices.
	Has(device vl1.Address) bool
	// Reaches reports whether it is the task of this member to push to the device.
	Reaches(device vl1.Address) bool
	// GotCredentials is like [Root.GotCredentials].
	GotCredentials(device vl1.Address, now int64) bool
	// Answer seals and sends a packet, if possible to where the device's last one came from. back may be zero.
	Answer(w Wire, p vl1.Packet, back Origin) bool
	// Push seals and sends a packet that the device has not asked for.
	Push(w Wire, p vl1.Packet) bool
	// Deliver sends a datagram that another member has sealed.
	Deliver(w Wire, device vl1.Address, datagram []byte)
	// Staying counts the devices that a drain of this member has to move.
	Staying() int

	// Forwards reports whether packets for unknown destinations go to the foreign planet. The methods of this group are for that case.
	Forwards() bool
	// Forward returns the foreign root for a datagram of a size.
	Forward(w Wire, size int) (Origin, bool)
	// LookUp returns an identity on the foreign planet. If it is unknown, LookUp asks for it, so that a later call may succeed.
	LookUp(a vl1.Address) (vl1.Identity, bool)
	// Moon returns the moon that lists the foreign roots. Its ID is 0 if there is none.
	Moon() Moon
}

// SetUpstream turns an upstream on, or off with nil. Any goroutine may call it.
func (r *Root) SetUpstream(u Upstream) {
	if u == nil {
		r.upstream.Store(nil)
		return
	}
	r.upstream.Store(&u)
}

// upstreamOf returns the upstream if a device is on its planet, or else nil.
func (r *Root) upstreamOf(device vl1.Address) Upstream {
	if u := r.upstream.Load(); u != nil && (*u).Has(device) {
		return *u
	}
	return nil
}

// Identities returns the identity of the root, and then those that it hosts, ascending by address.
func (r *Root) Identities() []*vl1.SecretIdentity {
	all := []*vl1.SecretIdentity{r.shared.Self}
	if h := r.hosting.Load(); h != nil {
		for _, id := range h.ids {
			all = append(all, id.SecretIdentity)
		}
	}
	slices.SortFunc(all[1:], func(a, b *vl1.SecretIdentity) int { return cmp.Compare(a.Address, b.Address) })
	return all
}

// moon returns the moon with an ID, if this root sends it to clients.
func (r *Root) moon(id uint64) (Moon, bool) {
	if u := r.upstream.Load(); u != nil && id != 0 {
		if m := (*u).Moon(); m.ID == id {
			return m, true
		}
	}
	m, ok := r.moons[id]
	return m, ok
}

// Origin is where a datagram came from, and how to answer it. Origins are comparable, and the zero value means none.
type Origin struct{ o session.Origin }

// Endpoint returns the sender.
func (o Origin) Endpoint() netip.AddrPort { return o.o.Addr }

// TCP reports whether the datagram came through a TCP connection.
func (o Origin) TCP() bool { return o.o.TCP }

// Wire lends an [Upstream] the buffers and sockets of the calling goroutine. It is valid during the call that got it, or until
// [Messenger.Flush].
type Wire struct{ w *worker }

// Wire reads the clock, and returns the wire of a messenger.
func (m *Messenger) Wire() Wire {
	m.w.begin()
	return Wire{m.w}
}

// Now returns ms since 1970, by a clock that never goes back.
func (x Wire) Now() int64 { return x.w.Now }

// Packet starts a packet. The next call overwrites a packet that was not sealed.
func (x Wire) Packet(from, to vl1.Address, verb vl1.Verb) vl1.Packet {
	return x.w.PacketFrom(from, to, verb)
}

// Seal armors and sends a packet from [Wire.Packet], in fragments if needed, and returns its ID.
func (x Wire) Seal(to Origin, key *vl1.Key, p vl1.Packet) uint64 {
	if p.Verb() == vl1.VerbHello {
		return x.w.SealWith(to.o, key, vl1.SuitePoly1305, p)
	}
	return x.w.SealWith(to.o, key, vl1.SuiteSalsa, p)
}

// SealAcross is like Seal, but another member sends the packet: see [Upstream.Deliver].
func (x Wire) SealAcross(member table.MemberID, key *vl1.Key, p vl1.Packet) bool {
	return x.w.Link != nil && x.w.sendAcross(member, key, x.w.SuiteFor(nil), p)
}

// Pass sends a datagram as it is.
func (x Wire) Pass(to Origin, datagram []byte) { x.w.Post(to.o, datagram) }

// Notify sends a message to the upstream of another member. It may get lost.
func (x Wire) Notify(member table.MemberID, body []byte) { x.w.Notify(member, core.KindUpstream, body) }

// Dial returns the way to an endpoint from the first socket of its family.
func (x Wire) Dial(to netip.AddrPort) (Origin, bool) {
	port, ok := x.w.PortFor(to)
	return Origin{session.Origin{Addr: to, Port: port}}, ok
}

// Local returns the end of an origin at this member.
func (x Wire) Local(o Origin) netip.AddrPort { return x.w.root.here(o.o) }

// Hello returns a HELLO without a planet.
func (x Wire) Hello(from vl1.Identity, to netip.AddrPort) vl1.Hello {
	v := x.w.Version
	return vl1.Hello{Protocol: ProtocolVersion, Major: v.Major, Minor: v.Minor, Revision: v.Revision, Clock: uint64(x.w.Now), Identity: from, SentTo: to}
}

// OKHello returns the answer to a HELLO.
func (x Wire) OKHello(h *vl1.Hello, from Origin) vl1.OKHello {
	return x.w.okHello(h.Protocol, h.Clock, from.o.Addr)
}

// Decompress returns an authentic packet with its plain payload, which is valid until the next call.
func (x Wire) Decompress(p vl1.Packet) (vl1.Packet, error) { return vl1.Decompress(p, x.w.plain) }

// Validate checks an identity with the memory-hard hash. That takes milliseconds, so only the wire of a messenger may do it.
func (x Wire) Validate(id *vl1.Identity) bool {
	if x.w.hasher == nil {
		x.w.hasher = vl1.NewHasher()
	}
	return x.w.validate(id)
}

// Identity returns the identity that an address has at the root.
func (x Wire) Identity(a vl1.Address) (vl1.Identity, bool) { return x.w.identity(a) }

// UsesRoot reports whether a peer is known as a client of the root, as a probe, or as another root. A device of a foreign planet may have
// a session, too, from the time before the upstream was set. But it has never named the root's planet, and only with moons may a client not
// do so.
func (x Wire) UsesRoot(a vl1.Address) bool {
	r := x.w.root
	if r.hasOwnPlanet(a) || r.repairs.Prepared.Get(a) != nil || x.w.PlanetRoot(a) != nil {
		return true
	}
	if s := x.w.Sessions.Get(a); s != nil {
		namesNoPlanet := s.IsProbe() || (s.Protocol() != 0 && s.Protocol() < probeProtocol)
		return s.Planet.Load() != 0 || namesNoPlanet || len(r.moons) > 0
	}
	var words table.Words
	return len(r.moons) > 0 && x.w.View.PeerHot(a, &words) && (words.Endpoint(false).IsValid() || words.Endpoint(true).IsValid())
}

// IsClient reports whether the sender of a HELLO has the planet of the root, or orbits one of its moons.
func (x Wire) IsClient(h *vl1.Hello) bool {
	r := x.w.root
	if p := x.w.View.State().Planet; p != nil && h.HasPlanet && h.PlanetID == p.World.ID {
		return true
	}
	for _, held := range h.Moons[:h.MoonCount] {
		if _, ok := r.moons[held.ID]; ok {
			return true
		}
	}
	return false
}

// EndSession makes the root forget the paths of a device that has left its planet.
func (x Wire) EndSession(a vl1.Address) {
	if s := x.w.Sessions.Get(a); s != nil {
		x.w.endSession(s)
	}
}

// Return hands a packet that [Upstream.Receive] has taken back to the root, as it came.
func (x Wire) Return(p vl1.Packet, from Origin) {
	x.w.Budget = len(p)
	x.w.toRoot(p, from.o)
}

// MayAsk reports whether the access rules let a device ask for networks.
func (x Wire) MayAsk(device vl1.Address) bool { return x.w.mayAsk(device) }

// Serve hands an authentic packet of a device to the controller or to the services. Answers go to [Upstream.Answer].
func (x Wire) Serve(device vl1.Identity, p vl1.Packet, from Origin) {
	w, r := x.w, x.w.root
	if p.Verb() == vl1.VerbNetworkConfigRequest && r.controller != nil {
		w.ask(p, &NetworkRequest{Device: device, Controller: p.Dest(), from: from.o, upstream: true})
		return
	}
	if w.Refuses(device.Address) {
		w.Inc(AccessRefused)
		return
	}
	switch p.Verb() {
	case vl1.VerbMulticastLike:
		w.groups.Like(device.Address, p)
	case vl1.VerbNetworkCredentials:
		w.presented(device.Address, p)
		fallthrough
	case vl1.VerbFrame, vl1.VerbExtFrame, vl1.VerbMulticastFrame, vl1.VerbError:
		if r.services != nil && p.Dest() == x.w.Self.Address {
			r.services.Received(device, ReturnPath{from: from.o}, p.Verb(), p.Payload())
		}
	default:
		w.Inc(Ignored)
	}
}

// isUpstreamRoot reports whether a root belongs to the upstream, to which only one member speaks.
func (r *Root) isUpstreamRoot(a vl1.Address) bool {
	u := r.upstream.Load()
	return u != nil && (*u).IsRoot(a)
}
