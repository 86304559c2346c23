package cluster

import (
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
)

// MemberRepair is the last repair of a member.
type MemberRepair struct {
	Member string // its name
	datadir.Repair
}

// Repairs returns the members that repair themselves, or have done so and still have the old files.
func (c *Cluster) Repairs() (all []MemberRepair) {
	state := c.self.view.State()
	if own := c.repair.Load(); own != nil {
		all = append(all, MemberRepair{c.self.name, *own})
	}
	for i := range state.Members {
		m := &state.Members[i]
		repair := c.Readmission.lost.repairOf(m.ID, state)
		if repair == nil {
			repair = c.Consistency.repairOf(m.ID)
		}
		if repair != nil && m.ID != c.self.id {
			all = append(all, MemberRepair{m.Name, *repair})
		}
	}
	return all
}

// Notice returns what happened to the member, and what the operator should do.
func (r *MemberRepair) Notice() string {
	var fault, advice string
	switch r.Cause {
	case datadir.StateDiffers:
		fault, advice = "had another state than the majority", "report this as a bug"
	case datadir.FileDamaged:
		fault, advice = "had a damaged file", "check its disk"
	default:
		fault, advice = "had a damaged log", "check its disk"
	}
	what := fmt.Sprintf("server %s %s at %s (%s)", r.Member, fault, r.Began.Format(time.DateTime+"Z"), r.Why)
	switch r.Step {
	case datadir.RepairWaiting:
		return what + ": it answers no device, and copies the state of the others as soon as they have a leader"
	case datadir.RepairCopying:
		return what + ": it is taking the state of the others"
	}
	return fmt.Sprintf("%s, and is repaired: %s, then remove %s from its data directory", what, advice, r.Kept)
}
