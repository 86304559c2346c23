package core

import (
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Surroundings is what this member hears of other members and other roots. It is newer than the log, and needs no quorum. The maintenance
// loop publishes it, and it never changes afterwards.
type Surroundings struct {
	Via         session.Origin   // where another root relays; invalid: nowhere
	ViaRoot     vl1.Address      // that root
	Silent      []table.MemberID // up in the log, but not heard or not reached
	Lost        []table.MemberID // those that have been silent for long
	IsWithdrawn bool             // clients should prefer any other way, see latency.go of package packetpath
	WithdrawnMs int64            // when that last began
	Rescues     bool             // this cluster can move the clients of a dead member, so other roots need not
}

// Hears reports whether a member is not among the silent ones.
func (a *Surroundings) Hears(m table.MemberID) bool { return !slices.Contains(a.Silent, m) }

// HasOtherRoot reports whether another root relays.
func (a *Surroundings) HasOtherRoot() bool { return a.Via.Addr.IsValid() }

// Equal reports whether b has no news. It ignores ViaRoot and WithdrawnMs, which change only with other fields.
func (a *Surroundings) Equal(b *Surroundings) bool {
	sameMembers := slices.Equal(a.Silent, b.Silent) && slices.Equal(a.Lost, b.Lost)
	return sameMembers && a.Via == b.Via && a.IsWithdrawn == b.IsWithdrawn && a.Rescues == b.Rescues
}
