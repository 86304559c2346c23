package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// SweepForFailedRoot does what follows the verdict that the other root has failed.
func (r *Root) SweepForFailedRoot() { r.repairs.AddFailure(recovery.RootFailed, 0) }

// AssumeOtherRoot makes detours go to an endpoint, until the next round of the maintenance loop.
func (r *Root) AssumeOtherRoot(at netip.AddrPort) {
	r.shared.Published.Store(&core.Surroundings{Via: session.Origin{Addr: at}})
}
