package packetpath

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
)

// After a restore, all peers are stranded: in the log they belong to members of the previous epoch. Some clients use an address that now
// belongs to a new member, and may send nothing for minutes. Others wait for an address that is gone.
//
// One member sends a peer a direct packet, if possible a member that the planet of the peer lists. It is a WHOIS for the root, which all
// clients answer. (An ECHO would use up the client's rate limit, which the ECHO that confirms the path needs.) A client that knows this
// address is attached when it answers. A client that does not know it sends a HELLO there, if the packet passes its NAT. The others get a
// redirect through another root, as after a failure.
//
// If all addresses are new, no planet of a client lists them. Then clients get the new planet from the other root within some minutes, and
// follow the later redirects.
//
// In an old archive many endpoints are out of date. So this member skips a peer that was not active shortly before the last entry of the
// archive. It also skips a peer that will return by itself before its turn.
const (
	inheritFor = reportFor   // ms after the start of the epoch
	inheritAge = 7 * 24 * 60 // most minutes between the last activity of a peer and the restore
	inheritRow = 15 * 60     // s that the first pushes may take at the full rate
)

// restored is the [FailoverReport.Dead] of a restore.
const restored table.MemberID = 0

// successors are the members that may take the peers of the previous epoch. The one that has been up longest is first.
type successors []successor

type successor struct {
	id     table.MemberID
	up     int64
	planet [2]uint64 // by family: timestamp of the first planet that lists it, 0: none
	shares bool      // there are too many peers for one member
}

func successorsOf(state *fsm.State) (all successors) {
	for i := range state.Members {
		m := &state.Members[i]
		h := successor{m.ID, m.Up, [2]uint64{m.PlanetOf(false), m.PlanetOf(true)}, state.Peers > placement.SuccessorTakes}
		if m.Status == fsm.StatusUp && !m.Draining() && h.planet != [2]uint64{} {
			all = append(all, h)
		}
	}
	slices.SortFunc(all, func(a, b successor) int { return cmp.Or(cmp.Compare(a.up, b.up), cmp.Compare(a.id, b.id)) })
	return all
}

// of returns the member that takes a peer: the first one that the planet of the peer lists in one of its families, or else the first one.
// It returns 0 if there is none. All members compute the same. A member that comes later takes only peers that no earlier member could
// take. In a large cluster, it also takes an equal share of the others, and no peer changes between two earlier members.
func (all successors) of(rec *table.Record, v4, v6 bool) (found table.MemberID, listed bool) {
	highestLot := 0.0
	for i := range all {
		h := &all[i]
		for family, has := range [2]bool{v4, v6} {
			since, lot := h.planet[family], placement.LotOf(rec.Address, h.id)
			switch {
			case !has || since == 0: // the peer cannot use it in this family
			case rec.Planet != 0 && rec.Planet < since:
				found = cmp.Or(found, h.id)
			case !listed || (h.shares && lot > highestLot):
				found, listed, highestLot = h.id, true, lot
			}
		}
	}
	return found, listed
}

// inherit takes this member's share of the peers of the previous epoch. It does so again whenever the successors change.
func (c *Failover) inherit(ctx context.Context, state *fsm.State) {
	began := state.Cluster.Epoch.Began()
	self, ok := state.Member(c.w.Member)
	if began == 0 || c.w.Now-began > inheritFor || !ok || self.Status != fsm.StatusUp || state.Settings.RescueRate == 0 {
		return
	}
	now := successorsOf(state)
	if slices.Equal(now, c.successors) {
		return
	}
	c.successors = now
	of := c.restoreReport(began)
	c.waiting = slices.DeleteFunc(c.waiting, func(o lost) bool {
		if o.of == of {
			of.Peers--
		}
		return o.of == of
	})
	if !slices.ContainsFunc(now, func(h successor) bool { return h.id == self.ID }) {
		return
	}
	awaited, arrived, found := c.awaited(), c.arrivedAfter(), 0
	rate := cmp.Or(failoverLimit(state), pace.Failover.Highest())
	oldest, most := recentlySeen(state.RestoredSeconds(), state.Settings.KeepAlive, inheritRow*rate, func(f func(uint32)) {
		c.eachStranded(ctx, state, func(o lost) { f(o.seen) })
	})
	c.waiting = slices.Grow(c.waiting, most)
	c.eachStranded(ctx, state, func(o lost) {
		if o.seen >= oldest && !awaited[o.peer] && arrived[o.peer] == nil {
			o.of = of
			c.waiting = append(c.waiting, o)
			found++
		}
	})
	of.Peers += found
	c.sortWaiting()
	c.w.Add(RescuesBegun, found)
}

// restoreReport returns the report of the last restore.
func (c *Failover) restoreReport(began int64) *FailoverReport {
	i := slices.IndexFunc(c.failures, func(r *FailoverReport) bool { return r.Dead == restored })
	if i < 0 {
		i = len(c.failures)
		c.failures = append(c.failures, &FailoverReport{Dead: restored, At: began})
	}
	return c.failures[i]
}

// eachStranded calls f for the peers of the previous epoch that are this member's share and have not returned.
func (c *Failover) eachStranded(ctx context.Context, state *fsm.State, f func(lost)) {
	before := state.RestoredSeconds()
	placement.ScanPeers(ctx, state, func(r *table.Record) {
		o := lost{peer: r.Address, seen: r.LastSeen, v4: r.V4.IsValid(), v6: r.V6.IsValid()}
		if r.LastSeen > before {
			return
		}
		if to, _ := c.successors.of(r, o.v4, o.v6); to != c.w.Member {
			return
		}
		if _, ok := placement.AttachedAnywhere(state, r); !ok {
			f(o)
		}
	})
	c.w.begin() // the scan took some time
}

// recentlySeen selects the peers that are probably still at their endpoints: those that were active within two keep-alives of the most
// recent one. The argument most is a rough limit for their number. It returns their oldest activity and their number. each yields the last
// activity of every peer, which is never later than end.
func recentlySeen(end uint32, keepAlive time.Duration, most int, each func(func(seen uint32))) (since uint32, peers int) {
	var byMinute [inheritAge]int // before end
	each(func(seen uint32) {
		if m := (end - min(end, seen)) / 60; m < inheritAge {
			byMinute[m]++
		}
	})
	last := slices.IndexFunc(byMinute[:], func(n int) bool { return n > 0 })
	if last < 0 {
		return end, 0
	}
	minute := last
	for until := last + int(2*keepAlive/time.Minute); minute < min(until, inheritAge) && peers < most; minute++ {
		peers += byMinute[minute]
	}
	return end - min(end, uint32(minute)*60), peers
}
