package restore

import (
	"slices"

	"github.com/rootd/rootd/fsm/cluster"
)

// SamePlan reports whether an operator who has agreed to one plan has also agreed to another, which was made later. That is so unless a
// person has changed something, or other members answer. The reports of members and devices do not count, because they never pause.
func SamePlan(a, b *Plan, othersA, othersB []Other) bool {
	sameHistory := func(x, y Reach) bool { return x.History == y.History && x.Epoch == y.Epoch }
	sameChange := func(x, y Change) bool { return x.At.Equal(y.At) && x.By == y.By && x.What == y.What }
	sameMember := func(x, y Other) bool { return x.Address == y.Address && x.Alive == y.Alive && x.Epoch == y.Epoch }
	sameState := sameHistory(a.Takes, b.Takes) && cluster.LastChange(a.Taken.State).Equal(cluster.LastChange(b.Taken.State))
	sameLoss := a.LostCount == b.LostCount && slices.EqualFunc(a.Lost, b.Lost, sameChange) && len(a.Unknown) == len(b.Unknown)
	sameAccess := slices.Equal(a.StaysEnded, b.StaysEnded) && slices.Equal(a.ComesBack, b.ComesBack)
	return sameState && sameLoss && sameAccess && slices.EqualFunc(othersA, othersB, sameMember)
}
