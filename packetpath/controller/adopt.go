package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var _ admin.Adopter = (*Controller)(nil)

// AdoptNetworks implements [admin.Adopter]. Networks keep their names, even if others have them.
func (c *Controller) AdoptNetworks(ctx context.Context, q *admin.NetworksAdoption) (existing []vl2.NetworkID, err error) {
	_, err = c.decide(ctx, "adopt networks", func(state *fsm.State) (commands []fsm.Command, err error) {
		existing = []vl2.NetworkID{}
		for i := range q.Networks {
			n := &q.Networks[i]
			if _, ok := state.Networks.Network(n.ID); ok {
				existing = append(existing, n.ID)
				continue
			}
			if !q.DryRun && !c.controls(n.ID.Controller()) {
				return nil, foreignID(n.ID)
			}
			more, err := c.adoption(n)
			if err != nil {
				return nil, fmt.Errorf("network %s: %w", n.ID, err)
			}
			commands = append(commands, more...)
		}
		if q.DryRun {
			return nil, tryAdoption(state, commands, q.Networks)
		}
		admin.Expect(ctx, existing)
		return commands, nil
	}, func(r fsm.Response) bool {
		return errors.Is(r.Err, network.ErrExists) && createdMeanwhile(r, q, len(existing))
	})
	return existing, err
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
func (c *Controller) adoption(n *admin.Adopted) ([]fsm.Command, error) {
	create, err := c.creation(&n.Change, n.ID)
	if err != nil {
		return nil, err
	}
	changes, waiting, err := logDevices(n.ID, n.Devices)
	if err != nil {
		return nil, err
	}
	return append([]fsm.Command{create}, deviceCommands(changes, waiting)...), nil
}

// tryAdoption returns why the commands would be refused, or why [admin.Introduce] would fail after them.
func tryAdoption(state *fsm.State, commands []fsm.Command, all []admin.Adopted) error {
	if len(commands) > 0 {
		if err := state.CheckCommand(new(fsm.Network)); err != nil {
			return err
		}
		if _, err := state.Try(&fsm.Batch{Commands: commands}, time.Now()); err != nil {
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
		return fmt.Errorf("%d peers more than the setting max_peers allows (rootctl config set max_peers)", excess)
	}
	return nil
}
