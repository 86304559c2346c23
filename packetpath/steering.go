package packetpath

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Staying counts the peers that are attached to this member and still active here. A drain has to move them. Any goroutine may call it; it
// takes a few milliseconds per hundred thousand sessions.
func (r *Root) Staying() (n int) {
	if u := r.upstream.Load(); u != nil {
		n = (*u).Staying()
	}
	now, state := r.shared.Clock(), r.shared.View.State()
	var words table.Words
	for i := range session.Shards {
		r.shared.Sessions.Each(i, func(s *session.Session) {
			if !r.shared.View.PeerHot(s.ID.Address, &words) {
				return
			}
			for _, v6 := range [2]bool{false, true} {
				l := &s.Leaving[session.Index(v6)]
				left := l.Arrived.Load() && now < l.Until.Load() // later, it is a peer that came back
				if id, ok := state.AttachedIn(&words, v6); ok && id == r.shared.Member && s.Movable(v6, now) && !left {
					n++
					return
				}
			}
		})
	}
	return n
}

// Explain answers a question from the current view. It returns false if the peer is unknown. Any goroutine may call it.
func (r *Root) Explain(q Question) (Answer, bool) {
	return r.shared.Rules.Of(r.shared.View.State()).Explain(q)
}

// Measurement returns the measurement of a peer of this member. Any goroutine may call it.
func (r *Root) Measurement(peer vl1.Address, v6 bool) Measurement {
	return r.handoffs.Measurement(peer, v6)
}

// PlanDrain returns where the peers of a member would go if it drained now, sorted by target. It reads all peers of the cluster, which
// takes seconds for ten million.
func PlanDrain(state *fsm.State, id table.MemberID) []DrainShare {
	return placement.PlanDrain(state, id)
}
