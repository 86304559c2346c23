package controller

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

var _ admin.Diagnoser = (*Controller)(nil)

// inquiry is one run of [Controller.Why], at the member that was asked. It implements [why.World].
type inquiry struct {
	*Controller
	ctx       context.Context
	state     *fsm.State
	entry     *network.Entry
	described admin.Network
	service   string // the name of the destination, if that is a service
}

// Why implements [admin.Diagnoser].
func (c *Controller) Why(ctx context.Context, query *admin.WhyQuery) (*admin.Diagnosis, error) {
	state := c.view.State()
	n, ok := state.Networks.Network(query.Network)
	if !ok {
		return nil, netadmin.NotFound(query.Network)
	}
	in := &inquiry{Controller: c, ctx: ctx, state: state, entry: n, described: c.admin.DescribeNetwork(state, n)}
	q, err := in.question(query)
	if err != nil {
		return nil, err
	}
	if q.Service != nil {
		in.service = q.Service.Name
	}
	diagnosis := why.Diagnose(q, in)
	return diagnosis, ctx.Err() // devices seem silent to a check that was cut short
}

func badQuestion(text, hint string) error {
	return &admin.Error{Status: http.StatusBadRequest, Why: text, Hint: hint}
}

func (in *inquiry) question(query *admin.WhyQuery) (*why.Question, error) {
	acl, _ := in.described.ACL() // without a policy, it still knows the usual ports
	traffic, err := why.ParseNamedTraffic(query.Protocol, acl)
	if err != nil {
		return nil, badQuestion(err.Error(), "")
	}
	from, err := in.resolve(query.From)
	if err != nil {
		return nil, err
	}
	if from.device == nil {
		return nil, badQuestion(query.From+" is not a device of the network", "name the device first, and then what it should reach")
	}
	to, err := in.resolve(query.To)
	if err != nil {
		return nil, err
	}
	if to.device != nil && to.device.Address == from.device.Address {
		return nil, badQuestion(fmt.Sprintf("%s and %s are the same device", query.From, query.To), "name two devices")
	}
	if i := slices.IndexFunc(from.device.IPs, func(p netip.Prefix) bool { return p.Addr() == from.ip }); i >= 0 {
		from.device.IPs = from.device.IPs[i : i+1]
	}
	return &why.Question{
		Traffic: traffic, Network: &in.described, Root: in.self.Address,
		Sender: from.device, Device: to.device, Service: to.service, IP: to.ip, Internet: to.internet,
		Routes: in.routes(from.device.Address), OtherRoots: in.state.Planet != nil && len(in.state.Planet.World.Roots) > 1,
	}, nil
}

// end is one end of a connection. With a device or a service, ip is set only if the question has named it.
type end struct {
	device   *why.Party
	service  *admin.NetworkService
	ip       netip.Addr
	internet bool
}

// resolve reads the name of a service or a device, the address of a device, an IP address, or "internet".
func (in *inquiry) resolve(text string) (end, error) {
	trimmed := strings.TrimSpace(text)
	ip, notIP := netip.ParseAddr(strings.Trim(trimmed, "[]"))
	ip = ip.Unmap().WithZone("")
	for i := range in.described.Services {
		if s := &in.described.Services[i]; strings.EqualFold(s.Name, trimmed) || slices.Contains(s.Addresses, ip) {
			return end{service: s, ip: ip}, nil
		}
	}
	if notIP != nil {
		a, err := in.match(text)
		if err != nil && slices.Contains([]string{"internet", "the internet"}, strings.ToLower(trimmed)) {
			return end{internet: true}, nil
		}
		if err != nil {
			return end{}, err
		}
		return end{device: in.party(a)}, nil
	}
	if !ip.IsGlobalUnicast() {
		return end{}, badQuestion(fmt.Sprintf("%s is not the address of one host", ip), "")
	}
	return end{device: in.Holder(ip), ip: ip}, nil
}

// match is [admin.MatchDevice], and also takes a DNS name.
func (in *inquiry) match(text string) (vl1.Address, error) {
	trimmed := strings.TrimSpace(text)
	first, last, notDigits := vl1.ParseAddressRange(trimmed)
	dnsName := strings.TrimSuffix(trimmed, ".")
	mayBeDNSName := in.names != nil && strings.Contains(dnsName, ".")
	var candidates []admin.Device
	for d := range in.state.Networks.Devices(in.entry.ID) {
		if mayBeDNSName && strings.EqualFold(strings.TrimSuffix(in.names.Name(d.Network, d.Address), "."), dnsName) {
			return d.Address, nil
		}
		if strings.EqualFold(strings.TrimSpace(d.Name), trimmed) || notDigits == nil && d.Address >= first && d.Address <= last {
			candidates = append(candidates, admin.Device{Address: d.Address, Name: d.Name})
		}
	}
	return admin.MatchDevice(candidates, text)
}

// Holder implements [why.World].
func (in *inquiry) Holder(ip netip.Addr) *why.Party {
	id, nets := in.entry.ID, in.state.Networks
	a, ok := nets.Holder(id, ip)
	if !ok {
		a, ok = id.OwnerOf(ip)
	}
	if !ok {
		return in.announcerOf(ip)
	}
	if _, listed := nets.Device(id, a); !listed {
		return nil
	}
	return in.party(a)
}

// announcerOf returns the device that has last announced an address which the network has not assigned, or nil. For a shared address, it
// chooses among the holders.
func (in *inquiry) announcerOf(ip netip.Addr) *why.Party {
	id, nets := in.entry.ID, in.state.Networks
	if !in.entry.Reaches(ip) {
		return nil
	}
	holders, group := nets.Sharers(id, ip), resolutionGroup(id, ip)
	var candidates []vl1.Address
	for _, s := range in.presence.subscriptions(in.ctx, subscriptionsRequest{Network: id, Group: &group}) {
		// The group of an IPv6 address has only its last three bytes.
		if slices.Contains(holders, s.Peer) || (len(holders) == 0 && ip.Is4()) {
			candidates = append(candidates, s.Peer)
		}
	}
	for _, a := range append(candidates, holders...) {
		if nets.DeviceOrEmpty(id, a).Authorized {
			p := in.party(a)
			if len(holders) == 0 {
				p.Unrecorded = ip
			}
			return p
		}
	}
	return nil
}

func (in *inquiry) party(a vl1.Address) *why.Party {
	p := &why.Party{Address: a, Unlisted: true}
	if d, ok := in.state.Networks.Device(in.entry.ID, a); ok {
		p = &why.Party{Device: in.admin.DescribeDevice(in.entry, reach.At(in.entry.Network, d, in.date()), nil)}
		p.Lapsed = d.Lapsed || d.Authorized && !d.HasAccess(in.date())
	} else if admin.RightsOf(in.ctx).Limited() {
		return p // the rest would tell about a device of another network
	}
	var peer table.Record
	p.Stranger = !in.state.PeerKeyless(a, &peer) && in.presence.Foreign(a) == nil
	p.Refused = in.state.Refuses(a) && (p.Authorized || !in.state.MayAskController(a))
	for _, id := range []table.MemberID{peer.V4Member, peer.V6Member} {
		if m, ok := in.state.Member(id); ok && m.Status == fsm.StatusDown {
			p.DownMember = m.Name
		}
	}
	return p
}
