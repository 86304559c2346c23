package placement

import (
	"cmp"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The peers of a small member all go to their best other member. Those of a large one would keep that member busy for minutes, or
// overload it. So each member takes only a share of them, and the rest go to the next best.
//
// All members must compute the same result, and it must still hold after the failure, because the successor is also the standby. So the
// shares follow the weights of the members, and the last report of the one that fails. A failover changes neither.

// SuccessorTakes is the number of peers of a failed member that a member of the usual weight takes in any case. That is about ten seconds
// of work for two cores. Only a replay changes it.
var SuccessorTakes = 50_000

// sameCost is the step, in µs, in which costs count. So members in one place share the peers, and noise rarely changes a standby.
const sameCost = 10_000

// usualMembers is the number of members up to which the choice of a successor allocates nothing.
const usualMembers = 16

// candidate is a member that could take a stranded peer.
type candidate struct {
	id         table.MemberID
	weight     float64 // 1: usual
	isMeasured bool    // the steering rules would send the peer there at a known cost
	isExcluded bool    // by the steering rules, for example because it is full
	cost       int64   // in steps of sameCost; 0 unless it is measured
	hash       uint64  // decides among equal ones
}

// Successor returns the member that takes a stranded peer. It returns 0 if the planet of the peer lists none of the members that are up.
// It never returns the member without.
func (c *rules) Successor(rec *table.Record, v4, v6 bool, without table.MemberID) table.MemberID {
	state := c.state
	var p steer.Peer
	SteerRecord(&p, state, rec, !v4)
	var terms [usualMembers]steer.Terms
	var space [usualMembers]candidate
	candidates := space[:0]
	for _, t := range c.Table.AppendTerms(terms[:0], &p) {
		m, ok := state.Member(table.MemberID(t.Member))
		if !ok || m.ID == without || m.Status != fsm.StatusUp || m.Draining() {
			continue
		}
		if (v4 && takes(state, m, rec, false)) || (v6 && takes(state, m, rec, true)) {
			candidates = append(candidates, newCandidate(m, &t, rec.Address))
		}
	}
	return chooseSuccessor(candidates, reportedSessions(state, without), LotOf(rec.Address, without))
}

func reportedSessions(state *fsm.State, id table.MemberID) int {
	if m, ok := state.Member(id); ok && m.Health != nil {
		return int(m.Health.Sessions)
	}
	return 0
}

func newCandidate(m *fsm.Member, t *steer.Terms, peer vl1.Address) candidate {
	c := candidate{
		id: m.ID, weight: float64(cmp.Or(m.Weight, fsm.UsualWeight)) / fsm.UsualWeight, hash: Mix(uint64(peer) ^ uint64(m.ID)<<48),
		isMeasured: t.Out == steer.OutNot && (t.Measured >= 0 || t.Distance >= 0),
		isExcluded: t.Out != steer.OutNot && t.Out != steer.OutUnknown && t.Out != steer.OutUnmeasured,
	}
	if c.isMeasured {
		c.cost = t.Cost / sameCost
	}
	return c
}

// chooseSuccessor returns the successor of one of some stranded peers, or 0 if there is no candidate. lot, from 0 to 1, is the place of
// the peer among them.
func chooseSuccessor(candidates []candidate, stranded int, lot float64) table.MemberID {
	if slices.ContainsFunc(candidates, func(c candidate) bool { return c.isMeasured }) {
		candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return c.isExcluded })
	}
	slices.SortFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(session.Index(b.isMeasured), session.Index(a.isMeasured)), cmp.Compare(a.cost, b.cost), cmp.Compare(b.hash, a.hash))
	})
	weights := 0.0
	for _, c := range candidates {
		weights += c.weight
	}
	shareOfUsual := max(1/weights, float64(SuccessorTakes)/float64(max(1, stranded)))
	for i, c := range candidates {
		if lot -= c.weight * shareOfUsual; lot < 0 || i == len(candidates)-1 {
			return c.id
		}
	}
	return 0
}

// LotOf returns a number from 0 to below 1 that all members compute alike. Each member gives the peer an independent one.
func LotOf(peer vl1.Address, member table.MemberID) float64 {
	return float64(Mix(Mix(uint64(peer))+uint64(member))>>11) / (1 << 53)
}

// takes reports whether the planet of the peer has an endpoint of the member in a family, and clients reach the member there.
func takes(state *fsm.State, m *fsm.Member, rec *table.Record, v6 bool) bool {
	_, ok := state.PublishedEndpoint(m, v6)
	return ok && (rec.Planet == 0 || rec.Planet >= m.PlanetOf(v6)) && !state.ClosedIn(m, v6)
}
