package netadmin

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

// The log names gateways by their ZeroTier address. So a rename changes nothing, and a new device does not become a gateway by its name.

func gatewayRoutesToLog(all []admin.GatewayRoute, n *network.Network) error {
	n.GatewayRoutes = nil
	for i := range all {
		r := &all[i]
		through, badThrough := admin.ReadAll(r.Through, vl1.ParseAddress)
		spare, badSpare := admin.ReadAll(r.Else, vl1.ParseAddress)
		if err := errors.Join(badThrough, badSpare); err != nil {
			return fmt.Errorf("route %s: %w", r, err)
		}
		n.GatewayRoutes = append(n.GatewayRoutes, network.GatewayRoute{
			Target: r.Target.Masked(), Through: through, Else: spare, For: r.For,
			LANs: r.LANs, Inside: r.Inside, Outside: r.Outside, Probe: r.Probe.Unmap(),
		})
	}
	return nil
}

func gatewayRoutesFromLog(n *network.Network) []admin.GatewayRoute {
	return gatewayRoutesWith(n, vl1.Address.String)
}

// gatewayRoutesWith converts the routes of a network for the admin API.
func gatewayRoutesWith(n *network.Network, nameOf func(vl1.Address) string) (all []admin.GatewayRoute) {
	for i := range n.GatewayRoutes {
		r := &n.GatewayRoutes[i]
		route := admin.GatewayRoute{Target: r.Target, Through: each(r.Through, nameOf), For: r.For, Probe: r.Probe}
		route.LANs, route.Inside, route.Outside = r.LANs, r.Inside, r.Outside
		if len(r.Else) > 0 {
			route.Else = each(r.Else, nameOf)
		}
		all = append(all, route)
	}
	return all
}

// gatewayName returns the name of a gateway if a route can use it, or else its address.
func gatewayName(nets *network.Set, n *network.Network, a vl1.Address) string {
	name := nets.DeviceOrEmpty(n.ID, a).Name
	if _, err := vl1.ParseAddress(name); err == nil || !admin.FitsRoute(name) {
		return a.String()
	}
	for other := range n.Gateways() {
		if other != a && strings.EqualFold(nets.DeviceOrEmpty(n.ID, other).Name, name) {
			return a.String()
		}
	}
	return name
}

func namedGatewayRoutes(nets *network.Set, n *network.Network) []admin.GatewayRoute {
	return gatewayRoutesWith(n, func(a vl1.Address) string { return gatewayName(nets, n, a) })
}

// portableGatewayRoutes uses only names that also find their device in another cluster, where it is no gateway yet.
func portableGatewayRoutes(nets *network.Set, n *network.Network) []admin.GatewayRoute {
	return gatewayRoutesWith(n, func(a vl1.Address) string {
		name := gatewayName(nets, n, a)
		found, err := findGateway(new(network.Network), nets.Devices(n.ID), name)
		if err != nil || found != a || nets.DeviceOrEmpty(n.ID, a).Passing() { // files lack passing devices
			return a.String()
		}
		return name
	})
}

// describeGateways returns the gateways of a network with their health.
func (svc *Service) describeGateways(state *fsm.State, n *network.Network) (all []admin.Gateway) {
	for a := range n.Gateways() {
		h := svc.health.Of(state).Get(gateway.Key{Network: n.ID, Device: a})
		g := admin.Gateway{Address: a, Name: gatewayName(state.Networks, n, a), State: string(h.State), Since: time.UnixMilli(h.Since).UTC()}
		failing := func(kind gateway.CheckKind) []netip.Prefix {
			return rangesOf(n, a, func(target netip.Prefix) bool { return h.Failing.Has(kind, target) })
		}
		failures := admin.GatewayFailures{
			NotForwarding:  rangesOf(n, a, func(target netip.Prefix) bool { return !h.Forwards(target) }),
			WithoutNextHop: failing(gateway.CheckHop), WithoutRedirects: failing(gateway.CheckRedirect),
		}
		if len(failures.NotForwarding)+len(failures.WithoutNextHop)+len(failures.WithoutRedirects) > 0 {
			g.Failures = &failures
		}
		switch {
		case !state.Networks.DeviceOrEmpty(n.ID, a).Authorized:
			g.State, g.Since = admin.GatewayOut, time.Time{}
		case h.State == gateway.Unknown:
			g.State, g.Since = admin.GatewayUnknown, time.Time{}
		case h.State != gateway.Down && len(failures.NotForwarding) > 0:
			g.State = admin.GatewayNotForwarding
		case h.State == gateway.Back:
			g.Returns = time.UnixMilli(h.HoldDownEnd()).UTC()
		}
		all = append(all, g)
	}
	return all
}

// rangesOf returns the targets of the routes of a gateway that meet a condition.
func rangesOf(n *network.Network, a vl1.Address, isMeant func(netip.Prefix) bool) (all []netip.Prefix) {
	for i := range n.GatewayRoutes {
		if r := &n.GatewayRoutes[i]; r.HasGateway(a) && isMeant(r.Target) && !slices.Contains(all, r.Target) {
			all = append(all, r.Target)
		}
	}
	return all
}

// GatewayOf is a gateway with its network.
type GatewayOf struct {
	admin.Gateway
	Network *network.Network
}

// Gateways returns the gateways of all networks.
func (svc *Service) Gateways() (all []GatewayOf) {
	state := svc.view.State()
	for n := range state.Networks.Networks() {
		for _, g := range svc.describeGateways(state, n.Network) {
			all = append(all, GatewayOf{g, n.Network})
		}
	}
	return all
}

// gatewayProblems returns a problem for each gateway that is down, does not forward, or is outdated.
func (svc *Service) gatewayProblems() (all []problem.Problem) {
	gateways := svc.Gateways()
	inState := func(state string) []GatewayOf {
		return slices.DeleteFunc(slices.Clone(gateways), func(g GatewayOf) bool { return g.State != state })
	}
	for _, g := range inState(admin.GatewayDown) {
		all = append(all, problem.GatewayDown.Newf(g.Network.ID.String()+"/"+g.Address.String(),
			"network %s (%s): gateway %s is down since %s: start it, or remove it from the routes",
			g.Network.ID, g.Network.Name, g.Name, g.Since.Format(time.RFC3339)))
	}
	for _, g := range inState(admin.GatewayNotForwarding) {
		all = append(all, problem.GatewayNotForwarding.Newf(g.Network.ID.String()+"/"+g.Address.String(),
			"network %s (%s): gateway %s does not forward to %s: on it, run sh /etc/zerotier-gateway/%[1]s check",
			g.Network.ID, g.Network.Name, g.Name, strings.Join(each(g.Failures.NotForwarding, netip.Prefix.String), " and ")))
	}
	return append(all, outdatedGateways(gateways)...)
}

// outdatedGateways returns a problem for each gateway that an earlier release or an operator has set up.
func outdatedGateways(gateways []GatewayOf) (all []problem.Problem) {
	for _, g := range gateways {
		var effect string
		switch {
		case g.Failures == nil || g.State == admin.GatewayDown || g.State == admin.GatewayOut:
			continue
		case len(g.Failures.WithoutNextHop) > 0:
			effect = "does not answer for its next hop, so devices lose it while no server runs"
		case len(g.Failures.WithoutRedirects) > 0:
			effect = "takes no redirected frames, so some systems may need minutes to switch to it"
		default:
			continue
		}
		all = append(all, problem.GatewayOutdated.Newf(g.Network.ID.String()+"/"+g.Address.String(),
			"network %s (%s): gateway %s %s: install nftables on it, and run the install command of a new gateway invitation there",
			g.Network.ID, g.Network.Name, g.Name, effect))
	}
	return all
}
