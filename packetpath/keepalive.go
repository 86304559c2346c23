package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// The keepalives of a client (see package reset) show two things that it does not tell:
//
//   - A member that gets them serves the client, whatever the log says. So the log follows.
//   - When they stop, the client has chosen another way, or its way is broken. ECHOs tell which (doubt.go).
//
// A client with both families sends nothing in the other one for minutes, while its partners may use just that. So if it has partners, that
// family gets an ECHO with each keepalive.
//
// The client does not need the identities that it asks for. It only needs some packet within 19 s, or it prefers any other path that has
// had one. So a keepalive that comes on time gets a NOP, and only every third does. Sends are most of what an idle device costs.
const (
	// keepaliveAckEvery is the least time, in ms, between two answers on a path. It is half a keepalive less than three of them.
	keepaliveAckEvery = 3*reset.KeepaliveEvery - reset.KeepaliveEvery/2
	movedWithin       = 1_000 // ms after a keepalive was overdue, in which the log shows where the client has gone
)

// relaysHere reports whether the keepalives of a client come to this member.
func (s *session) relaysHere(now int64) bool { return s.reach.Keepalive(now) == reset.OnTime }

// handleKeepalive handles a direct request for the identity of a root. It returns false if the request must be answered with that identity.
func (w *worker) handleKeepalive(s *session, at *path, root vl1.Address) (handled bool) {
	since, world := s.reach.SinceKeepalive(w.now), w.root.view.State().Planet.World
	hasPlanet := s.settled() && s.planet.Load() == world.Timestamp
	if since < reset.SameKeepalive { // a keepalive has a request for each root
		return hasPlanet && len(world.Roots) > 1
	}
	v6 := !at.addr.Addr().Is4()
	s.reach.NoteKeepalive(v6, w.now)
	if !at.confirmed.Load() || s.isProbe() {
		return false
	}
	if s.settled() && !w.attachedHere(s, v6) {
		w.steerLater(s, at, true)
	}
	// The version and the planet of a client are unknown for minutes after a restart. But it has encrypted this packet for this root.
	hasIdentity := hasPlanet || root == w.root.self.Address
	isOnTime := since > reset.KeepaliveEvery-reset.SameKeepalive && since <= reset.KeepaliveOverdue
	if !hasIdentity || !isOnTime {
		at.acked.Store(uint32(w.now))
		return false
	}
	if uint32(w.now)-at.acked.Load() >= keepaliveAckEvery && w.now-at.answered.Load() >= keepaliveAckEvery {
		at.acked.Store(uint32(w.now))
		w.seal(at.origin, s, w.packet(s.id.Address, vl1.VerbNop))
	}
	return true
}

// watchKeepalive begins to watch a client whose next keepalive is due in five seconds.
func (c *checks) watchKeepalive(s *session, now int64) {
	if !s.marks.has(markWatched) && s.reach.ExpectsKeepalive(now) && s.settled() {
		since := s.reach.SinceKeepalive(now)
		s.marks.set(markWatched, true)
		c.add(reset.KeepaliveOverdue-since, check{s: s, sinceMs: now - since})
	}
}

func (w *worker) checkKeepalive(c *checks, e check) {
	s := e.s
	s.marks.set(markWatched, false)
	at := live(s.family(s.reach.KeepaliveIsIPv6()), w.now)
	if at == nil || !w.testsPaths() {
		return
	}
	hasCome := w.now-s.reach.SinceKeepalive(w.now) != e.sinceMs
	if !hasCome && w.now-at.answered.Load() < reset.SameKeepalive { // every 225 s a HELLO takes its place
		s.reach.CountAsKeepalive(at.answered.Load())
		hasCome = true
	}
	if !hasCome && w.isBehind() {
		return // the visit after its next keepalive watches it again
	}
	if !s.leaves(at, w.now) { // a drain is no silence
		c.silence.Note(hasCome, w.now)
	}
	if !hasCome {
		w.doubt(c, s, at)
		c.add(movedWithin, check{s: s, stopped: at})
		return
	}
	s.noteEchoes(1)
	c.watchKeepalive(s, w.now)
	if s.partners.Load() == nil {
		return
	}
	otherIsV6 := !s.reach.KeepaliveIsIPv6()
	if w.attachedHere(s, otherIsV6) {
		w.checkIdleFamily(c, s, otherIsV6)
	} else {
		w.checkFamily(s, otherIsV6)
	}
}

// followKeepalive finds out where a client has gone whose keepalives have stopped on a path. If another member has it now, and nobody has
// sent it there, it may have restarted. If it is still here in the log, it may relay through a member that does not hear it.
func (w *worker) followKeepalive(s *session, stopped *path) {
	member := w.memberOf(s.id.Address, !stopped.addr.Addr().Is4())
	if member == 0 || s.leaves(stopped, w.now) {
		return
	}
	if member == w.root.member {
		w.root.reportSign(reset.KeepaliveMissing, s, nil)
		return
	}
	w.sendPartners(member, s)
	w.reportToPartners(reset.PeerMoved, s)
}

// noteEcho handles an ECHO. These clients send one only after a reset or a RENDEZVOUS, so their other family may have broken. A root that
// gets no keepalives has no other sign of that.
func (w *worker) noteEcho(s *session, at *path) {
	if at != nil && s.settled() && w.testsPaths() && w.isClient(s) {
		w.checkFamily(s, at.addr.Addr().Is4())
	}
}

// checkFamily has a family of a client tested by the member that has it.
func (w *worker) checkFamily(s *session, v6 bool) {
	switch member := w.memberOf(s.id.Address, v6); {
	case member == w.root.member:
		w.request(request{s: s, v6: v6})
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

// checkIdleFamily tests the family in which a client sends no keepalives.
func (w *worker) checkIdleFamily(c *checks, s *session, v6 bool) {
	at := live(s.family(v6), w.now)
	if at != nil && w.now-max(at.heard.Load(), at.echoed.Load()) > reset.SameKeepalive {
		w.doubt(c, s, at)
	}
}
