package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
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

// handleKeepalive handles a direct request for the identity of a root. It returns false if the request must be answered with that identity.
func (w *worker) handleKeepalive(s *session.Session, at *session.Path, root vl1.Address) (handled bool) {
	since, world := s.Reach.SinceKeepalive(w.Now), w.View.State().Planet.World
	hasPlanet := s.Settled() && s.Planet.Load() == world.Timestamp
	if since < reset.SameKeepalive { // a keepalive has a request for each root
		return hasPlanet && len(world.Roots) > 1
	}
	v6 := !at.Addr.Addr().Is4()
	s.Reach.NoteKeepalive(v6, w.Now)
	if !at.Confirmed.Load() || s.IsProbe() {
		return false
	}
	if s.Settled() && !w.AttachedHere(s, v6) {
		w.handoffs.SteerLater(s, at, true)
	}
	// The version and the planet of a client are unknown for minutes after a restart. But it has encrypted this packet for this root.
	hasIdentity := hasPlanet || root == w.Self.Address
	isOnTime := since > reset.KeepaliveEvery-reset.SameKeepalive && since <= reset.KeepaliveOverdue
	if !hasIdentity || !isOnTime {
		at.Acked.Store(uint32(w.Now))
		return false
	}
	if uint32(w.Now)-at.Acked.Load() >= keepaliveAckEvery && w.Now-at.Answered.Load() >= keepaliveAckEvery {
		at.Acked.Store(uint32(w.Now))
		w.Seal(at.Origin, s, w.Packet(s.ID.Address, vl1.VerbNop))
	}
	return true
}

// watchKeepalive begins to watch a client whose next keepalive is due in five seconds.
func (c *checks) watchKeepalive(s *session.Session, now int64) {
	if !s.Marks.Has(session.MarkWatched) && s.Reach.ExpectsKeepalive(now) && s.Settled() {
		since := s.Reach.SinceKeepalive(now)
		s.Marks.Set(session.MarkWatched, true)
		c.add(reset.KeepaliveOverdue-since, check{s: s, sinceMs: now - since})
	}
}

func (w *worker) checkKeepalive(c *checks, e check) {
	s := e.s
	s.Marks.Set(session.MarkWatched, false)
	at := session.Live(s.Family(s.Reach.KeepaliveIsIPv6()), w.Now)
	if at == nil || !w.TestsPaths() {
		return
	}
	hasCome := w.Now-s.Reach.SinceKeepalive(w.Now) != e.sinceMs
	if !hasCome && w.Now-at.Answered.Load() < reset.SameKeepalive { // every 225 s a HELLO takes its place
		s.Reach.CountAsKeepalive(at.Answered.Load())
		hasCome = true
	}
	if !hasCome && w.IsBehind() {
		return // the visit after its next keepalive watches it again
	}
	if !s.Leaves(at, w.Now) { // a drain is no silence
		c.silence.Note(hasCome, w.Now)
	}
	if !hasCome {
		w.doubt(c, s, at)
		c.add(movedWithin, check{s: s, stopped: at})
		return
	}
	s.NoteEchoes(1)
	c.watchKeepalive(s, w.Now)
	if s.Partners.Load() == nil {
		return
	}
	otherIsV6 := !s.Reach.KeepaliveIsIPv6()
	if w.AttachedHere(s, otherIsV6) {
		w.checkIdleFamily(c, s, otherIsV6)
	} else {
		w.checkFamily(s, otherIsV6)
	}
}

// followKeepalive finds out where a client has gone whose keepalives have stopped on a path. If another member has it now, and nobody has
// sent it there, it may have restarted. If it is still here in the log, it may relay through a member that does not hear it.
func (w *worker) followKeepalive(s *session.Session, stopped *session.Path) {
	member := w.MemberOf(s.ID.Address, !stopped.Addr.Addr().Is4())
	if member == 0 || s.Leaves(stopped, w.Now) {
		return
	}
	if member == w.Member {
		w.ReportSign(reset.KeepaliveMissing, s, nil)
		return
	}
	w.SendPartners(member, s)
	w.reportToPartners(reset.PeerMoved, s)
}

// noteEcho handles an ECHO. These clients send one only after a reset or a RENDEZVOUS, so their other family may have broken. A root that
// gets no keepalives has no other sign of that.
func (w *worker) noteEcho(s *session.Session, at *session.Path) {
	if at != nil && s.Settled() && w.TestsPaths() && w.IsClient(s) {
		w.checkFamily(s, at.Addr.Addr().Is4())
	}
}

// checkFamily has a family of a client tested by the member that has it.
func (w *worker) checkFamily(s *session.Session, v6 bool) {
	switch member := w.MemberOf(s.ID.Address, v6); {
	case member == w.Member:
		w.request(request{s: s, v6: v6})
	case member != 0 && w.Link != nil:
		w.SendPartners(member, s)
		w.NotifyAbout(member, core.KindCheck, session.PeerFamily{s.ID.Address, v6})
	}
}

// checkIdleFamily tests the family in which a client sends no keepalives.
func (w *worker) checkIdleFamily(c *checks, s *session.Session, v6 bool) {
	at := session.Live(s.Family(v6), w.Now)
	if at != nil && w.Now-max(at.Heard.Load(), at.Echoed.Load()) > reset.SameKeepalive {
		w.doubt(c, s, at)
	}
}
