package controller

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl2"
)

// From [gateway.RedirectLevel] on, the routes of all devices lead to next hops, and the log has the routes that each device may hold.
// A member that does not know a device takes them from there. So a route is removed and added again only in these cases:
//
//   - The device got it before that level, and it leads to the address of a gateway.
//   - An operator has given it another via, or has given the network another subnet.
//   - The device can have no next hop for it, and its gateway changes.

// overtakesWithin is the time, in ms, in which a configuration can overtake a request, or be missing from the log.
const overtakesWithin = 10_000

// anyVia stands for the via of a route of which only the target is known. It differs from every real one.
var anyVia = netip.IPv4Unspecified()

// loggedRoutes returns the routes that the device may hold according to the log. Without a record, it may hold any.
func (p *routePlan) loggedRoutes() *routeState {
	held := &routeState{pending: true}
	if p.logged == nil {
		for _, r := range p.direct {
			if gateway.HasGateway(r) {
				held.earlier = append(held.earlier, vl2.Route{Target: r.Target, Via: anyVia})
			}
		}
		return held
	}
	for _, r := range p.logged.Routes {
		if !r.Hop.IsValid() {
			r.Hop = anyVia
		}
		held.earlier = append(held.earlier, vl2.Route{Target: r.Target, Via: r.Hop})
	}
	return held
}

// mayHoldVia reports whether the device may have a route.
func (d *routeState) mayHoldVia(target netip.Prefix, via netip.Addr) bool {
	isIt := func(r vl2.Route) bool { return r.Target == target && r.Via == via }
	return slices.ContainsFunc(d.routes, isIt) || slices.ContainsFunc(d.earlier, isIt)
}

// lastingRoutes returns direct routes with their next hops.
func (p *routePlan) lastingRoutes(direct []vl2.Route, held *routeState) []vl2.Route {
	routes := slices.Clone(direct)
	for i, r := range routes {
		mustStay := isDirect(r) && held.mayHoldVia(r.Target, r.Via) && p.removalHarms(r)
		if p.hasHop(r.Target) && !mustStay && (r.Target.Addr().Is4() || p.takesIPv6Hop(r.Target, held)) {
			routes[i] = p.viaHop(r.Target)
		}
	}
	// IPv6 must not go past an exit node that has only IPv4. No gateway has this next hop, until the network gets an exit node for IPv6.
	if hasTarget(routes, admin.Internet) && p.hasHop(admin.Internet) && !hasTarget(routes, allIPv6) {
		routes = append(routes, p.viaHop(allIPv6))
	}
	for i := range len(routes) {
		r := routes[i]
		if r.Flags != gateway.FlagNextHop || r.Target.Addr().Is4() || len(routes) >= vl2.MaxRoutes {
			continue
		}
		routable := nexthop.Routable(p.network.ID, r.Target)
		if p.ipv6Hop == routableHop || (p.ipv6Hop == unknownIPv6Hop && held.mayHoldVia(r.Target, routable)) {
			routes[i].Via = routable
			routes = append(routes, vl2.Route{Target: nexthop.SubnetOf(routable)})
		}
	}
	return routes
}

// takesIPv6Hop reports whether a device can use a next hop in IPv6. If that is unknown, it keeps the kind of route that it holds.
func (p *routePlan) takesIPv6Hop(target netip.Prefix, held *routeState) bool {
	if p.ipv6Hop != unknownIPv6Hop {
		return p.ipv6Hop != noIPv6Hop
	}
	holdsHop := held.mayHoldVia(target, p.network.NextHop(target)) || held.mayHoldVia(target, nexthop.Routable(p.network.ID, target))
	return holdsHop || !hasTarget(slices.Concat(held.routes, held.earlier), target)
}

// needsRemoval reports whether a device that holds some routes must lose one before it gets the wanted ones.
func (p *routePlan) needsRemoval(held *routeState) bool {
	return slices.ContainsFunc(p.toward(held), held.conflicts)
}

// removalIsInDoubt reports whether a route would be removed that the device may hold in the right form.
func (p *routePlan) removalIsInDoubt(held *routeState) bool {
	return slices.ContainsFunc(p.toward(held), func(r vl2.Route) bool {
		return held.conflicts(r) && (held.mayHoldVia(r.Target, r.Via) || held.mayHoldVia(r.Target, anyVia))
	})
}

// knownRoutes returns the routes that a device holds, for a push. stored is nil if the device may have got others from another member.
func (p *routePlan) knownRoutes(stored *routeState) (held *routeState, isInDoubt bool) {
	if stored != nil && stored.unknown {
		stored = nil
	}
	if stored != nil && (p.wasJustConfigured || !p.needsRemoval(stored)) {
		return stored, false
	}
	logged := p.loggedRoutes()
	if stored != nil && p.needsRemoval(logged) { // otherwise another member has replaced the route meanwhile
		return stored, false
	}
	return logged, p.removalIsInDoubt(logged)
}

// knowledgeOf is [Controller.heldRoutes] for lasting routes. patience is how long, in ms, a push waits rather than remove a route in doubt.
func (p *routePlan) knowledgeOf(seen *device, hadLastConfigurationHere bool, now, patience int64) *knowledge {
	k := &knowledge{stored: seen.routes.Load()}
	stored := k.stored
	if !hadLastConfigurationHere {
		stored = nil
	}
	var isInDoubt bool
	k.routes, isInDoubt = p.knownRoutes(stored)
	if isInDoubt {
		seen.unknownSince.CompareAndSwap(0, now)
		k.awaitsRequest = now-seen.unknownSince.Load() < patience
	}
	return k
}

// awaitRequestFor returns how long, in ms, a push waits for the request that shows the routes of a device.
func awaitRequestFor(d *network.Device, date int64) int64 {
	if wasJustLetIn(d, date) {
		return staleAsksWithin
	}
	return requestArrivesWithin
}

// wasJustLetIn reports whether a device was shut out until lately. The others refuse its certificate, so to wait for its request would
// prolong a certain outage.
func wasJustLetIn(d *network.Device, date int64) bool {
	return d.DeauthorizedAt != 0 && date-d.AuthorizedAt < requestArrivesWithin
}
