package controller

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// routes returns the routes that a device gets, and then those that are left out for it.
func (in *inquiry) routes(device vl1.Address) (all []why.Route) {
	d := reach.At(in.entry.Network, in.state.Networks.DeviceOrEmpty(in.entry.ID, device), in.date())
	given, _ := in.routesOf(in.state, in.entry, d)
	choices, bindings := in.chooser(in.state).Choose(in.entry, d), in.chooser(in.state).Bindings(in.entry, d)
	for _, r := range given {
		if isDeadEnd(r) {
			continue
		}
		route := why.Route{Target: r.Target, Via: r.Via}
		isSource := func(c gateway.Choice) bool {
			return vl2.Route{Target: c.Route.Target, Via: c.Via} == r
		}
		if i := slices.IndexFunc(choices, isSource); i >= 0 {
			route.Gateways = in.gatewaysOf(choices[i].Route)
		}
		if i := slices.IndexFunc(bindings, func(b gateway.Binding) bool { return b.Target == r.Target && b.TakesRedirects }); i >= 0 {
			route.Redirected = bindings[i].Failed.Addresses()
		}
		all = append(all, route)
	}
	reasons := map[gateway.LeftOut]why.LeftOut{
		gateway.LeftOutAsGateway: why.IsGateway, gateway.LeftOutByAudience: why.ForOthers, gateway.LeftOutInLAN: why.IsInLAN,
		gateway.LeftOutWithoutGateway: why.NoGateway, gateway.LeftOutAsCovering: why.CoversOwn,
	}
	for _, c := range choices {
		if !c.Via.IsValid() {
			r := c.Route
			all = append(all, why.Route{Target: r.Target, LeftOut: reasons[c.LeftOut], For: r.For, Gateways: in.gatewaysOf(r)})
		}
	}
	return all
}

func (in *inquiry) gatewaysOf(r *network.GatewayRoute) []admin.Gateway {
	return slices.DeleteFunc(slices.Clone(in.described.Gateways), func(g admin.Gateway) bool { return !r.HasGateway(g.Address) })
}

// isInLAN reports whether a device gets no route to an address because it is in that LAN. Only its own member can tell.
func (c *Controller) isInLAN(state *fsm.State, n *network.Entry, d *network.Device, ip netip.Addr) bool {
	return slices.ContainsFunc(c.chooser(state).Choose(n, d), func(choice gateway.Choice) bool {
		return choice.LeftOut == gateway.LeftOutInLAN && choice.Route.Target.Contains(ip)
	})
}

// pushInterrupts reports whether a push could take the routes of a device away for a moment, because this member does not know which it
// holds. A check must not do that: the user of an exit node would send to the internet directly.
func (c *Controller) pushInterrupts(state *fsm.State, n *network.Entry, d *network.Device) bool {
	record := reach.At(n.Network, d, c.date())
	seen := c.devices.get(deviceKey{n.ID, d.Address})
	plan := c.planRoutes(state, n, record, seen)
	return c.heldRoutes(seen, state, n, record, &plan).isInDoubt()
}
