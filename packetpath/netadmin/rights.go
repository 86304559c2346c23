package netadmin

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// permitted returns a plan that fails unless the rights in the context allow its commands. Every change of networks and devices passes
// here, from the admin API, the console or a front end, and whether it came as a field, a form or a file.
func (svc *Service) permitted(ctx context.Context, unchecked plan) plan {
	rights := admin.RightsOf(ctx)
	return func(state *fsm.State) ([]fsm.Command, error) {
		commands, err := unchecked(state)
		if err == nil {
			err = svc.permitCommands(rights, state, commands)
		}
		return commands, err
	}
}

func (svc *Service) permitCommands(rights *admin.Rights, state *fsm.State, commands []fsm.Command) error {
	if rights.Includes(admin.ConsoleEverything) {
		return nil
	}
	for _, command := range commands {
		err := rights.PermitRole(admin.ConsoleNetworks, "a change of a network")
		switch command := command.(type) {
		case *fsm.Network:
			err = cmp.Or(err, rights.PermitNetwork(command.To.ID), svc.permitTargets(rights, state, &command.Change))
		case fsm.Devices:
			err = cmp.Or(err, rights.PermitNetwork(command.DeviceChanges[0].To.Network)) // a plan is for one network
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Holders connects networks with the people and the credentials that have rights in them.
type Holders interface {
	// IsOwnerShutOut reports whether the owner of a device is a person who is shut out.
	IsOwnerShutOut(*fsm.State, *network.Device) bool
	// EndRights returns the commands that end all rights for a network. They apply in one batch with its deletion.
	EndRights(*fsm.State, vl2.NetworkID) ([]fsm.Command, error)
	// GiveDevices returns the commands that change the owners of devices. For a name that it refuses, the error is an [OwnerError].
	GiveDevices(*fsm.State, *admin.Rights, vl2.NetworkID, NewOwners) ([]fsm.Command, error)
}

// SetHolders must be called before the admin API runs. Without it, the service knows no people and no credentials.
func (svc *Service) SetHolders(h Holders) { svc.holders = h }

// permitTargets applies [admin.Rights.PermitTargets]. It binds a change of targets to the revision of the network, so that it cannot bring
// back one that was removed meanwhile.
func (svc *Service) permitTargets(rights *admin.Rights, state *fsm.State, change *network.Change) error {
	if change.Set&(network.NetworkServices|network.NetworkResolvers|network.NetworkSuffixResolvers|network.NetworkSystemResolvers) == 0 {
		return nil
	}
	old := &network.Network{ID: change.To.ID}
	if n, exists := state.Networks.Network(change.To.ID); exists {
		old = n.Network
		if change.Set&network.NetworkRevision == 0 {
			change.Set, change.To.Revision = change.Set|network.NetworkRevision, old.Revision
		}
	}
	was, is := svc.DescribeNetwork(state, &network.Entry{Network: old}), svc.DescribeNetwork(state, &network.Entry{Network: old.With(change)})
	return rights.PermitTargets(&was.NetworkSettings, &is.NetworkSettings)
}

var networkInText = regexp.MustCompile(`network [0-9a-f]{16}`)

// withoutOtherNetworks removes from an error the networks to which the rights in the context do not extend. The log does not know the
// rights, and names the network that has a name.
func withoutOtherNetworks(ctx context.Context, err error) error {
	rights := admin.RightsOf(ctx)
	refused, ok := errors.AsType[*admin.Error](err)
	if !ok || !rights.Limited() {
		return err
	}
	hidden := *refused
	hidden.Why = networkInText.ReplaceAllStringFunc(refused.Why, func(text string) string {
		if id, _ := vl2.ParseNetworkID(strings.TrimPrefix(text, "network ")); rights.Covers(id) {
			return text
		}
		return "another network"
	})
	return &hidden
}
