package netadmin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var _ admin.Adopter = (*Service)(nil)

// AdoptNetworks implements [admin.Adopter]. A network whose name another one has gets the end of its ID appended.
func (svc *Service) AdoptNetworks(ctx context.Context, q *admin.NetworksAdoption) (existing []vl2.NetworkID, err error) {
	takeover, err := svc.takeover(ctx, q)
	if err != nil {
		return nil, err
	}
	request := &guard.Request{Way: guard.Adoption}
	ctx = guard.With(ctx, request)
	_, err = svc.decide(ctx, "adopt networks", func(state *fsm.State) (commands []fsm.Command, err error) {
		if existing = []vl2.NetworkID{}; takeover != nil {
			commands = append(commands, takeover)
		}
		for i := range q.Networks {
			n := &q.Networks[i]
			if _, ok := state.Networks.Network(n.ID); ok {
				existing = append(existing, n.ID)
				continue
			}
			takenOver := takeover != nil && takeover.Identity.Address == n.ID.Controller()
			if !q.DryRun && !takenOver && !svc.controls(n.ID.Controller()) {
				return nil, foreignID(n.ID)
			}
			more, err := svc.adoption(n)
			if err != nil {
				return nil, fmt.Errorf("network %s: %w", n.ID, err)
			}
			commands = append(commands, more...)
		}
		if q.DryRun {
			return nil, svc.tryAdoption(ctx, state, commands, q.Networks)
		}
		admin.Expect(ctx, existing)
		return commands, nil
	}, func(r fsm.Response) bool {
		return errors.Is(r.Err, network.ErrExists) && createdMeanwhile(r, q, len(existing))
	})
	if err != nil || q.DryRun {
		return existing, err
	}
	if warnings := admin.Warnings(request.Effects()); len(warnings) > 0 { // the answer is only a list of IDs
		svc.out.Warn("adopted networks may need attention", "reason", strings.Join(warnings, "; "))
	}
	return existing, nil
}

// takeover returns the command that makes the cluster the controller of the networks, or nil if none is needed.
func (svc *Service) takeover(ctx context.Context, q *admin.NetworksAdoption) (command *fsm.Controller, err error) {
	if q.Identity == "" {
		return nil, nil
	}
	if command, err = svc.hosting(q.Identity); err != nil {
		return nil, err
	}
	if a := command.Identity.Address; !q.DryRun && !svc.controls(a) {
		if runs := svc.stillRuns(ctx, a); runs != "" {
			return nil, admin.Refuse("take over controller", runs, stopHint)
		}
	}
	return command, nil
}

// createdMeanwhile reports whether more of the networks exist than a plan has skipped.
func createdMeanwhile(r fsm.Response, q *admin.NetworksAdoption, skipped int) bool {
	for i := 0; i < len(q.Networks) && r.After != nil; i++ {
		if _, ok := r.After.Networks.Network(q.Networks[i].ID); ok {
			skipped--
		}
	}
	return skipped < 0
}

// adoption returns the commands that create a network with its devices.
func (svc *Service) adoption(n *admin.Adopted) ([]fsm.Command, error) {
	create, err := svc.creation(&n.Change, n.ID)
	if err != nil {
		return nil, err
	}
	changes, waiting, err := logDevices(n.ID, n.Devices)
	if err != nil {
		return nil, err
	}
	return append([]fsm.Command{create}, deviceCommands(poolsLast(&create.To, changes), waiting)...), nil
}

// poolsLast orders the changes so that all devices have their old addresses before one gets a new address from a pool.
func poolsLast(n *network.Network, changes network.DeviceChanges) network.DeviceChanges {
	var first, last network.DeviceChanges
	for _, c := range changes {
		has := func(v4 bool) bool {
			return slices.ContainsFunc(c.To.Addresses, func(ip netip.Addr) bool { _, routed := n.Subnet(ip); return routed && ip.Is4() == v4 })
		}
		if lacksOne := n.AssignV4 && !has(true) || n.AssignV6 && !has(false); !lacksOne || !c.To.Authorized {
			first = append(first, c)
			continue
		}
		if last = append(last, c); len(c.To.Addresses) > 0 {
			first = append(first, network.DeviceChange{Set: c.Set & network.DeviceAddresses, To: c.To})
		}
	}
	return append(first, last...)
}

// tryAdoption returns why the commands would be refused, or why [admin.Introduce] would fail after them.
func (svc *Service) tryAdoption(ctx context.Context, state *fsm.State, commands []fsm.Command, all []admin.Adopted) error {
	for _, c := range commands {
		if n, ok := c.(*fsm.Network); ok {
			if err := state.CheckCommand(&fsm.Network{Change: state.Networks.Downgrade(&n.Change)}); err != nil {
				return fmt.Errorf("network %s: %w", n.To.ID, err)
			}
		}
	}
	if len(commands) > 0 {
		if _, err := svc.guard.Try(ctx, state, commands, svc.view.Clock().Now()); err != nil {
			return err
		}
	}
	unknown := map[vl1.Address]bool{}
	for i := range all {
		for j := range all[i].Devices {
			if d := &all[i].Devices[j]; d.Identity != "" && !state.PeerSteered(d.Address, new(table.Words)) {
				unknown[d.Address] = true
			}
		}
	}
	if excess := state.Peers + len(unknown) - state.Settings.MaxPeers; excess > 0 {
		return fmt.Errorf("%d devices more than the setting max_peers allows (rootctl config set max_peers)", excess)
	}
	return nil
}
