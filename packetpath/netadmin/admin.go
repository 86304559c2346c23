package netadmin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/lastseen"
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
	seen, complete := svc.presence.Seen(ctx, n, first, last)
	for d := range nets.DevicesFrom(id, first) {
		if d.Address > last || ctx.Err() != nil {
			break
		}
		a := svc.DescribeDevice(n, d, seen)
		a.MaybeOnline = !complete && !a.Online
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
	if a.Upstream != nil && a.Upstream.Pairs != nil { // the others belong to other networks
		networks := svc.view.State().Networks
		a.Upstream.Pairs = a.Upstream.Pairs.Only(func(other vl1.Address) bool { return networks.DeviceOrEmpty(n.ID, other).Authorized })
	}
	if svc.names != nil {
		a.DNSName = svc.names.Name(d.Network, d.Address)
	}
	state, last := svc.view.State(), seen[d.Address]
	svc.describePresence(&a, state, n, d, last)
	if svc.moves != nil && d.Authorized {
		a.Move = svc.moves(state, d.Network, d.Address, timeOf(last.Asked))
	}
	return a
}

// describePresence adds when and where a device was last seen: by its last request that a member remembers, or else by the log.
func (svc *Service) describePresence(a *admin.Device, state *fsm.State, n *network.Entry, d *network.Device, last Observation) {
	now, ledger, tracked := svc.date(), svc.readLedger(state), trackedDevice(state, n, d, last)
	a.Online, a.Member = last.IsOnline(now), last.Member
	a.Unconfigured = a.Online && d.Authorized && last.Unconfigured
	a.Seen = timeOf(max(last.Asked, d.Seen, ledger.LastSeen(tracked.Logged)))
	details := tracked.Last.Or(tracked.Logged.Details)
	if last.Asked < tracked.Logged.At { // the member that had the later request is gone
		details = tracked.Logged.Or(tracked.Last.Details)
	}
	a.System, a.PublicIP = details.System, details.From
	if v := details.Version; v != 0 { // a device that has only answered a roll call may not have reported it
		a.Version = fmt.Sprintf("%d.%d.%d", v>>32, v>>16&0xffff, v&0xffff)
	}
	if isRemembered(d) {
		a.OfflineSeconds = uint32(ledger.Silence(&tracked, now) / 1000)
	}
	a.Alert = tracked.Logged.HasActiveAlert() && tracked.Watch > 0 && !a.Online
}

// decodedLedger saves a list from decoding the ledger again for each device.
type decodedLedger struct {
	version record.Version
	lastseen.Ledger
}

func (svc *Service) readLedger(state *fsm.State) *lastseen.Ledger {
	version := state.Records.Get(record.LastSeenLedger, "").Version()
	decoded := svc.ledger.Load()
	if decoded == nil || decoded.version != version {
		decoded = &decodedLedger{version, lastseen.ReadLedger(state.Records)}
		svc.ledger.Store(decoded)
	}
	return &decoded.Ledger
}

// isGateway reports whether a route leads through a device, by its name or by one of its addresses.
func isGateway(n *network.Network, d *network.Device) bool {
	leadsThrough := func(r vl2.Route) bool { return r.Via.IsValid() && slices.Contains(d.Addresses, r.Via) }
	return n.HasGateway(d.Address) || slices.ContainsFunc(n.Routes, leadsThrough)
}

// describeLoggedDevice converts what the log has of a device. All members come to the same result.
func describeLoggedDevice(n *network.Entry, d *network.Device) admin.Device {
	a := admin.Device{
		Address: d.Address, Created: time.UnixMilli(d.Created).UTC(), Revision: d.Revision, Waiting: d.Pending(),
		NotKeptOut: n.Public && !d.Authorized, Prepared: d.Prepared(),
		Groups: d.Groups(), Lapsed: d.Lapsed, Ephemeral: d.Ephemeral, Owner: d.Owner,
		WatchedSeconds: wholeSeconds(n.WatchOf(d)), Gateway: isGateway(n.Network, d),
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
