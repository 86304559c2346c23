package upstream

import (
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	helloEvery = 60_000
	firstRetry = 5_000 // doubles with each HELLO without an answer
	maxMisses  = 2     // HELLOs without an answer after which a root still counts as answering

	// A root answers one HELLO per 250 ms, and validates one new identity per 2 s from a range of addresses.
	helloGap, newIdentityGap = 300, 2100

	keepOpenEvery = 25_000 // between two packets to a root from behind a NAT
	deafAfter     = 30_000 // without an answer of any root, after which another member should speak
	reportEvery   = 5_000
	maxCollisions = 8 // of a root in a report, which must fit into one message
)

// speaker is the state of the member that speaks to the foreign roots.
type speaker struct {
	of      *config
	ipv6    bool
	talks   []*talk
	pauseTo map[vl1.Address]int64    // by root: no HELLO goes there before
	sentTo  map[netip.AddrPort]int64 // the last HELLO or NOP

	seenAt     netip.AddrPort
	behindNAT  bool
	answeredAt int64 // by any root; at first the time when this member began to speak
	reportAt   int64
	checkAt    int64            // see [loop.checkAddress]
	endpoints  []netip.AddrPort // of this member, at the last [loop.followEndpoints]
}

// talk is the contact of one identity with one root in one family.
type talk struct {
	root      *foreignRoot
	identity  *vl1.SecretIdentity
	endpoints []netip.AddrPort // the one in use is first

	due, sent int64
	open      []uint64 // IDs of the last HELLOs without an answer
	misses    int
	answered  bool // ever
	current   bool // it was answered since the planet was last set, so an operator may be told that this has worked
	collided  bool // another key has the address there
	rtt       int64
	version   string

	seenAt     netip.AddrPort // of the speaker, by the root's last answer
	renumbered bool           // another talk has shown a new address since then
}

func (t *talk) answers() bool { return t.answered && !t.collided && t.misses <= maxMisses }

// speak does what is due if this member is the speaker.
func (l *loop) speak() {
	if l.members.speaker != l.self || l.root.Fenced() || len(l.c.roots) == 0 {
		l.speaking = nil
		return
	}
	if l.speaking == nil {
		l.log.Info("this member speaks to the foreign roots")
		l.speaking = &speaker{answeredAt: l.now, pauseTo: map[vl1.Address]int64{}, sentTo: map[netip.AddrPort]int64{}}
	}
	s := l.speaking
	if s.of != l.c || s.ipv6 != l.members.ipv6 {
		l.planTalks()
	}
	l.followEndpoints()
	l.checkAddress()
	for _, t := range s.talks {
		switch {
		case t.collided:
		case l.now >= t.due && l.now >= s.pauseTo[t.root.Identity.Address]:
			l.sayHello(t)
		case s.behindNAT && t.answers() && l.now-s.sentTo[t.endpoints[0]] >= keepOpenEvery:
			l.sendToRoot(t, l.w.Packet(t.identity.Address, t.root.Identity.Address, vl1.VerbNop))
		}
	}
	l.publish()
}

// planTalks makes a talk for each identity, root and family. Those that exist go on.
func (l *loop) planTalks() {
	s := l.speaking
	old, setAgain := s.talks, s.of != nil && s.of.Changed != l.c.Changed
	s.of, s.ipv6, s.talks = l.c, l.members.ipv6, nil
	for _, root := range l.c.roots {
		for _, endpoints := range l.endpointsOf(root) {
			for _, id := range l.c.identities {
				t := &talk{identity: id, endpoints: slices.Clone(endpoints)}
				i := slices.IndexFunc(old, func(o *talk) bool {
					return o.root.Identity == root.Identity && o.identity.Identity == id.Identity && slices.Contains(endpoints, o.endpoints[0])
				})
				if i >= 0 && (old[i].answers() || !setAgain) { // an operator who sets the planet again wants another try
					if t = old[i]; setAgain {
						t.current, t.due, t.open = false, 0, nil
					}
					at := slices.Index(endpoints, t.endpoints[0])
					t.endpoints = slices.Concat(endpoints[at:], endpoints[:at])
				}
				if t.root = root; root.keys[id.Address] != nil {
					s.talks = append(s.talks, t)
				}
			}
		}
	}
}

// endpointsOf returns the endpoints of a root to speak to, by family. Some roots prefer IPv6 for minutes after its last packet, so the next
// speaker must have it, too.
func (l *loop) endpointsOf(root *foreignRoot) (families [][]netip.AddrPort) {
	var v4, v6 []netip.AddrPort
	for _, e := range root.Endpoints {
		switch _, hasSocket := l.w.Dial(e); {
		case hasSocket && e.Addr().Is4():
			v4 = append(v4, e)
		case hasSocket:
			v6 = append(v6, e)
		}
	}
	if v4 != nil {
		families = append(families, v4)
	}
	if v6 != nil && (v4 == nil || l.members.ipv6) {
		families = append(families, v6)
	}
	return families
}

func (l *loop) sayHello(t *talk) {
	if t.misses >= maxMisses {
		t.endpoints = append(t.endpoints[1:], t.endpoints[0])
	}
	root := t.root.Identity.Address
	h := l.w.Hello(t.identity.Identity, t.endpoints[0])
	if planet := l.planetFor(t); planet != nil {
		h.HasPlanet, h.PlanetID, h.PlanetTimestamp = true, planet.ID, planet.Timestamp
	}
	id := l.sendToRoot(t, vl1.AppendHello(l.w.Packet(t.identity.Address, root, vl1.VerbHello), &h, t.root.keys[t.identity.Address]))
	t.open = append(t.open[max(0, len(t.open)-1):], id)
	t.misses++
	backoff := wait.Backoff{First: firstRetry * time.Millisecond, Max: helloEvery * time.Millisecond}
	t.sent, t.due = l.now, l.now+backoff.After(t.misses).Milliseconds()
	l.speaking.pauseTo[root] = l.now + helloGap
	if !t.answered && t.misses > 1 {
		l.speaking.pauseTo[root] = l.now + newIdentityGap
	}
}

// planetFor returns the planet that a HELLO names, or nil. In the own planet a hosted identity names none, so that it is not taken for a
// client if a rootd replaces that root.
func (l *loop) planetFor(t *talk) *vl1.World {
	switch {
	case t.root.upstream:
		return l.c.planet
	case t.identity == l.c.identities[0]:
		return l.c.ownPlanet.World
	}
	return nil
}

// sendToRoot sends a packet that is for a root itself, and returns its ID.
func (l *loop) sendToRoot(t *talk, p vl1.Packet) uint64 {
	to, _ := l.w.Dial(t.endpoints[0]) // talks have only endpoints with a socket
	l.speaking.sentTo[t.endpoints[0]] = l.now
	l.counters.toRoots(len(p))
	return l.w.Seal(to, t.root.keys[t.identity.Address], p)
}

// heardRoot handles an authentic packet of a foreign root.
func (l *loop) heardRoot(a arrival) {
	root := l.c.root(a.packet.Source())
	p, err := l.w.Decompress(a.packet)
	if err != nil || root == nil || l.speaking == nil || l.speaking.of != l.c {
		return
	}
	switch p.Verb() {
	case vl1.VerbHello, vl1.VerbEcho:
		l.answerRoot(root, p, a)
	case vl1.VerbRendezvous:
		if m, err := vl1.DecodeRendezvous(p); err == nil && l.speaking.behindNAT {
			l.openNAT(m)
		}
	case vl1.VerbOK:
		switch inRe, id, body, err := vl1.DecodeOK(p); {
		case err != nil:
		case inRe == vl1.VerbHello:
			l.helloAnswered(l.talkOf(root, id), body, a)
		case inRe == vl1.VerbWhois:
			l.whoisAnswered(root, id, body)
		}
	case vl1.VerbError:
		if m, err := vl1.DecodeError(p); err == nil && m.Code == vl1.ErrorIdentityCollision {
			l.collided(l.talkOf(root, m.InReID))
		}
	default:
	}
}

// answerRoot answers a HELLO or an ECHO. A root uses a path only after an answer on it.
func (l *loop) answerRoot(root *foreignRoot, p vl1.Packet, a arrival) {
	key := root.keys[p.Dest()]
	if key == nil {
		return
	}
	answer := l.w.Packet(p.Dest(), p.Source(), vl1.VerbOK)
	var h vl1.Hello
	switch {
	case p.Verb() == vl1.VerbEcho && len(p) < vl1.MTU:
		answer = vl1.AppendOKEcho(answer, p.ID(), p.Payload())
	case vl1.DecodeHello(p, nil, &h) == nil:
		answer = vl1.AppendOKHello(answer, p.ID(), new(l.w.OKHello(&h, a.from)))
	default:
		return
	}
	l.counters.toRoots(len(answer))
	l.w.Seal(a.from, key, answer)
}

// talkOf returns the talk that waits for the answer to a HELLO, or nil.
func (l *loop) talkOf(root *foreignRoot, id uint64) *talk {
	for _, t := range l.speaking.talks {
		if t.root == root && slices.Contains(t.open, id) {
			return t
		}
	}
	return nil
}

func (l *loop) helloAnswered(t *talk, body []byte, a arrival) {
	var ok vl1.OKHello
	if t == nil || vl1.DecodeOKHello(body, &ok) != nil {
		atomic.AddUint64(&l.counters.Unasked, 1)
		return
	}
	t.open, t.misses, t.due = nil, 0, t.sent+helloEvery
	t.answered, t.current = true, true
	t.rtt, t.version = max(1, l.now-t.sent), versionText(ok.Major, ok.Minor, ok.Revision)
	s := l.speaking
	s.answeredAt = l.now
	if ok.SeenAt.IsValid() && ok.SeenAt != s.seenAt && (ok.SeenAt.Addr().Is4() || !s.seenAt.Addr().Is4()) {
		s.seenAt, s.behindNAT = ok.SeenAt, !isLocal(ok.SeenAt, l.w.Local(a.from))
	}
	l.noteSeenAt(t, ok.SeenAt)
	if held := l.planetFor(t); held != nil && len(ok.Worlds) > 0 {
		// Some roots attach their planet to every answer.
		if next, size, err := vl1.DecodeWorld(ok.Worlds); err == nil && held.ReplacedBy(next) == nil {
			offer(l.Node, l.planets, offeredPlanet{t.root.Identity.Address, !t.root.upstream, slices.Clone(ok.Worlds[:size])})
		}
	}
	l.publish()
}

// isLocal reports whether an endpoint is that of a socket, without a NAT in between.
func isLocal(seen, socket netip.AddrPort) bool {
	if !socket.Addr().IsUnspecified() || seen.Port() != socket.Port() {
		return seen == socket
	}
	own, _ := net.InterfaceAddrs() // without them, a few more packets keep a NAT open that is not there
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == seen.Addr()
	})
}

// collided stops announcing an identity to a root that has another key for its address. The other roots go on: one that lies must not
// silence the cluster.
func (l *loop) collided(t *talk) {
	if t == nil {
		atomic.AddUint64(&l.counters.Unasked, 1)
		return
	}
	for _, o := range l.speaking.talks {
		if o.root == t.root && o.identity == t.identity {
			o.open, o.collided = nil, true
		}
	}
	l.log.Error("a foreign root knows an address of this cluster with another key, so its devices cannot reach those networks",
		"root", t.root.Identity.Address.String(), "address", t.identity.Address.String())
	l.publish()
}
