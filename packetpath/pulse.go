package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// Clients since 1.10.3 ask for the identities of their roots every five seconds, although they have them. This pulse goes to the root, the
// member and the address family that the client relays through. It shows two things that the client does not tell:
//
//   - A member that gets it serves the client, whatever the log says. So the log follows.
//   - When it stops, the client has chosen another way, or its way is broken. ECHOs tell which (doubt.go).
//
// A client with both families sends nothing in the other one for minutes, while its partners may use just that. So if it has partners, that
// family gets an ECHO with each pulse.
//
// The client does not need the identities. It only needs some packet within 19 s, or it prefers any other path that has had one. So
// a pulse that comes on time gets a NOP, and only every third does. Sends are most of what an idle device costs.
const (
	pulseEvery   = 5_000
	pulseOverdue = pulseEvery + 500
	slowPulse    = 25_000 // of a client in lowBandwidthMode, which is not watched
	samePulse    = 1_000  // ms within which the requests of one pulse arrive
	// secondPulseOverdue is the time, in ms, after which two pulses in a row are missing. One may have been lost.
	secondPulseOverdue = pulseEvery + pulseOverdue
	// pulseAckEvery is the least time, in ms, between two answers to the pulses on a path. It is half a pulse less than three of them.
	pulseAckEvery = 3*pulseEvery - pulseEvery/2
)

// sincePulse returns the ms since the last pulse.
func (s *session) sincePulse(now int64) int64 {
	since := uint32(now) - s.pulsed.Load()
	if -since < samePulse { // the worker that noted it has read the clock later
		return 0
	}
	return int64(since)
}

// relaysHere reports whether the pulse of a client comes to this member.
func (s *session) relaysHere(now int64) bool { return s.sincePulse(now) <= pulseOverdue }

// handlePulse handles a direct request for the identity of a root. It returns false if the request must be answered with that identity.
func (w *worker) handlePulse(s *session, at *path, root vl1.Address) (handled bool) {
	since, world := s.sincePulse(w.now), w.root.view.State().Planet.World
	hasPlanet := s.settled() && s.planet.Load() == world.Timestamp
	if since < samePulse { // a pulse has a request for each root
		return hasPlanet && len(world.Roots) > 1
	}
	w.notePulse(s, at, since)
	if !at.confirmed.Load() || s.isProbe() {
		return false
	}
	// The version and the planet of a client are unknown for minutes after a restart. But it has encrypted this packet for this root.
	hasIdentity := hasPlanet || root == w.root.self.Address
	isOnTime := since > pulseEvery-samePulse && since <= pulseOverdue
	if !hasIdentity || !isOnTime {
		at.acked.Store(uint32(w.now))
		return false
	}
	if uint32(w.now)-at.acked.Load() >= pulseAckEvery && w.now-at.answered.Load() >= pulseAckEvery {
		at.acked.Store(uint32(w.now))
		w.seal(at.origin, s, w.packet(s.id.Address, vl1.VerbNop))
	}
	return true
}

// notePulse records a pulse that comes so many ms after the last one.
func (w *worker) notePulse(s *session, at *path, since int64) {
	v6 := !at.addr.Addr().Is4()
	s.pulsed.Store(uint32(w.now))
	s.marks.set(markPulseV6, v6)
	s.marks.set(markBrisk, since < slowPulse-samePulse || since > slowPulse+samePulse)
	if at.confirmed.Load() && s.settled() && !s.isProbe() && !w.attachedHere(s, v6) {
		w.steerLater(s, at, true)
	}
}

// watchPulse begins to watch a client whose next pulse is due in five seconds.
func (w *worker) watchPulse(c *checks, s *session) {
	since := s.sincePulse(w.now)
	if !s.marks.has(markWatched) && s.marks.has(markBrisk) && since <= pulseOverdue && s.settled() {
		s.marks.set(markWatched, true)
		c.add(pulseOverdue-since, check{s: s, sinceMs: w.now - since})
	}
}

func (w *worker) checkPulse(c *checks, e check) {
	s := e.s
	s.marks.set(markWatched, false)
	if !w.testsPaths() {
		return
	}
	at := live(s.family(s.marks.has(markPulseV6)), w.now)
	switch {
	case at == nil:
		return
	case w.now-s.sincePulse(w.now) != e.sinceMs:
	case w.now-at.answered.Load() < samePulse: // every 225 s a HELLO takes the place of the pulse
		s.pulsed.Store(uint32(at.answered.Load()))
	default:
		w.doubt(c, s, at)
		c.add(movedWithin, check{s: s, stopped: at})
		return
	}
	s.noteEchoes(1)
	w.watchPulse(c, s)
	v6 := !s.marks.has(markPulseV6) // the other family
	switch {
	case s.partners.Load() == nil:
	case w.attachedHere(s, v6):
		w.checkIdleFamily(c, s, v6)
	default:
		w.checkFamily(s, v6)
	}
}

// noteEcho handles an ECHO. These clients send one only after a reset or a RENDEZVOUS, so their other family may have broken. A root that
// gets no pulse has no other sign of that.
func (w *worker) noteEcho(s *session, at *path) {
	if at != nil && s.settled() && w.testsPaths() && w.isClient(s) {
		w.checkFamily(s, at.addr.Addr().Is4())
	}
}

// checkFamily has a family of a client tested by the member that has it.
func (w *worker) checkFamily(s *session, v6 bool) {
	switch member := w.memberOf(s.id.Address, v6); {
	case member == w.root.member:
		w.request(request{kind: kindCheck, s: s, v6: v6})
	case member != 0 && w.link != nil:
		w.sendPartners(member, s)
		w.notifyAbout(member, kindCheck, peerFamily{s.id.Address, v6})
	}
}

// memberOf returns the member that has a family of a peer in the log, 0: none.
func (w *worker) memberOf(peer vl1.Address, v6 bool) table.MemberID {
	var words table.Words
	if !w.root.view.PeerHot(peer, &words) {
		return 0
	}
	if member, ok := w.root.view.State().AttachedIn(&words, v6); ok {
		return member
	}
	return 0
}

// checkIdleFamily tests the family in which a client sends no pulse.
func (w *worker) checkIdleFamily(c *checks, s *session, v6 bool) {
	at := live(s.family(v6), w.now)
	if at != nil && w.now-max(at.heard.Load(), at.echoed.Load()) > samePulse {
		w.doubt(c, s, at)
	}
}
