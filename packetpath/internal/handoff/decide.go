package handoff

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// This file decides whether another member should serve a peer.

const (
	considerEvery    = 60_000 // ms between two decisions about a peer that stays
	drainEvery       = 5_000  // the same for a member that drains
	FollowMembersFor = 90_000 // ms after a member has started or stopped in which each visit decides again
	hintQueue        = 4096   // peers that wait for the handoff manager
	lookAfter        = 90     // s after a push in which a peer is checked often
	levelAfter       = 40     // s in which the other family may follow to the new member; includes one visit of the maintenance loop
)

// Steer replaces the steering rules. It returns the member that should serve a peer that is attached here, in a family; 0: this one.
type Steer func(state *fsm.State, r *table.Record, v6 bool) table.MemberID

// Consider decides whether another member should serve a peer that is attached here. It takes no lock and allocates nothing. The handoff
// manager gets the result at the end of the batch.
func (w *Worker) Consider(s *session.Session) {
	if w.hinted == nil {
		return
	}
	state := w.View.State()
	every := int64(considerEvery) + int64(s.ID.Address&0xfff)
	if placement.Drains(state, w.Member) {
		every = drainEvery
	}
	if next := s.Considered.Ms(); w.Now < next && next <= w.Now+every {
		return // a later time was set before the drain started
	}
	s.Considered.Set(w.Now + every)
	var words table.Words
	a := s.ID.Address
	if len(state.Members) < 2 || !state.PeerSteered(a, &words) {
		return
	}
	moved := words.HandedOff()
	if moved {
		if at := w.unpack(a, &words).Handoff.At; at != 0 && state.Seconds() < at+lookAfter {
			s.Considered.Set(w.Now + drainEvery) // the other family may have to follow
		}
	}
	for _, v6 := range [2]bool{false, true} {
		at := s.Family(v6).Load()
		if id, ok := state.AttachedIn(&words, v6); !ok || id != w.Member || at == nil || at.TCP || w.Now-at.Heard.Load() > session.FreshEnough {
			continue
		}
		if w.needsMeasurement(state, s, &words, v6) {
			w.hints = append(w.hints, s)
			return
		}
		to := w.wanted(state, a, &words, v6, w.measurementOf(state, s, v6))
		if to == 0 && !moved {
			continue // it stays, and its path needs no higher priority
		}
		rec := w.unpack(a, &words)
		if w.mayGo(state, rec, v6, to) && w.portFits(state, at, to) || w.levelDue(state, rec, v6) {
			w.hints = append(w.hints, s)
			return
		}
	}
}

// unpack returns the record of a peer without the key. It is valid until the next call.
func (w *Worker) unpack(a vl1.Address, words *table.Words) *table.Record {
	w.rec.Address = a
	words.Record(&w.rec)
	return &w.rec
}

// target returns the member that should serve a peer that is attached here, 0: this one, or the log does not allow the handoff.
func (w *Worker) target(state *fsm.State, rec *table.Record, v6 bool, m placement.Measurement) table.MemberID {
	var words table.Words
	rec.Words(&words)
	if to := w.wanted(state, rec.Address, &words, v6, m); w.mayGo(state, rec, v6, to) {
		return to
	}
	return 0
}

// wanted returns the member that should serve a peer that is attached here, 0: this one.
func (w *Worker) wanted(state *fsm.State, a vl1.Address, words *table.Words, v6 bool, m placement.Measurement) (to table.MemberID) {
	isDraining := placement.Drains(state, w.Member)
	if isDraining {
		if to = w.Rules.Of(state).ShareOfDrain(w.unpack(a, words), v6, w.Member); to != 0 && w.Around.Hears(to) {
			return to
		}
	}
	if w.options.SteerForTests != nil {
		to = w.options.SteerForTests(state, w.unpack(a, words), v6)
	} else {
		to = table.MemberID(w.decide(state, a, words, v6, m).Target)
	}
	if to == 0 && isDraining {
		to = placement.FallbackTarget(state, w.unpack(a, words), v6, w.Member)
	}
	return to
}

// decide decides which member should serve a peer in a family. It reads only the view and the measurement, as packetpath.Root.Explain does.
// The caller must act on a Target. What steering_shadow or the mode "shadow" would do is only counted.
func (w *Worker) decide(state *fsm.State, a vl1.Address, words *table.Words, v6 bool, m placement.Measurement) steer.Decision {
	c := w.Rules.Of(state)
	var p steer.Peer
	placement.SteerPeer(&p, state, a, words, v6)
	m.ApplyTo(&p)
	d := c.Table.Decide(&p)
	w.Inc(stats.Decisions)
	if d.Target != 0 {
		w.Inc(stats.DecisionsToMove)
	}
	if c.Shadow != nil {
		w.compareShadow(d, c.Shadow.Decide(&p))
	}
	if d.Target != 0 && c.Mode != fsm.SteeringOn && d.Reason != steer.MoveDrain {
		d.Target = 0
		w.Inc(stats.DecisionsHeld)
	}
	return d
}

// compareShadow counts the decisions that the rules of steering_shadow would make differently.
func (w *Worker) compareShadow(d, shadow steer.Decision) {
	switch {
	case shadow.Target == d.Target:
		w.Inc(stats.ShadowSame)
	case d.Target == 0:
		w.Inc(stats.ShadowMoves)
	case shadow.Target == 0:
		w.Inc(stats.ShadowStays)
	default:
		w.Inc(stats.ShadowElsewhere)
	}
}

// mayGo reports whether this member hears the target, and the log accepts a handoff of the peer to it. It returns false for the target 0.
func (w *Worker) mayGo(state *fsm.State, rec *table.Record, v6 bool, to table.MemberID) bool {
	return to != 0 && w.Around.Hears(to) && state.MayHandOff(rec, v6, w.Member, placement.EpochOf(rec, v6), to) == fsm.Accepted
}

// levelDue reports whether the path of a family needs a higher priority. The client would drop it if it stays below the path of the other
// family. A handoff raises it, too, so there is no need while one is under way.
func (w *Worker) levelDue(state *fsm.State, rec *table.Record, v6 bool) bool {
	h := &rec.Handoff
	if fsm.LevelRedirects(rec, v6) == 0 || state.HandoffUnderWay(h) {
		return false
	}
	other, _ := state.Attached(rec, !v6)
	return other == w.Member || state.Seconds() >= h.At+levelAfter
}

// portFits reports whether another member has the port that a peer needs. The peer may use an extra port because its network blocks the
// first one. If the other member lacks that port, the peer stays, unless this member drains.
func (w *Worker) portFits(state *fsm.State, at *session.Path, to table.MemberID) bool {
	self, ok := state.Member(w.Member)
	if at == nil || !ok || self.Draining() {
		return true
	}
	v6, port := at.IsIPv6(), w.ArrivedBy(at)
	if first, ok := state.PublishedEndpoint(self, v6); !ok || first.Port() == port {
		return true
	}
	if _, ok := state.PublishedPort(self, v6, port); !ok {
		return true // the port is not one of this member's endpoints in the log
	}
	if _, ok := state.Member(to); !ok {
		return true
	}
	there, ok := placement.EndpointFor(state, to, v6, port)
	return ok && there.Port() == port
}

// keepsForRelay reports whether a client must stay at this member while it comes through the relay of another root. Its NAT may admit no
// other member on its direct path, so none could reach it if that root failed after UDP has come back.
func (w *Worker) keepsForRelay(s *session.Session, v6 bool) bool {
	at := s.Family(v6).Load()
	return len(s.PathsBeforeRelay()) > 0 && at != nil && w.FromRoot(at.Origin)
}
