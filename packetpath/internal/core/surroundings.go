package core

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Surroundings is what this member hears of other members and other roots. It is newer than the log, and needs no quorum. The maintenance
// loop publishes it, and it never changes afterwards.
type Surroundings struct {
	Via          session.Origin   // where another root relays; invalid: nowhere
	ViaRoot      vl1.Address      // that root
	ViaKeepsOpen bool             // that root is a rootd, which keeps the NATs of its clients open
	Silent       []table.MemberID // up in the log, but not heard or not reached
	Lost         []table.MemberID // those that have been silent for long
	IsWithdrawn  bool             // clients should prefer any other way, see takeover.go
	WithdrawnMs  int64            // when that last began
	Rescues      bool             // this cluster can move the clients of a dead member, so other roots need not
}

func (a *Surroundings) Hears(m table.MemberID) bool { return !slices.Contains(a.Silent, m) }

func (a *Surroundings) HasOtherRoot() bool { return a.Via.Addr.IsValid() }

// HasFailedMember reports whether a member other than self is lost or down, or has an endpoint of a family that counts as closed.
func (a *Surroundings) HasFailedMember(state *fsm.State, self table.MemberID, v6 bool) bool {
	for i := range state.Members {
		m := &state.Members[i]
		isClosed := func(ep netip.AddrPort) bool { return ep.Addr().Is4() != v6 && !placement.Answers(state, m, ep) }
		if m.ID != self && (m.Status == fsm.StatusDown || slices.ContainsFunc(m.Endpoints, isClosed)) {
			return true
		}
	}
	return len(a.Lost) > 0
}

func (a *Surroundings) Equal(b *Surroundings) bool {
	sameMembers := slices.Equal(a.Silent, b.Silent) && slices.Equal(a.Lost, b.Lost)
	sameRoots := a.Via == b.Via && a.ViaKeepsOpen == b.ViaKeepsOpen
	return sameMembers && sameRoots && a.IsWithdrawn == b.IsWithdrawn && a.Rescues == b.Rescues
}
