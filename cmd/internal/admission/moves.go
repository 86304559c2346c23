package admission

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

const (
	defaultMoveTTL = 30 * 24 * time.Hour // such an invitation lets no device in, and some devices are off for weeks

	// A device asks for the new network also during a move that fails. The line has ended after moveTakes, so a later request counts.
	moveTakes     = 3 * time.Minute
	reportEvery   = 10 * time.Second // a repeated report is not written sooner
	arrivalsEvery = time.Minute      // members remember a request for ten minutes
)

var errNotListed = &Rejection{
	http.StatusForbidden, "This command moves only devices that are authorized in the new network, and this one is not. Ask an operator.",
}

func checkMove(s *fsm.State, q *admin.InvitationRequest) error {
	t := &q.InvitationTerms
	hasTerms := t.Name+t.Owner != "" || len(t.Tags)+len(t.Capabilities)+len(t.GatewayTo) > 0 || t.ForSeconds != 0 || t.Ephemeral || t.Bridge
	_, isOurs := s.Networks.Network(t.MovesFrom)
	switch {
	case !isFinalized(s): // an older member would take it for an invitation that lets a device in
		return needsFinalize("a move")
	case hasTerms || q.Uses > 1:
		return admin.Refuse("", "a move lets no device in, so it takes no terms and no number of uses", "")
	case isOurs:
		return admin.Refuse("", fmt.Sprintf("network %s is in this cluster", t.MovesFrom), "name the network at the other controller")
	}
	return nil
}

// mayMove returns [ErrIsIn] for a device that may move, or why it may not.
func mayMove(s *fsm.State, v *records.Invitation, address vl1.Address, now time.Time) error {
	d, err := admissible(s, v.Network, address, now)
	if errors.Is(err, errBarred) { // the link goes to everybody, so it must not show who is shut out
		return errNotListed
	}
	if err != nil {
		return err
	}
	if n, ok := s.Networks.Network(v.Network); ok && n.Public || d.HasAccess(now.UnixMilli()) {
		return ErrIsIn
	}
	return errNotListed
}

// listUnmoved notes the devices that have to move. A later line adds only those that an operator has authorized since the one before.
func listUnmoved(tx *records.Tx, id vl2.NetworkID) {
	move := records.Moves.Get(tx, id.String())
	if move == nil {
		move = &records.Move{Row: records.RowOf(id)}
	}
	since := move.Listed
	cameByItself := func(g network.Grant) bool { return g.Kind == network.FromInvitation || g.Kind == network.FromSignIn }
	for d := range tx.State.Networks.Devices(id) {
		if !d.Authorized || !d.Edited || d.AuthorizedAt <= since || slices.ContainsFunc(d.Grants, cameByItself) {
			continue
		}
		records.UnmovedDevices.Put(tx, &records.UnmovedDevice{Row: records.RowOfDevice(id, d.Address), State: admin.MoveWaits})
		move.Listed = max(move.Listed, d.AuthorizedAt)
	}
	records.Moves.Put(tx, move)
}

// MoveOf returns the value of [admin.Device.Move]. A device that was moved by hand, such as a phone, has arrived with its first request.
func MoveOf(s *fsm.State, id vl2.NetworkID, a vl1.Address, seen time.Time) string {
	if s.Records.Count(records.UnmovedDevices.Name, id) == 0 {
		return ""
	}
	unmoved := records.UnmovedDevices.Get(records.In(s), records.RowOfDevice(id, a).Key)
	if unmoved == nil || seen.After(unmoved.At.Add(moveTakes)) {
		return ""
	}
	return unmoved.State
}

// ReportMove notes what the line of a move reports: [admin.MoveRuns], [admin.MoveFailed], or "" for a device that has arrived.
func (a *Service) ReportMove(ctx context.Context, code string, address vl1.Address, state string) error {
	v, err := a.Check(code, address)
	switch {
	case v != nil && v.MovesFrom == 0:
		return &Rejection{http.StatusConflict, "This invitation does not move devices."}
	case !errors.Is(err, ErrIsIn):
		return err
	}
	if state == "" {
		err = a.awaitAsking(ctx, v.Network, Applicant{Address: address, Patience: reportEvery})
	} else {
		err = a.o.Log.Confirm(ctx, "note a move")
	}
	if err != nil {
		return err
	}
	return a.records.Edit(ctx, "note a move", func(tx *records.Tx) error {
		row, now := records.RowOfDevice(v.Network, address), a.now()
		_, known := tx.State.Networks.Device(v.Network, address)
		switch before := records.UnmovedDevices.Get(tx, row.Key); {
		case state == "" || !known:
			records.UnmovedDevices.Delete(tx, row.Key)
		case before == nil || before.State != state || now.Sub(before.At) > reportEvery:
			records.UnmovedDevices.Put(tx, &records.UnmovedDevice{Row: row, State: state, At: now.Truncate(time.Second)})
		}
		return nil
	})
}

// DeviceLister is [admin.Networks.Devices].
type DeviceLister func(ctx context.Context, id vl2.NetworkID, prefix string, yield func(*admin.Device) error) error

// WatchMoves notes the devices that have arrived without the line, while this member leads, until ctx ends.
func (a *Service) WatchMoves(ctx context.Context, isLeader func() bool, devices DeviceLister) {
	for wait.Tick(ctx, arrivalsEvery) {
		if !isLeader() {
			continue
		}
		for move := range records.Moves.All(a.records.Now()) {
			if err := a.noteArrivals(ctx, move.Network, devices); err != nil && ctx.Err() == nil {
				a.o.Logger.Warn("devices that have moved are not in the log; retrying", "error", err)
			}
		}
	}
}

// noteArrivals removes the records of the devices that have arrived, or are no longer authorized.
func (a *Service) noteArrivals(ctx context.Context, id vl2.NetworkID, devices DeviceLister) error {
	settled := map[string]*records.UnmovedDevice{}
	for unmoved := range records.UnmovedDevices.InNetwork(a.state(), id) {
		settled[unmoved.Key] = unmoved
	}
	if len(settled) == 0 {
		return nil
	}
	err := devices(ctx, id, "", func(d *admin.Device) error {
		if d.Move != "" {
			delete(settled, records.RowOfDevice(id, d.Address).Key)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return a.records.EditIfNeeded(ctx, "note devices that have moved", func(tx *records.Tx) error {
		for key, seen := range settled {
			if present := records.UnmovedDevices.Get(tx, key); present != nil && present.At.Equal(seen.At) { // or its line has reported
				records.UnmovedDevices.Delete(tx, key)
			}
		}
		return nil
	})
}
