package netadmin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// setOwner is the name of the owner in the Set of a change. A new owner ends the sign-in of the former one, so [Holders] makes that change.
const setOwner = "owner"

// NewOwners maps devices of one network to the people who get them, as an operator has typed their names. "" stands for nobody.
type NewOwners map[vl1.Address]string

// OwnerError is returned for a name that cannot own a device.
type OwnerError struct {
	Device vl1.Address
	Err    error
}

func (e *OwnerError) Error() string { return e.Err.Error() }
func (e *OwnerError) Unwrap() error { return e.Err }

// splitOwners returns changes without their owners, and the owners.
func splitOwners(all []admin.DeviceChange) (rest []admin.DeviceChange, owners NewOwners) {
	rest = all
	for i := range all {
		if !slices.Contains(all[i].Set, setOwner) {
			continue
		}
		if owners == nil {
			rest, owners = slices.Clone(all), NewOwners{}
		}
		rest[i].Set = slices.DeleteFunc(slices.Clone(all[i].Set), func(name string) bool { return name == setOwner })
		if !all[i].Forget && !all[i].Waiting {
			owners[all[i].Address] = all[i].Owner
		}
	}
	return rest, owners
}

// withOwners appends the commands that change the owners of devices after the given commands. They apply only if the devices are then as
// they would be now, so the caller must plan again if [isOvertaken] is true.
func (svc *Service) withOwners(
	ctx context.Context, state *fsm.State, commands []fsm.Command, id vl2.NetworkID, owners NewOwners,
) (_ []fsm.Command, err error) {
	if len(owners) == 0 {
		return commands, nil
	}
	if svc.holders == nil {
		return nil, errors.New("this member cannot change the owners of devices")
	}
	if len(commands) > 0 {
		if state, err = state.TryAs(admin.AuthorOf(ctx), &fsm.Batch{Commands: commands}, time.Now()); err != nil {
			return nil, err
		}
	}
	further, err := svc.holders.GiveDevices(state, admin.RightsOf(ctx), id, owners)
	return append(commands, further...), err
}

// isOvertaken reports whether the log has refused commands because of a change that came after the state for which they were planned.
func isOvertaken(r fsm.Response, planned *fsm.State) bool {
	devicesChanged := r.After != nil && r.After.Networks.Changed() != planned.Networks.Changed()
	return errors.Is(r.Err, record.ErrChanged) || errors.Is(r.Err, network.ErrChanged) && devicesChanged
}
