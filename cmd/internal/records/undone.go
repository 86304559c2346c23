package records

import (
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/snapshot/restore"
)

// UndoneChanges says which changes restores have undone. The audit log keeps their records, so without this list the plan of a later
// restore would take them for changes that the state has.
var UndoneChanges = declareSingle(Bookkeeping, Collection[Undone]{Name: "restore.undone", Noun: "list of undone changes", Level: 6})

// Undone has a period for each restore, the oldest first.
type Undone struct {
	Periods []restore.Period `json:"periods"`
}

const maxUndone = 100

// noteUndone adds a restore of the state then to the records that follow it.
func noteUndone(next *record.Set, now, then *fsm.State, scope restore.Scope) *record.Set {
	period, found := restore.UndoneBy(then, now)
	if !found || now.Feature() < UndoneChanges.Level {
		return next
	}
	base := now
	if scope.Cluster {
		base = then // restores after that moment are undone, too
	}
	periods := append(UndoneChanges.Read(In(base)).Periods, period)
	if len(periods) > maxUndone { // a period that is too long only makes a plan list more changes as lost
		a, b := periods[0], periods[1]
		merged := restore.Period{First: a.First, Last: b.Last}
		if b.First.Before(a.First) {
			merged.First = b.First
		}
		periods = slices.Replace(periods, 0, 2, merged)
	}
	return next.With(UndoneChanges.encode(&Undone{Periods: periods}, nil))
}
