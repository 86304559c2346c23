package gateway

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Flags of the routes whose via is not the address of a gateway. Clients ignore them.
const (
	FlagNextHop uint16 = 1 << 15
	FlagDeadEnd uint16 = 1 << 14 // it stands for a default route without a gateway
)

// Hop is the virtual next hop of the routes to a range.
type Hop struct {
	Target  netip.Prefix
	Address netip.Addr
}

// Hops returns the next hops that the routes of a network use at a feature level.
func Hops(n *network.Network, level uint16) (hops []Hop) {
	if level < network.NextHopLevel {
		return nil
	}
	for i := range n.GatewayRoutes {
		target := n.GatewayRoutes[i].Target
		hop := Hop{target, n.NextHop(target)}
		isHidden := slices.ContainsFunc(n.Routes, func(r vl2.Route) bool { return r.Target == target })
		if hop.Address.IsValid() && !isHidden && !slices.Contains(hops, hop) {
			hops = append(hops, hop)
		}
	}
	return hops
}

// HopsServedBy returns the next hops for which a gateway answers.
func HopsServedBy(n *network.Network, hops []Hop, gateway vl1.Address) []Hop {
	return slices.DeleteFunc(slices.Clone(hops), func(hop Hop) bool {
		return !slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool {
			return r.Target == hop.Target && r.HasGateway(gateway)
		})
	})
}

// AddressesFor returns the next hops that a new gateway to some ranges must answer for, and the addresses from which it is probed.
func AddressesFor(state *fsm.State, id vl2.NetworkID, targets []netip.Prefix) (hops, probers []netip.Addr) {
	n, exists := state.Networks.Network(id)
	if !exists || len(targets) == 0 || state.Feature() < network.NextHopLevel {
		return nil, nil
	}
	forecast := state.Networks.WithHopsFor(n.Network, targets)
	for _, target := range targets {
		if hop := forecast.NextHop(target); hop.IsValid() {
			hops = append(hops, hop)
		}
		if source, _ := forecast.Prober(target.Addr()); source.IsValid() && !slices.Contains(probers, source) {
			probers = append(probers, source)
		}
	}
	return hops, probers
}

// Binding is the gateway that has a next hop for one device.
type Binding struct {
	Hop     netip.Addr
	Gateway vl1.Address // 0: no gateway can be used
}

// Bindings returns the gateways behind the next hops of a device.
func (c *Chooser) Bindings(n *network.Entry, d *network.Device) (all []Binding) {
	choices := c.Choose(n, d)
	for _, hop := range Hops(n.Network, c.Level) {
		binding, isBound := Binding{Hop: hop.Address}, false
		for _, choice := range choices {
			if choice.Route.Target == hop.Target && binding.Gateway == 0 {
				binding.Gateway = choice.Gateway
				isBound = isBound || choice.Gateway != 0 || choice.LeftOut == LeftOutWithoutGateway
			}
		}
		if isBound {
			all = append(all, binding)
		}
	}
	return all
}

// deadEnds returns the default routes that have no usable gateway. They stay and lead nowhere, because without them the users of an exit
// node would send to the internet directly.
func (c *Chooser) deadEnds(n *network.Entry, d *network.Device, choices []Choice) (routes []vl2.Route) {
	if c.Level < network.NextHopLevel {
		return nil
	}
	for _, choice := range choices {
		target := choice.Route.Target
		isExitNode := slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool {
			return r.Target == target && r.HasGateway(d.Address)
		})
		if target.Bits() == 0 && choice.LeftOut == LeftOutWithoutGateway && !isExitNode {
			routes = append(routes, DeadEnd(n.Network, d, target))
		}
	}
	return routes
}

// DeadEnd returns a route that leads nowhere. Its via is the source of probes, for which the root answers only to gateways. In a full
// subnet, it is the first address of that, which no machine has.
func DeadEnd(n *network.Network, d *network.Device, target netip.Prefix) vl2.Route {
	_, via := n.Prober(target.Addr())
	for _, own := range n.Addresses(d) {
		if !via.IsValid() && own.Addr().Is4() {
			via = own.Masked().Addr()
		}
	}
	return vl2.Route{Target: target, Via: via, Flags: FlagDeadEnd}
}
