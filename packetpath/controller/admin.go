package controller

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

var _ admin.Networks = (*Controller)(nil)

func (c *Controller) Networks(context.Context) ([]admin.Network, error) {
	list, state := []admin.Network{}, c.view.State()
	for n := range state.Networks.Networks() {
		list = append(list, c.describe(state, n))
	}
	return list, nil
}

func notFound(id vl2.NetworkID) error {
	return &admin.Error{Status: 404, Why: fmt.Sprintf("there is no network %s", id), Hint: "rootctl network list shows them"}
}

func (c *Controller) ShowNetwork(_ context.Context, id vl2.NetworkID) (*admin.Network, error) {
	return c.networkIn(c.view.State(), id)
}

func (c *Controller) networkIn(state *fsm.State, id vl2.NetworkID) (*admin.Network, error) {
	n, ok := state.Networks.Network(id)
	if !ok {
		return nil, notFound(id)
	}
	return new(c.describe(state, n)), nil
}

func (c *Controller) Devices(ctx context.Context, id vl2.NetworkID, prefix string, yield func(*admin.Device) error) error {
	first, last, err := vl1.ParseAddressRange(prefix)
	if err != nil {
		return admin.Refuse("list devices", err.Error(), "")
	}
	nets := c.view.State().Networks
	n, ok := nets.Network(id)
	if !ok {
		return notFound(id)
	}
	seen := c.seen(ctx, n, first, last)
	for d := range nets.DevicesFrom(id, first) {
		if d.Address > last || ctx.Err() != nil {
			break
		}
		a := c.describeDevice(n, d, seen)
		if first == last {
			a.Grants = describeGrants(d)
		}
		if err := yield(&a); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// describeDevice converts a device for the admin API.
func (c *Controller) describeDevice(n *network.Entry, d *network.Device, seen map[vl1.Address]observation) admin.Device {
	a := admin.Device{
		Address: d.Address, Created: time.UnixMilli(d.Created).UTC(), Revision: d.Revision, Waiting: d.Pending(),
		NotKeptOut: n.Public && !d.Authorized, Prepared: d.Prepared(),
		DeviceSettings: admin.DeviceSettings{
			Name: d.Name, Authorized: d.Authorized, Bridge: d.Bridge, NoAutoAssign: d.NoAutoAssign,
			Addresses: orEmpty(d.Addresses), Capabilities: orEmpty(d.Capabilities), Tags: []admin.DeviceTag{}, Extra: d.Extra,
		},
	}
	if d.Authorized {
		a.IPs = n.Addresses(d)
	}
	a.Groups, a.CloneSources = d.Groups(), c.CloneSources(d.Address)
	if c.upstream != nil {
		a.Upstream = c.upstream(d.Address)
	}
	if c.names != nil {
		a.DNSName = c.names.Name(d.Network, d.Address)
	}
	for _, t := range d.Tags {
		a.Tags = append(a.Tags, admin.DeviceTag(t))
	}
	if d.HasKey {
		a.Identity = (&vl1.Identity{Address: d.Address, Key: d.Key}).String()
	}
	if a.Lapsed, a.Ephemeral, a.Owner = d.Lapsed, d.Ephemeral, d.Owner; d.Until != 0 {
		a.Until = time.UnixMilli(d.Until).UTC()
	}
	if d.AuthorizedAt != 0 {
		a.AuthorizedAt = time.UnixMilli(d.AuthorizedAt).UTC()
	}
	if s, ok := seen[d.Address]; ok {
		a.Seen, a.Online, a.Member = time.UnixMilli(s.asked).UTC(), c.isOnline(s), s.member
		if s.version != 0 { // a device that has only answered a roll call may not have told it
			a.Version = fmt.Sprintf("%d.%d.%d", s.version>>32, s.version>>16&0xffff, s.version&0xffff)
		}
	}
	if c.moves != nil && d.Authorized {
		a.Move = c.moves(c.view.State(), d.Network, d.Address, a.Seen)
	}
	return a
}

// onlineFor is how long, in ms, a device counts as online after a request. Devices ask once a minute.
const onlineFor = 130_000

func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// describe converts a network for the admin API.
func (c *Controller) describe(state *fsm.State, n *network.Entry) admin.Network {
	a := admin.Network{
		ID: n.ID, Created: time.UnixMilli(n.Created).UTC(), Revision: n.Revision, Devices: n.Devices, Authorized: n.Authorized, Waiting: n.Pending,
		NetworkSettings: describeSettings(n.Network),
	}
	a.Services = c.describeServices(state, n.Network)
	a.GatewayRoutes, a.Gateways = namedGatewayRoutes(state.Networks, n.Network), c.describeGateways(state, n.Network)
	return a
}
