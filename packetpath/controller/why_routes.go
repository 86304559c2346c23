package controller

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// routes returns the routes that a device gets, and then those that are left out for it.
func (in *inquiry) routes(device vl1.Address) (all []why.Route) {
	d := storedDevice(in.state.Networks, in.entry.ID, device).At(in.date())
	given, _ := in.routesOf(in.state, in.entry, d)
	choices := in.chooseGateways(in.state, in.entry, d)
	for _, r := range given {
		route := why.Route{Target: r.Target, Via: r.Via}
		isSource := func(c routeChoice) bool {
			return c.gateway != nil && vl2.Route{Target: c.route.Target, Via: c.gateway.via} == r
		}
		if i := slices.IndexFunc(choices, isSource); i >= 0 {
			route.Gateways = in.gatewaysOf(choices[i].route)
		}
		all = append(all, route)
	}
	reasons := map[leftOut]why.LeftOut{
		leftOutAsGateway: why.IsGateway, leftOutByAudience: why.ForOthers, leftOutInLAN: why.IsInLAN, leftOutWithoutGateway: why.NoGateway,
	}
	for _, c := range choices {
		if c.gateway == nil {
			r := c.route
			all = append(all, why.Route{Target: r.Target, LeftOut: reasons[c.leftOut], For: r.For, Gateways: in.gatewaysOf(r)})
		}
	}
	return all
}

func (in *inquiry) gatewaysOf(r *network.GatewayRoute) []admin.Gateway {
	return slices.DeleteFunc(slices.Clone(in.described.Gateways), func(g admin.Gateway) bool { return !r.HasGateway(g.Address) })
}

// isInLAN reports whether a device gets no route to an address because it is in that LAN. Only its own member can tell.
func (c *Controller) isInLAN(state *fsm.State, n *network.Entry, d *network.Device, ip netip.Addr) bool {
	return slices.ContainsFunc(c.chooseGateways(state, n, d), func(choice routeChoice) bool {
		return choice.leftOut == leftOutInLAN && choice.route.Target.Contains(ip)
	})
}

// pushInterrupts reports whether a push would take the routes of a device away for a moment, because this member does not know which it
// holds. A check must not do that: the user of an exit node would send to the internet directly.
func (c *Controller) pushInterrupts(state *fsm.State, n *network.Entry, d *network.Device) bool {
	wanted, _ := c.routesOf(state, n, d.At(c.date()))
	seen := c.devices.get(deviceKey{n.ID, d.Address})
	return slices.ContainsFunc(wanted, hasGateway) && (!c.isInTouch(seen) || seen.routes.Load() == nil)
}
