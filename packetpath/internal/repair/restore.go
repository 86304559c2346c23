package repair

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
)

// After a restore, all devices are stranded: in the log they belong to members of the previous epoch. Some use an address that now belongs
// to a new member, and may send nothing for minutes. Others wait for an address that is gone. If all addresses are new, no planet of a
// client lists them, and clients follow only the later redirects.
//
// In an old archive many endpoints are out of date. So a member skips a device that was not active shortly before the last entry of the
// archive, and one that will return by itself before its turn.

const (
	inheritAge = 7 * 24 * 60 // most minutes between the last activity of a peer and the restore
	inheritRow = 15 * 60     // s that the first calls may take at the full rate
)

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

// isFor reports whether a member should still search for a device. After a restore, a member that has come up since may take it.
func (f *failure) isFor(member table.MemberID, rec *table.Record) bool {
	all := f.successors.Load()
	if all == nil {
		return true
	}
	to, _ := all.of(rec, rec.V4.IsValid(), rec.V6.IsValid())
	return to == member
}

// inherit takes this member's share of the devices of the previous epoch. It does so again whenever the successors change.
func (c *Failover) inherit(ctx context.Context, state *fsm.State) {
	began, all := state.Cluster.Epoch.Began(), successorsOf(state)
	if began == 0 || c.w.Now-began > reportFor || !c.incarnations[c.w.Member].up {
		return
	}
	if c.restore == nil {
		c.restore = &failure{via: c.via, report: FailoverReport{At: began}}
		c.restore.isLogged.Store(true)
		c.setFailures(append(slices.Clone(c.failures), c.restore))
	}
	before := c.restore.successors.Swap(&all)
	if before != nil && slices.Equal(*before, all) {
		return
	}

	end, most := state.RestoredSeconds(), inheritRow*cmp.Or(failoverLimit(state), pace.Failover.Highest())
	c.w.queueLost(state, recentlySeen(ctx, state, end, most, func(rec *table.Record) (lost, bool) {
		o := lostFrom(rec, c.restore)
		if _, isAttached := placement.AttachedAnywhere(state, rec); isAttached || rec.LastSeen > end {
			return o, false
		}
		to, isListed := all.of(rec, o.families[0], o.families[1])
		if !isListed {
			o.plan = recovery.WithOldPlanet
		}
		if before != nil {
			if was, _ := before.of(rec, o.families[0], o.families[1]); was == to {
				return o, false // it has been queued
			}
		}
		return o, to == c.w.Member
	}))
}

// lostFrom returns a device with all the families of its record.
func lostFrom(rec *table.Record, of *failure) lost {
	return lost{device: rec.Address, of: of, seen: rec.LastSeen, families: [2]bool{rec.V4.IsValid(), rec.V6.IsValid()}}
}

// recentlySeen returns those of some devices that are probably still at their endpoints: they were active within two keep-alives of the
// most recent one. most is a rough limit for their number, and end the time of the latest record.
func recentlySeen(ctx context.Context, state *fsm.State, end uint32, most int, pick func(*table.Record) (lost, bool)) (found []lost) {
	minuteOf := func(seen uint32) int { return int(end-min(end, seen)) / 60 }
	var byMinute [inheritAge]int // before end
	placement.ScanPeers(ctx, state, func(rec *table.Record) {
		if _, ok := pick(rec); ok && minuteOf(rec.LastSeen) < inheritAge {
			byMinute[minuteOf(rec.LastSeen)]++
		}
	})
	minute, devices := slices.IndexFunc(byMinute[:], func(n int) bool { return n > 0 }), 0
	if minute < 0 {
		return nil
	}
	for until := min(minute+int(2*state.Settings.KeepAlive/time.Minute), inheritAge); minute < until && devices < most; minute++ {
		devices += byMinute[minute]
	}

	found = make([]lost, 0, devices)
	placement.ScanPeers(ctx, state, func(rec *table.Record) {
		if o, ok := pick(rec); ok && minuteOf(o.seen) < minute {
			found = append(found, o)
		}
	})
	return found
}
