package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// A restore keeps a device out if the present state has blocked or forgotten it. The state of a deleted network is gone, so only the audit
// log knows of such devices.

// deletedNetwork is what the audit log knows of a network up to its last deletion.
type deletedNetwork struct {
	id        vl2.NetworkID
	name      string
	deletedAt time.Time
	// isOut has the devices whose state has changed, by their address: true if the last change has blocked or forgotten the device.
	isOut map[string]bool
}

// deletedNetworksOf reads the records since a time. They come with the latest first, and so do the networks.
func deletedNetworksOf(records []admin.ChangeRecord, since time.Time) (all []*deletedNetwork) {
	byID := map[vl2.NetworkID]*deletedNetwork{}
	for _, r := range records {
		if r.Details == nil || r.At.Before(since) {
			continue
		}
		deletes := map[vl2.NetworkID]bool{} // a deletion removes the devices, too
		for _, o := range r.Details.Objects {
			if o.Kind != admin.ObjectNetwork || o.Action != admin.RecordRemoved {
				continue
			}
			deletes[o.Network] = true
			if byID[o.Network] == nil {
				byID[o.Network] = &deletedNetwork{id: o.Network, name: o.Name, deletedAt: r.At, isOut: map[string]bool{}}
				all = append(all, byID[o.Network])
			}
		}
		for _, o := range r.Details.Objects {
			if n := byID[o.Network]; n != nil && o.Kind == admin.ObjectDevice && !deletes[o.Network] {
				n.noteEarlierChange(&o)
			}
		}
	}
	return all
}

func (n *deletedNetwork) noteEarlierChange(device *admin.ChangedObject) {
	i := slices.IndexFunc(device.Fields, func(f admin.FieldChange) bool { return f.Field == network.FieldState })
	if _, hasLaterChange := n.isOut[device.ID]; hasLaterChange || i < 0 {
		return
	}
	n.isOut[device.ID] = device.Action == admin.RecordRemoved || device.Fields[i].After == admin.DeviceBlocked
}

// readmittedBy returns the devices that were out when the network was deleted, and that a backup authorizes.
func (n *deletedNetwork) readmittedBy(archived *network.Set) (names []string) {
	for d := range archived.Devices(n.id) {
		if d.Authorized && n.isOut[d.Address.String()] {
			names = append(names, cmp.Or(d.Name, d.Address.String()))
		}
	}
	return names
}

// undoCommand restores the last state of the network.
func (n *deletedNetwork) undoCommand() string {
	return fmt.Sprintf("rootctl restore --network %s --at %s", n.id, backup.ExactTime(n.deletedAt.UnixMilli()-1))
}

// deletedNetworks returns the networks that were deleted since a time, and have not come back.
func (e *env) deletedNetworks(ctx context.Context, since time.Time) ([]*deletedNetwork, error) {
	records, err := e.rootd().FindChanges(ctx, &admin.ChangeQuery{Limit: math.MaxInt32})
	if err != nil {
		return nil, err
	}
	present, err := e.rootd().Networks(ctx)
	if err != nil {
		return nil, err
	}
	exists := map[vl2.NetworkID]bool{}
	for i := range present {
		exists[present[i].ID] = true
	}
	return slices.DeleteFunc(deletedNetworksOf(records, since), func(n *deletedNetwork) bool { return exists[n.id] }), nil
}

// refuseReadmission returns an error if a backup would bring back a deleted network with a device that was out. chosen has the IDs of
// the networks to restore, or is nil for all.
func (e *env) refuseReadmission(ctx context.Context, v *verified, chosen []string, readmit bool) error {
	if readmit {
		return nil
	}
	deleted, err := e.deletedNetworks(ctx, v.Meta.Time)
	if err != nil {
		return err
	}
	for _, n := range deleted {
		names := n.readmittedBy(v.state.Networks)
		if len(names) == 0 || chosen != nil && !slices.Contains(chosen, n.id.String()) {
			continue
		}
		return n.refusal(names)
	}
	return nil
}

// refusal is the error of a restore that would let the named devices in again.
func (n *deletedNetwork) refusal(names []string) error {
	const mostNames = 5
	devices, examples := plural(len(names), "device", "devices"), strings.Join(names[:min(len(names), mostNames)], ", ")
	why := fmt.Sprintf("would come back with %s that you blocked or forgot later, such as %s", devices, examples)
	return &userError{
		what: fmt.Sprintf("nothing was restored: the deleted network %s %s", cmp.Or(n.name, n.id.String()), why),
		hint: "first restore its last state, which keeps them out: " + n.undoCommand() + "; then repeat this command; or add --readmit",
	}
}

// missingMoment is the error of a restore that names neither a backup nor a moment. For a deleted network, it suggests the moment.
func (e *env) missingMoment(ctx context.Context, networks []string) error {
	refusal := &userError{what: "BACKUP or --at is missing", hint: "rootctl audit-log shows when a mistake was made", usage: true}
	if len(networks) != 1 {
		return refusal
	}
	deleted, _ := e.deletedNetworks(ctx, time.Time{}) // without them, the general hint stays
	i := slices.IndexFunc(deleted, func(n *deletedNetwork) bool { return n.name == networks[0] || n.id.String() == networks[0] })
	if i >= 0 {
		n := deleted[i]
		refusal.hint = fmt.Sprintf("%s was deleted at %s; to get it back: %s", networks[0], stamp(n.deletedAt), n.undoCommand())
	}
	return refusal
}
