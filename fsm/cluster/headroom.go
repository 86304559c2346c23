package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/problem"
)

// headroomLackingFor is how long the headroom must lack before that is a problem. A start, an import or a failover is over sooner.
const headroomLackingFor = 5 * time.Minute

// memberLoad is the work of a member and its limit, in processors.
type memberLoad struct {
	id         table.MemberID
	used, full float64
}

// headroom compares the load of the busiest member with what the others have to spare, in processors.
type headroom struct {
	busiest       table.MemberID
	needed, spare float64
	lackingSince  time.Time
}

func (h *headroom) isLacking() bool { return h.needed > h.spare }

// headroomOf returns the headroom of some members. One member alone lacks none: nobody expects it to fail over.
func headroomOf(members []memberLoad) (h headroom) {
	if len(members) < 2 {
		return h
	}
	busiest := slices.MaxFunc(members, func(a, b memberLoad) int { return cmp.Compare(a.used, b.used) })
	h.busiest, h.needed = busiest.id, busiest.used
	for _, m := range members {
		if m.id != busiest.id {
			h.spare += max(0, m.full-m.used)
		}
	}
	return h
}

// checkHeadroom updates the headroom. A member that has not told its processors counts as having as many as this one.
func (c *Capacity) checkHeadroom(state *fsm.State, sizes map[table.MemberID]memberSize) {
	var members []memberLoad
	for i := range state.Members {
		if m := &state.Members[i]; m.Status == fsm.StatusUp && m.Health != nil && !m.Draining() {
			cores := float64(cmp.Or(sizes[m.ID].cores, c.cores))
			members = append(members, memberLoad{
				id: m.ID, used: cores * float64(m.Health.Load) / 1000, full: cores * float64(state.Settings.Steering.LoadFull) / 100,
			})
		}
	}
	h := headroomOf(members)
	if !h.isLacking() {
		c.lacking.Store(nil)
		return
	}
	h.lackingSince = time.Now()
	if before := c.lacking.Load(); before != nil {
		h.lackingSince = before.lackingSince
	}
	c.lacking.Store(&h)
}

func (c *Capacity) listHeadroomProblems(s *fsm.State) []problem.Problem {
	h := c.lacking.Load()
	if h == nil || time.Since(h.lackingSince) < headroomLackingFor {
		return nil
	}
	return []problem.Problem{problem.NoHeadroom.Newf("",
		"the other servers could not carry the devices of %s if it failed: it uses %.1f cores, and they have %.1f to spare: "+
			"add a server, or give them more cores", s.MemberName(h.busiest), h.needed, h.spare)}
}
