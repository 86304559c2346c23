package restore

import (
	"context"
	"errors"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
)

// plan computes what a restore of some networks changes, by restoring them into a copy of the current state. It returns the
// networks as the guard lets them pass.
func (u *upload) plan(ctx context.Context, chosen *network.Set) (*network.Set, error) {
	const listed = 1000
	now, request := u.cluster.View().State(), &guard.Request{Way: guard.Restore, Readmit: u.readmit}
	judged, err := u.cluster.Guard().TryRestore(guard.With(ctx, request), now, chosen, u.forgotten)
	if err != nil {
		return nil, refusal(err)
	}
	u.readmissions = judged.Forgotten
	u.networks = &admin.NetworksRestoration{NetworksDiff: *snapshot.CompareNetworks(now.Networks, judged.After, listed)}
	u.networks.Openings = snapshot.NetworkOpenings(now.Networks, judged.After)
	for _, e := range request.Effects() {
		if e.Kind != "reach-lost" && !slices.Contains(u.networks.Openings, e.Text) {
			u.networks.Openings = append(u.networks.Openings, e.Text)
		}
	}
	for n := range chosen.Networks() {
		for was := range chosen.Devices(n.ID) {
			if is, known := judged.After.Device(n.ID, was.Address); was.Authorized && known && !is.Authorized {
				u.networks.StayOut++
			}
		}
	}
	return judged.Archived, nil
}

// readmitForgotten follows a restore that has left the forgotten devices without access.
func (u *upload) readmitForgotten(ctx context.Context) error {
	if len(u.readmissions) == 0 {
		return nil
	}
	const what = "authorize the forgotten devices"
	_, err := u.cluster.Change(guard.By(admin.WithStep(ctx, what), guard.Restore), what, &fsm.Batch{Commands: u.readmissions})
	if failed, ok := errors.AsType[*admin.Error](err); ok {
		failed.Outcome, failed.Hint = admin.OutcomeMade, "the backup is restored; run the command again for these devices"
	}
	return err
}
