package cluster

import (
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

const (
	presenceTurnEvery = 10 * time.Second // between two reports of a calm member to one other, in turn
	// progressWitnesses is how many members learn at once that the log of a calm member has grown.
	progressWitnesses = 2
	// startExpectedFor is how long after its join a member is expected to start at any moment.
	startExpectedFor = 5 * time.Minute
)

// presenceRounds chooses the members that get the next report. It belongs to the goroutine that reports.
type presenceRounds struct {
	calm      bool     // the last answers were complete, and showed nothing unusual
	addresses []string // of this member, in the last report to all
	change    uint64   // [fsm.View.LastChange] at the last report to the witnesses
	turn      int
	turnAt    time.Time
}

// presenceSigns is what the choice depends on.
type presenceSigns struct {
	settled   bool // this run has a leader, and is past its start
	addresses []string
	change    uint64
	ring      []table.MemberID
	now       time.Time

	anyJoins, anyIsDown bool // of the other members
}

// absentOthers reports whether another member is about to start, and whether one is down. One that may never start counts as down.
func absentOthers(state *fsm.State, self table.MemberID, now time.Time) (anyJoins, anyIsDown bool) {
	for i := range state.Members {
		switch m := &state.Members[i]; {
		case m.ID == self: // only the others count
		case m.Status == fsm.StatusJoining && now.Sub(time.UnixMilli(m.Joined)) < startExpectedFor:
			anyJoins = true
		case m.Status == fsm.StatusJoining, m.Status == fsm.StatusDown:
			anyIsDown = true
		}
	}
	return anyJoins, anyIsDown
}

// next returns the members that get a report now, or all = true.
//
// A member that is not up may know this one only at an address that it cannot reach, such as a private one. Only a report tells it the
// other addresses.
func (r *presenceRounds) next(s presenceSigns) (some []table.MemberID, all bool) {
	grown := s.change != r.change
	r.change = s.change
	if !r.calm || !s.settled || s.anyJoins || !slices.Equal(s.addresses, r.addresses) {
		r.addresses = s.addresses
		return nil, true
	}
	if grown {
		some = slices.Clone(s.ring[:min(len(s.ring), progressWitnesses)])
	}
	if s.now.Before(r.turnAt) {
		return some, false
	}
	r.turn, r.turnAt = r.turn+1, s.now.Add(presenceTurnEvery-presenceEvery/2) // ticks are not exact
	if s.anyIsDown {
		return nil, true
	}
	if len(s.ring) > 0 {
		some = append(some, s.ring[r.turn%len(s.ring)])
	}
	return some, false
}

// isUsual reports whether a member has answered, has reached this one at one of its addresses, and knows of no copy of it. last is the
// end of this member's log.
func (o *other) isUsual(addresses []string, last uint64) bool {
	a := &o.answer
	return o.answered && (o.older || slices.Contains(addresses, a.Address) && a.Twin == "" && !a.Yield && a.Confirmed <= last)
}
