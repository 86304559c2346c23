package controller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var _ admin.Networks = (*Controller)(nil)

// networkSettings maps the names of settings in [admin.Change] to fields of the log.
var networkSettings = map[string]network.Fields{
	"name": network.NetworkName, "public": network.NetworkPublic, "broadcast": network.NetworkNoBroadcast, "mtu": network.NetworkMTU,
	"multicast_limit": network.NetworkMulticastLimit, "assign": network.NetworkAssign, "routes": network.NetworkRoutes, "pools": network.NetworkPools,
	"dns": network.NetworkDNS, "rules": network.NetworkRules, "rules_source": network.NetworkRulesSource, "tags": network.NetworkTags,
	"capabilities": network.NetworkCapabilities, "trace": network.NetworkTrace, "extra": network.NetworkExtra,
	"services": network.NetworkServices, "records": network.NetworkRecords, "resolvers": network.NetworkResolvers,
}

// deviceSettings does the same for [admin.DeviceChange].
var deviceSettings = map[string]network.Fields{
	"name": network.DeviceName, "authorized": network.DeviceAuthorized, "bridge": network.DeviceBridge, "no_auto_assign": network.DeviceNoAutoAssign,
	"addresses": network.DeviceAddresses, "identity": network.DeviceKey, "tags": network.DeviceTags, "capabilities": network.DeviceCapabilities,
	"extra": network.DeviceExtra,
}

func fieldsOf(table map[string]network.Fields, names []string) (set network.Fields, err error) {
	for _, name := range names {
		f, ok := table[name]
		if !ok {
			return 0, fmt.Errorf("there is no setting %q", name)
		}
		set |= f
	}
	return set, nil
}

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
	state := c.view.State()
	n, ok := state.Networks.Network(id)
	if !ok {
		return nil, notFound(id)
	}
	return new(c.describe(state, n)), nil
}

func (c *Controller) CreateNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	const what = "create network"
	to, set, err := record(change)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	if to.ID != 0 && !c.controls(to.ID.Controller()) {
		return nil, admin.Refuse(what, fmt.Sprintf("%s does not begin with the address of a controller that the cluster serves", to.ID), "rootctl network controller list shows them")
	}
	for to.ID == 0 {
		id := vl2.MakeNetworkID(c.self.Address, 1+rand.Uint32N(1<<24-1))
		if _, taken := c.view.State().Networks.Network(id); !taken {
			to.ID = id
		}
	}
	q := network.Change{Op: network.NetworkCreate, Set: set, To: *to}
	if err := c.complete(&network.Network{ID: to.ID}, &q, change.Services); err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	if _, err := c.log.Change(ctx, what, &fsm.Network{Change: q}); err != nil {
		return nil, err
	}
	return c.ShowNetwork(ctx, to.ID)
}

func (c *Controller) ChangeNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	if n, ok := c.view.State().Networks.Network(change.ID); ok && slices.Contains(change.Set, "routes") && !slices.Contains(change.Set, "pools") {
		change = poolsFollow(change, n.Pools)
	}
	return c.changeNetwork(ctx, change)
}

// poolsFollow replaces the pools with the first subnet if the new routes cover none of them. Otherwise devices would get no addresses.
func poolsFollow(change *admin.Change, pools []network.Pool) *admin.Change {
	var subnet netip.Prefix
	for _, r := range slices.Backward(change.Routes) {
		if r.Via.IsValid() {
			continue
		}
		subnet = r.Target.Masked()
		if slices.ContainsFunc(pools, func(p network.Pool) bool { return subnet.Contains(p.First) || subnet.Contains(p.Last) }) {
			return change
		}
	}
	if !subnet.IsValid() || len(pools) == 0 {
		return change
	}
	next := *change
	next.Set, next.Pools = append(slices.Clone(change.Set), "pools"), []admin.AddressPool{admin.WholePool(subnet)}
	return &next
}

func (c *Controller) changeNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	const what = "change network"
	to, set, err := record(change)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	id, tried := to.ID, []byte(nil)
	for refused := error(nil); ; {
		n, ok := c.view.State().Networks.Network(id)
		if !ok {
			return nil, notFound(id)
		}
		if set == 0 {
			break
		}
		q := network.Change{Set: set, To: *to}
		if err := c.complete(n.Network, &q, change.Services); err != nil {
			return nil, admin.Refuse(what, err.Error(), "")
		}
		// Another service or a device may have taken the chosen address meanwhile. The next attempt chooses a different one.
		b, err := network.Append(nil, &q)
		if err != nil || bytes.Equal(b, tried) {
			return nil, cmp.Or(err, refused)
		}
		if _, refused = c.log.Change(ctx, what, &fsm.Network{Change: q}); refused == nil {
			break
		}
		if tried = b; !errors.Is(refused, admin.ErrRefused) {
			return nil, refused
		}
	}
	return c.ShowNetwork(ctx, id)
}

func (c *Controller) DeleteNetwork(ctx context.Context, id vl2.NetworkID) (*admin.Network, error) {
	was, err := c.ShowNetwork(ctx, id)
	if err != nil {
		return nil, err
	}
	_, err = c.log.Change(ctx, "delete network", &fsm.Network{Change: network.Change{Op: network.NetworkDelete, To: network.Network{ID: id}}})
	return was, err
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
		if err := yield(&a); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (c *Controller) ChangeDevices(ctx context.Context, q *admin.DeviceChanges) ([]admin.Device, error) {
	const what = "change devices"
	id, changes := q.Network, q.Devices
	if _, ok := c.view.State().Networks.Network(id); !ok {
		return nil, notFound(id)
	}
	cs := make(network.DeviceChanges, 0, len(changes))
	var waiting network.AskedDevices
	for i := range changes {
		d := &changes[i]
		set, err := fieldsOf(deviceSettings, d.Set)
		if err != nil {
			return nil, admin.Refuse(what, err.Error(), "")
		}
		to := network.Device{
			Network: id, Address: d.Address, Name: d.Name, Authorized: d.Authorized, Bridge: d.Bridge, NoAutoAssign: d.NoAutoAssign,
			Addresses: d.Addresses, Capabilities: d.Capabilities,
		}
		if to.Extra, err = network.CanonicalExtra(d.Extra); err != nil {
			return nil, admin.Refuse(what, err.Error(), "")
		}
		for _, t := range d.Tags {
			to.Tags = append(to.Tags, vl2.Tag(t))
		}
		if d.Identity != "" {
			id, err := vl1.ParseIdentity(d.Identity)
			if err != nil || id.Address != d.Address {
				return nil, admin.Refuse(what, fmt.Sprintf("%q is not the identity of device %s", d.Identity, d.Address), "")
			}
			to.Key, to.HasKey = id.Key, true
		}
		if d.Waiting {
			if !to.HasKey {
				return nil, admin.Refuse(what, fmt.Sprintf("device %s waits, but its identity is missing", d.Address), "")
			}
			waiting = append(waiting, network.Asked{Network: id, Device: vl1.Identity{Address: d.Address, Key: to.Key}})
			continue
		}
		cs = append(cs, network.DeviceChange{Forget: d.Forget, Set: set, To: to})
	}
	list := []admin.Device{}
	for part := range slices.Chunk(cs, network.MaxDeviceChanges) {
		if _, err := c.log.Change(ctx, what, fsm.Devices{DeviceChanges: part}); err != nil {
			return nil, err
		}
	}
	for part := range slices.Chunk(waiting, network.MaxDeviceChanges) {
		if _, err := c.log.Change(ctx, what, fsm.Asked{AskedDevices: part}); err != nil {
			return nil, err
		}
	}
	nets := c.view.State().Networks
	n, ok := nets.Network(id)
	if !ok {
		return nil, notFound(id)
	}
	if len(cs) == 0 {
		return list, nil
	}
	first, last := cs[0].To.Address, cs[0].To.Address
	for i := range cs {
		first, last = min(first, cs[i].To.Address), max(last, cs[i].To.Address)
	}
	seen := c.seen(ctx, n, first, last)
	for i := range cs {
		if d, ok := nets.Device(id, cs[i].To.Address); ok {
			list = append(list, c.describeDevice(n, d, seen))
		}
	}
	return list, nil
}

// describeDevice converts a device for the admin API.
func (c *Controller) describeDevice(n *network.Entry, d *network.Device, seen map[vl1.Address]observation) admin.Device {
	a := admin.Device{
		Address: d.Address, Created: time.UnixMilli(d.Created).UTC(), Revision: d.Revision, Waiting: d.Pending(),
		DeviceSettings: admin.DeviceSettings{
			Name: d.Name, Authorized: d.Authorized, Bridge: d.Bridge, NoAutoAssign: d.NoAutoAssign,
			Addresses: orEmpty(d.Addresses), Capabilities: orEmpty(d.Capabilities), Tags: []admin.DeviceTag{}, Extra: d.Extra,
		},
	}
	if d.Authorized {
		a.IPs = n.Addresses(d)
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
	if d.AuthorizedAt != 0 {
		a.AuthorizedAt = time.UnixMilli(d.AuthorizedAt).UTC()
	}
	if s, ok := seen[d.Address]; ok {
		a.Seen, a.Online, a.Member = time.UnixMilli(s.asked).UTC(), time.Now().UnixMilli()-s.asked < onlineFor, s.member
		a.Version = fmt.Sprintf("%d.%d.%d", s.version>>32, s.version>>16&0xffff, s.version&0xffff)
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
		NetworkSettings: admin.NetworkSettings{
			Name: n.Name, Public: n.Public, Broadcast: !n.NoBroadcast, MTU: n.EffectiveMTU(), MulticastLimit: n.EffectiveMulticastLimit(),
			Assign: admin.Assign{IPv4: n.AssignV4, IPv6: n.AssignV6, RFC4193: n.RFC4193, SixPlane: n.SixPlane},
			Routes: []admin.NetworkRoute{}, Pools: []admin.AddressPool{}, DNS: admin.DNS{Domain: n.DNSDomain, Servers: n.DNSServers},
			RulesSource: n.RulesSource, Tags: []admin.NetworkTag{}, Capabilities: []admin.NetworkCapability{}, Rules: rules(n.Rules),
			Services: c.describeServices(state, n.Network), Records: orEmpty(n.Records), Resolvers: []netip.AddrPort{},
			TraceTarget: n.TraceTarget, TraceLevel: n.TraceLevel, Extra: n.Extra,
		},
	}
	for i := range n.Routes {
		a.Routes = append(a.Routes, admin.NetworkRoute{Target: n.Routes[i].Target, Via: n.Routes[i].Via})
	}
	for _, p := range n.Pools {
		a.Pools = append(a.Pools, admin.AddressPool(p))
	}
	for _, text := range n.Resolvers {
		if r, err := netip.ParseAddrPort(text); err == nil {
			a.Resolvers = append(a.Resolvers, r)
		}
	}
	for i := range n.Tags {
		t := &n.Tags[i]
		tag := admin.NetworkTag{ID: t.ID, Name: t.Name}
		if t.HasDefault {
			tag.Default = &t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, admin.TagValue{Name: v.Name, Value: v.Value, Flag: v.Flag})
		}
		a.Tags = append(a.Tags, tag)
	}
	for i := range n.Capabilities {
		k := &n.Capabilities[i]
		a.Capabilities = append(a.Capabilities, admin.NetworkCapability{ID: k.ID, Name: k.Name, Default: k.Default, Rules: rules(k.Rules)})
	}
	return a
}

func rules(b []byte) []vl2.Rule {
	r, _ := vl2.DecodeRules(b) // the log accepts only valid rules
	return orEmpty(r)
}

// record converts a change to the form that the log stores.
func record(c *admin.Change) (*network.Network, network.Fields, error) {
	set, err := fieldsOf(networkSettings, c.Set)
	if err != nil {
		return nil, 0, err
	}
	n := &network.Network{
		ID: c.ID, Name: c.Name, Public: c.Public, NoBroadcast: !c.Broadcast, MTU: c.MTU, MulticastLimit: c.MulticastLimit,
		AssignV4: c.Assign.IPv4, AssignV6: c.Assign.IPv6, RFC4193: c.Assign.RFC4193, SixPlane: c.Assign.SixPlane,
		DNSDomain: c.DNS.Domain, DNSServers: c.DNS.Servers, RulesSource: c.RulesSource, Rules: vl2.AppendRules(nil, c.Rules),
		TraceTarget: c.TraceTarget, TraceLevel: c.TraceLevel, Revision: c.Revision, Records: c.Records,
	}
	if c.Revision != 0 {
		set |= network.NetworkRevision
	}
	for _, r := range c.Resolvers {
		n.Resolvers = append(n.Resolvers, r.String())
	}
	if n.Extra, err = network.CanonicalExtra(c.Extra); err != nil {
		return nil, 0, err
	}
	if c.MulticastLimit == 0 {
		n.MulticastLimit = network.NoMulticast
	}
	for _, r := range c.Routes {
		if !r.Target.IsValid() {
			return nil, 0, errors.New("a route has no target such as 10.1.0.0/16")
		}
		n.Routes = append(n.Routes, vl2.Route{Target: r.Target.Masked(), Via: r.Via})
	}
	for _, p := range c.Pools {
		n.Pools = append(n.Pools, network.Pool(p))
	}
	for i := range c.Tags {
		t := &c.Tags[i]
		tag := network.Tag{ID: t.ID, Name: t.Name}
		if t.Default != nil {
			tag.HasDefault, tag.Default = true, *t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, network.TagValue{Name: v.Name, Value: v.Value, Flag: v.Flag})
		}
		n.Tags = append(n.Tags, tag)
	}
	for i := range c.Capabilities {
		k := &c.Capabilities[i]
		n.Capabilities = append(n.Capabilities, network.Capability{ID: k.ID, Name: k.Name, Default: k.Default, Rules: vl2.AppendRules(nil, k.Rules)})
	}
	slices.SortFunc(n.Tags, func(a, b network.Tag) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(n.Capabilities, func(a, b network.Capability) int { return cmp.Compare(a.ID, b.ID) })
	return n, set, nil
}
