package netadmin

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

var _ admin.DeviceIndex = (*Service)(nil)

// DeviceNames implements [admin.DeviceIndex].
func (svc *Service) DeviceNames(_ context.Context, id vl2.NetworkID) ([]admin.DeviceName, error) {
	state := svc.view.State()
	n, ok := state.Networks.Network(id)
	if !ok {
		return nil, NotFound(id)
	}
	names := make([]admin.DeviceName, 0, n.Devices)
	for d := range state.Networks.Devices(id) {
		names = append(names, deviceName(state, d))
	}
	return names, nil
}

// DeviceNamesLike returns the devices that may have one of some ASCII texts as their name, and up to two whose address begins with it.
func (svc *Service) DeviceNamesLike(id vl2.NetworkID, texts []string) (names []admin.DeviceName) {
	state, found := svc.view.State(), map[vl1.Address]*network.Device{}
	for _, text := range texts {
		for d := range state.Networks.CalledLike(id, policy.Fold(text)) {
			found[d.Address] = d
		}
		first, last, err := vl1.ParseAddressRange(strings.TrimSpace(text))
		if err != nil {
			continue
		}
		count := 0
		for d := range state.Networks.DevicesFrom(id, first) {
			if d.Address > last || count == 2 {
				break
			}
			found[d.Address] = d
			count++
		}
	}
	for _, a := range slices.Sorted(maps.Keys(found)) {
		names = append(names, deviceName(state, found[a]))
	}
	return names
}

func deviceName(state *fsm.State, d *network.Device) admin.DeviceName {
	name := admin.DeviceName{Address: d.Address, Name: d.Name}
	if state.Feature() >= fsm.KindRequest.Level() {
		name.Revision = d.Revision
	}
	return name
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
