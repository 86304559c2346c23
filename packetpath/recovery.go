package packetpath

import (
	"context"
	"net/netip"
	"time"

	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/repair"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// This file is the public side of package repair, which brings devices back after a failure.

// Failover brings the peers of failed members to this one. One goroutine calls Run; any goroutine may call Reports.
type Failover struct {
	failover *repair.Failover
}

// NewFailover returns the failover of this member. via returns the endpoints of other roots of the planet that answer, the best first. It
// is called often.
func (r *Root) NewFailover(via func() []netip.AddrPort) *Failover {
	return &Failover{failover: repair.NewFailover(r.newWorker(0).repairs, via)}
}

// Run finds the peers of failed members until ctx ends.
func (c *Failover) Run(ctx context.Context) { c.failover.Run(ctx) }

// Reports returns the failovers of the last hour, the latest first.
func (c *Failover) Reports() []FailoverReport { return c.failover.Reports() }

// TakesOver reports whether this member resets clients when another root fails.
func (r *Root) TakesOver() bool { return r.shared.TakesOver() }

// StepsBack reports whether this member makes its clients prefer any other member or root, because it cannot relay to all devices.
func (r *Root) StepsBack() bool { return r.shared.Published.Load().IsWithdrawn }

// NoteUnblocked has a device reset that is back in a network. It was left out of the resets for the devices of that network.
func (r *Root) NoteUnblocked(device vl1.Address) { r.repairs.Report(recovery.Unblocked, device) }

// Resets returns the last resets of a device by this member, the latest first. They lack the name of the member.
func (r *Root) Resets(device vl1.Address) (all []admin.Reset) {
	const most = 8
	for _, e := range r.repairs.History().Last(device, most) {
		rule := e.Reason.Rule()
		all = append(all, admin.Reset{At: r.date(e.Ms).Truncate(time.Millisecond), Reason: rule.Name, Detail: rule.Sign, Sent: e.WasSent})
	}
	return all
}

// ResetReasons returns how many resets this member has sent for each reason.
func (r *Root) ResetReasons() map[string]uint64 { return r.repairs.History().Counts() }

// OverdueRepairs returns how many devices have waited for a reset or a failover for longer than they should, and the longest such wait.
func (r *Root) OverdueRepairs() (devices int, longest time.Duration) {
	devices, ms := r.repairs.Overdue()
	return devices, time.Duration(ms) * time.Millisecond
}
