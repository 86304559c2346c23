package controller

import (
	"context"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A device gets a virtual next hop in place of the address of its gateway. Its routes then never change: at a switch, it gets other rules,
// and package services announces another MAC. A route to the address of a gateway is called direct here.
//
// Below [gateway.RedirectLevel] there are no such rules, so only systems that are known to follow an announcement get next hops. Replacing
// a direct route takes it away for a moment. So there, a device keeps the direct routes that it holds until their gateway changes.

// Frames sends frames of the root to devices. Package services implements it.
type Frames interface {
	// AnnounceHops tells a device which MACs have its next hops.
	AnnounceHops(ctx context.Context, id vl2.NetworkID, device vl1.Address)
	// SendProbe sends a probe to a gateway, or drops it. It does not block.
	SendProbe(gateway.Probe)
}

// SetFrames makes the controller give virtual next hops to devices, and test gateways. Call it before [packetpath.Root.Run].
func (c *Controller) SetFrames(f Frames) { c.frames = f }

// Bindings returns the gateways behind the next hops of a device.
func (c *Controller) Bindings(id vl2.NetworkID, device vl1.Address) []gateway.Binding {
	state := c.view.State()
	n, exists := state.Networks.Network(id)
	d, known := state.Networks.Device(id, device)
	if !exists || !known || !d.HasAccess(c.date()) {
		return nil
	}
	bindings := c.chooser(state).Bindings(n, reach.At(n.Network, d, c.date()))
	// In IPv6, the apps for Android would take the MAC of the root from its answer. They get that of the gateway alone.
	if seen := c.devices.find(deviceKey{id, device}); seen != nil && seen.software().isAndroid {
		return slices.DeleteFunc(bindings, func(b gateway.Binding) bool { return b.Hop.Is6() })
	}
	return bindings
}

// GatewayOfServices returns the gateway of a route that services use now, or 0.
func (c *Controller) GatewayOfServices(n *network.Network, r *network.GatewayRoute) vl1.Address {
	return c.chooser(c.view.State()).ForServices(n, r)
}

// ProbeAnswered takes the answer to a probe: see [gateway.Monitor.Answered].
func (c *Controller) ProbeAnswered(k gateway.Key, token uint32, isForwarded bool) {
	if c.monitor != nil {
		c.monitor.Answered(k, token, isForwarded)
	}
}

// announceHops has the next hops announced to a device that uses some. Devices confirm no announcement, so each round of a switch and each
// answer to a request repeats it.
func (c *Controller) announceHops(ctx context.Context, k deviceKey, plan *routePlan) {
	if len(plan.hops) > 0 {
		c.frames.AnnounceHops(ctx, k.network, k.device)
	}
}

// routePlan decides which routes a device gets.
type routePlan struct {
	direct   []vl2.Route // with the addresses of the gateways that are chosen for it, and dead ends
	isOnsite bool        // it is at the site of a gateway

	network *network.Network
	hops    []gateway.Hop // none if the device does not follow them
	logged  *hopUser      // nil: the log has no record of the device
	// needsSystem is set if the network has next hops, and nothing shows whether the device follows them.
	needsSystem bool

	// The following are set from [gateway.RedirectLevel] on.
	isLasting         bool
	bindings          []gateway.Binding
	wasJustConfigured bool // by this member
	ipv6Hop           ipv6Hop
	removal           gateway.Removal
	mayBeIn           func(netip.Prefix) bool // whether the device may have an address in a range
}

// planRoutes returns the plan for a device.
func (c *Controller) planRoutes(state *fsm.State, n *network.Entry, d *network.Device, seen *device) routePlan {
	plan := routePlan{network: n.Network}
	plan.direct, plan.isOnsite = c.routesOf(state, n, d)
	if c.frames == nil || !gateway.HasRoutes(n.Network) {
		return plan
	}
	plan.logged = loggedHopUser(state, deviceKey{n.ID, d.Address})
	hops := slices.DeleteFunc(gateway.Hops(n.Network, state.Feature()), func(hop gateway.Hop) bool {
		isInSubnet := slices.ContainsFunc(n.Addresses(d), func(own netip.Prefix) bool { return own.Contains(hop.Address) })
		return hop.Address.Is4() && !isInSubnet
	})
	software := seen.software()
	switch support := software.hopSupport; {
	case state.Feature() >= gateway.RedirectLevel:
		plan.hops, plan.isLasting, plan.removal = hops, true, software.removal
		plan.ipv6Hop = ipv6HopOf(software, plan.logged)
		plan.wasJustConfigured = c.steady()-seen.configured.Load() < overtakesWithin
		plan.mayBeIn = func(target netip.Prefix) bool {
			return c.lans.mayBeIn(d.Address, gateway.SiteOf(state, d.Address), target)
		}
		if len(hops) > 0 {
			plan.bindings = c.chooser(state).Bindings(n, d)
		}
	case support == followsHops, support == unknownSystem && plan.logged != nil:
		plan.hops = hops
	case support == unknownSystem:
		plan.needsSystem = len(hops) > 0
	}
	return plan
}

// removalHarms reports whether the device could lose the route to its own LAN together with a route: see [gateway.RemovalByRange].
func (p *routePlan) removalHarms(r vl2.Route) bool {
	mayBeMac := p.removal == gateway.RemovalByRange || (p.removal == gateway.RemovalUnknown && p.isOnsite)
	return mayBeMac && gateway.MayBeOwnSubnet(r) && p.mayBeIn(r.Target)
}

func (p *routePlan) hasHop(target netip.Prefix) bool {
	return slices.ContainsFunc(p.hops, func(hop gateway.Hop) bool { return hop.Target == target })
}

func (p *routePlan) viaHop(target netip.Prefix) vl2.Route {
	return vl2.Route{Target: target, Via: p.network.NextHop(target), Flags: gateway.FlagNextHop}
}

var allIPv6 = netip.MustParsePrefix("::/0")

// withHops returns direct routes with their next hops, except for the routes that isKept selects.
func (p *routePlan) withHops(direct []vl2.Route, isKept func(vl2.Route) bool) []vl2.Route {
	if len(p.hops) == 0 {
		return direct
	}
	routes := slices.Clone(direct)
	for i, r := range routes {
		if p.hasHop(r.Target) && !isKept(r) {
			routes[i] = p.viaHop(r.Target)
		}
	}
	// IPv6 must not go past an exit node that has only IPv4. No gateway has this next hop, until the network gets an exit node for IPv6.
	if hasTarget(routes, admin.Internet) && p.hasHop(admin.Internet) && !hasTarget(routes, allIPv6) {
		routes = append(routes, p.viaHop(allIPv6))
	}
	return routes
}

func hasTarget(routes []vl2.Route, target netip.Prefix) bool {
	return slices.ContainsFunc(routes, func(r vl2.Route) bool { return r.Target == target })
}

// asLogged returns direct routes in the form in which the device holds them according to the log.
func (p *routePlan) asLogged(direct []vl2.Route) []vl2.Route {
	return p.withHops(direct, func(r vl2.Route) bool { return p.logged == nil || p.logged.conflicts(p.viaHop(r.Target)) })
}

// forms returns the forms in which a device may hold some lists of direct routes. The log can lag behind the device.
func (p *routePlan) forms(lists [][]vl2.Route) (all [][]vl2.Route) {
	for _, direct := range lists {
		all = append(all, direct, p.asLogged(direct), p.withHops(direct, func(vl2.Route) bool { return false }))
	}
	return all
}

// toward returns the routes that a device should get, given those that it holds.
func (p *routePlan) toward(held *routeState) []vl2.Route {
	if held == nil || held.unknown {
		return p.asLogged(p.direct)
	}
	direct := p.direct
	if slices.ContainsFunc(direct, isDeadEnd) {
		direct = slices.Clone(direct)
		for i, r := range direct {
			direct[i] = held.inPlaceOf(r)
		}
	}
	if p.isLasting {
		return p.lastingRoutes(direct, held)
	}
	return p.withHops(direct, func(r vl2.Route) bool {
		if isDeadEnd(r) {
			return held.conflicts(p.viaHop(r.Target))
		}
		return slices.Contains(held.routes, r)
	})
}

func isDeadEnd(r vl2.Route) bool { return r.Flags == gateway.FlagDeadEnd }

// isDirect reports whether a route leads to the address of a gateway.
func isDirect(r vl2.Route) bool {
	return gateway.HasGateway(r) && r.Flags != gateway.FlagNextHop && !isDeadEnd(r)
}

// inPlaceOf returns the route that a device holds to the target of a dead end. If that gateway returns, the device then needs no switch.
func (d *routeState) inPlaceOf(r vl2.Route) vl2.Route {
	i := slices.IndexFunc(d.routes, func(held vl2.Route) bool { return held.Target == r.Target })
	if isDeadEnd(r) && i >= 0 && isDirect(d.routes[i]) && !d.conflicts(d.routes[i]) {
		return d.routes[i]
	}
	return r
}
