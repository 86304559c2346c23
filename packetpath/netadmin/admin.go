package netadmin

import (
	"context"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var _ admin.Networks = (*Service)(nil)

func (svc *Service) Networks(context.Context) ([]admin.Network, error) {
	list, state := []admin.Network{}, svc.view.State()
	for n := range state.Networks.Networks() {
		list = append(list, svc.DescribeNetwork(state, n))
	}
	return list, nil
}

// NotFound returns the error for a network that does not exist.
func NotFound(id vl2.NetworkID) error {
	return &admin.Error{Status: 404, Why: fmt.Sprintf("there is no network %s", id), Hint: "rootctl network list shows them"}
}

func (svc *Service) ShowNetwork(_ context.Context, id vl2.NetworkID) (*admin.Network, error) {
	return svc.networkIn(svc.view.State(), id)
}

func (svc *Service) networkIn(state *fsm.State, id vl2.NetworkID) (*admin.Network, error) {
	n, ok := state.Networks.Network(id)
	if !ok {
		return nil, NotFound(id)
	}
	return new(svc.DescribeNetwork(state, n)), nil
}

func (svc *Service) Devices(ctx context.Context, id vl2.NetworkID, prefix string, yield func(*admin.Device) error) error {
	first, last, err := vl1.ParseAddressRange(prefix)
	if err != nil {
		return admin.Refuse("list devices", err.Error(), "")
	}
	nets := svc.view.State().Networks
	n, ok := nets.Network(id)
	if !ok {
		return NotFound(id)
	}
	seen := svc.seen(ctx, n, first, last)
	for d := range nets.DevicesFrom(id, first) {
		if d.Address > last || ctx.Err() != nil {
			break
		}
		a := svc.DescribeDevice(n, d, seen)
		if first == last {
			a.Grants = describeGrants(d)
		}
		if err := yield(&a); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// DescribeDevice converts a device for the admin API. seen may be nil.
func (svc *Service) DescribeDevice(n *network.Entry, d *network.Device, seen Observations) admin.Device {
	a := describeLoggedDevice(n, d)
	a.CloneSources, a.Upstream = svc.presence.CloneSources(d.Address), svc.presence.Foreign(d.Address)
	if svc.names != nil {
		a.DNSName = svc.names.Name(d.Network, d.Address)
	}
	if s, ok := seen[d.Address]; ok {
		a.Seen, a.Online, a.Member = time.UnixMilli(s.Asked).UTC(), s.IsOnline(svc.date()), s.Member
		if s.Version != 0 { // a device that has only answered a roll call may not have reported it
			a.Version = fmt.Sprintf("%d.%d.%d", s.Version>>32, s.Version>>16&0xffff, s.Version&0xffff)
		}
	}
	if svc.moves != nil && d.Authorized {
		a.Move = svc.moves(svc.view.State(), d.Network, d.Address, a.Seen)
	}
	return a
}

// describeLoggedDevice converts what the log has of a device. All members come to the same result.
func describeLoggedDevice(n *network.Entry, d *network.Device) admin.Device {
	a := admin.Device{
		Address: d.Address, Created: time.UnixMilli(d.Created).UTC(), Revision: d.Revision, Waiting: d.Pending(),
		NotKeptOut: n.Public && !d.Authorized, Prepared: d.Prepared(),
		Groups: d.Groups(), Lapsed: d.Lapsed, Ephemeral: d.Ephemeral, Owner: d.Owner,
		DeviceSettings: describeDeviceSettings(d),
	}
	if d.Authorized {
		a.IPs = n.Addresses(d)
	}
	if d.HasKey {
		a.Identity = (&vl1.Identity{Address: d.Address, Key: d.Key}).String()
	}
	if d.Until != 0 {
		a.Until = time.UnixMilli(d.Until).UTC()
	}
	if d.AuthorizedAt != 0 {
		a.AuthorizedAt = time.UnixMilli(d.AuthorizedAt).UTC()
	}
	return a
}

func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// DescribeNetwork converts a network for the admin API.
func (svc *Service) DescribeNetwork(state *fsm.State, n *network.Entry) admin.Network {
	a := admin.Network{
		ID: n.ID, Created: time.UnixMilli(n.Created).UTC(), Revision: n.Revision, Devices: n.Devices, Authorized: n.Authorized, Waiting: n.Pending,
		NetworkSettings: describeSettings(n.Network),
	}
	describePolicy(n.Network, &a)
	a.Services = svc.describeServices(state, n.Network)
	a.GatewayRoutes, a.Gateways = namedGatewayRoutes(state.Networks, n.Network), svc.describeGateways(state, n.Network)
	return a
}
