package placement

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo/steer"
)

// ShareOfDrain returns the target for a peer of a draining member that is too large for one successor. It returns 0 if the steering rules
// decide. They see the load of a target only after seconds, when it has got all peers of the drain. The successor also has the key of
// the peer already.
func (c *rules) ShareOfDrain(rec *table.Record, v6 bool, from table.MemberID) table.MemberID {
	if reportedSessions(c.state, from) <= SuccessorTakes {
		return 0
	}
	to := c.Successor(rec, !v6, v6, from)
	if other, ok := c.state.Attached(rec, !v6); ok && other != from {
		to = other // both families of a peer belong to one member
	}
	hasFailedThere := rec.Handoff.Fails > 0 && rec.Handoff.Failed == to
	if hasFailedThere || c.state.MayHandOff(rec, v6, from, EpochOf(rec, v6), to) != fsm.Accepted {
		return 0
	}
	return to
}

// FallbackTarget returns a target for a peer of a draining member when the steering rules have none. It hashes over the other members, so all
// members compute the same result. It returns 0 if no other member may take the peer.
func FallbackTarget(state *fsm.State, rec *table.Record, v6 bool, from table.MemberID) (to table.MemberID) {
	var most uint64
	for i := range state.Members {
		m := &state.Members[i]
		if state.MayHandOff(rec, v6, from, EpochOf(rec, v6), m.ID) != fsm.Accepted {
			continue
		}
		if h := Mix(uint64(rec.Address) ^ uint64(m.ID)<<48); to == 0 || h > most {
			to, most = m.ID, h
		}
	}
	return to
}

// DrainShare is the part of a member's peers that would move to one other member. A peer counts once per address family.
type DrainShare struct {
	Target  table.MemberID // 0: they stay, because no member may take them
	Peers   int
	Known   int   // peers whose latency is known before and after
	Before  int32 // µs: median round trip of these to the draining member
	After   int32 // µs: the same to the target
	Longest int32 // µs: the longest of After
}

// PlanDrain returns where the peers of a member would go if it drained now, sorted by target. It reads all peers of the cluster, which
// takes seconds for ten million.
func PlanDrain(state *fsm.State, id table.MemberID) []DrainShare {
	then := *state
	then.Members = slices.Clone(state.Members)
	for i := range then.Members {
		if m := &then.Members[i]; m.ID == id {
			m.Drain = fsm.DrainOperator
		}
	}
	rules := &rules{state: &then, made: &then}
	rules.compile()
	type latencies struct {
		peers         int
		before, after []int32
	}
	byTarget := map[table.MemberID]latencies{}
	for cursor, done := uint64(0), false; !done; {
		cursor, done = state.Table().Scan(cursor, recordsPerScan, func(rec *table.Record) {
			for _, v6 := range [2]bool{false, true} {
				if at, ok := state.Attached(rec, v6); !ok || at != id {
					continue
				}
				to, before, after := rules.drainTarget(*rec, v6, id)
				l := byTarget[to]
				l.peers++
				if before >= 0 && after >= 0 {
					l.before, l.after = append(l.before, before), append(l.after, after)
				}
				byTarget[to] = l
			}
		})
	}
	var list []DrainShare
	for _, to := range slices.Sorted(maps.Keys(byTarget)) {
		l := byTarget[to]
		s := DrainShare{Target: to, Peers: l.peers, Known: len(l.after)}
		if s.Known > 0 {
			slices.Sort(l.before)
			slices.Sort(l.after)
			s.Before, s.After, s.Longest = l.before[s.Known/2], l.after[s.Known/2], l.after[s.Known-1]
		}
		list = append(list, s)
	}
	return list
}

// drainTarget returns where a peer of a draining member would go, and its latency before and after in µs, -1 if unknown. It ignores the
// limits that come from earlier handoffs.
func (c *rules) drainTarget(rec table.Record, v6 bool, from table.MemberID) (to table.MemberID, before, after int32) {
	rec.Handoff = table.Handoff{}
	var p steer.Peer
	SteerRecord(&p, c.state, &rec, v6)
	best, share := table.MemberID(c.Table.Decide(&p).Target), c.ShareOfDrain(&rec, v6, from)
	if best == 0 {
		return cmp.Or(share, FallbackTarget(c.state, &rec, v6, from)), -1, -1
	}
	before, after = c.Table.Costs(&p)
	if share == 0 || share == best {
		return best, before, after
	}
	return share, before, c.costAt(&p, share)
}

// costAt returns the round trip of a peer to a member in µs, -1 if unknown.
func (c *rules) costAt(p *steer.Peer, id table.MemberID) int32 {
	var space [usualMembers]steer.Terms
	for _, t := range c.Table.AppendTerms(space[:0], p) {
		if t.Member == uint16(id) && !t.Unknown {
			return int32(t.Cost)
		}
	}
	return -1
}
