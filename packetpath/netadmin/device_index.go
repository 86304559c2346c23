package netadmin

import (
	"context"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var _ admin.DeviceIndex = (*Service)(nil)

// DeviceNames implements [admin.DeviceIndex].
func (svc *Service) DeviceNames(_ context.Context, id vl2.NetworkID) ([]admin.DeviceName, error) {
	state := svc.view.State()
	n, ok := state.Networks.Network(id)
	if !ok {
		return nil, NotFound(id)
	}
	checksRevisions := state.Feature() >= fsm.KindRequest.Level()
	names := make([]admin.DeviceName, 0, n.Devices)
	for d := range state.Networks.Devices(id) {
		name := admin.DeviceName{Address: d.Address, Name: d.Name}
		if checksRevisions {
			name.Revision = d.Revision
		}
		names = append(names, name)
	}
	return names, nil
}

// DevicesLater implements [admin.DeviceIndex].
func (svc *Service) DevicesLater(ctx context.Context, q *admin.DeviceChanges) func() []admin.Device {
	state := svc.view.State()
	n, _ := state.Networks.Network(q.Network)
	devices := make([]admin.Device, len(q.Devices))
	var toAsk []vl1.Address
	for i := range devices {
		a := q.Devices[i].Address
		devices[i].Address = a
		if d, ok := state.Networks.Device(q.Network, a); ok {
			devices[i] = svc.DescribeDevice(n, d, nil)
			devices[i].Grants = describeGrants(d)
		}
		if !q.Brief {
			toAsk = append(toAsk, a)
		}
	}
	answers := svc.seenLater(ctx, state.Networks, q.Network, toAsk)
	return func() []admin.Device {
		seen := answers()
		for i := range devices {
			if d, ok := state.Networks.Device(q.Network, devices[i].Address); ok {
				svc.describePresence(&devices[i], state, n, d, seen[d.Address])
			}
		}
		return devices
	}
}
