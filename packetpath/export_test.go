package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// SweepForFailedRoot does what follows the verdict that the other root has failed.
func (r *Root) SweepForFailedRoot() { r.repairs.AddFailure(recovery.RootFailed, 0) }

// AssumeOtherRoot makes detours go to an endpoint, until the next round of the maintenance loop.
func (r *Root) AssumeOtherRoot(at netip.AddrPort) {
	r.shared.Published.Store(&core.Surroundings{Via: session.Origin{Addr: at}})
}

// PartnersAtStandby returns the partners that this member has of a peer of another one, the oldest first.
func (r *Root) PartnersAtStandby(peer vl1.Address) []vl1.Address {
	return slices.Collect(r.standbys.SessionOrParked(peer).EachPartner)
}

// LimitAdmissions makes the pacer admit at most so many devices a second, as it does on a member without spare CPU time.
func (r *Root) LimitAdmissions(rate int) { r.shared.Pacer.Limit(pace.Admissions, rate) }
