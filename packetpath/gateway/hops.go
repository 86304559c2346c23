package gateway

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// RedirectLevel is the feature level from which all devices get next hops, with rules that bind these to the chosen gateways.
const RedirectLevel = 7

// Flags of the routes whose via is not the address of a gateway. Clients ignore them.
const (
	FlagNextHop uint16 = 1 << 15
	FlagDeadEnd uint16 = 1 << 14 // it stands for a route without a usable gateway
)

// Hop is the virtual next hop of the routes to a range.
type Hop struct {
	Target  netip.Prefix
	Address netip.Addr
	// Routable is the second address of a next hop in IPv6, from [RedirectLevel] on: see [nexthop.Routable].
	Routable netip.Addr
}

// Addresses returns the one or two addresses of a next hop.
func (h Hop) Addresses() []netip.Addr {
	if h.Routable.IsValid() {
		return []netip.Addr{h.Address, h.Routable}
	}
	return []netip.Addr{h.Address}
}

// Hops returns the next hops that the routes of a network use at a feature level.
func Hops(n *network.Network, level uint16) (hops []Hop) {
	if level < network.NextHopLevel {
		return nil
	}
	for i := range n.GatewayRoutes {
		target := n.GatewayRoutes[i].Target
		hop := Hop{Target: target, Address: n.NextHop(target)}
		if level >= RedirectLevel && target.Addr().Is6() {
			hop.Routable = nexthop.Routable(n.ID, target)
		}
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
		if target.Addr().Is6() { // also below [RedirectLevel], so that the gateway needs no second visit
			hops = append(hops, nexthop.Routable(id, target))
		}
		if source, _ := forecast.Prober(target.Addr()); source.IsValid() && !slices.Contains(probers, source) {
			probers = append(probers, source)
		}
	}
	return hops, probers
}

// GatewaysTo returns the gateways of all routes to a range, ascending.
func GatewaysTo(n *network.Network, target netip.Prefix) (all []vl1.Address) {
	for i := range n.GatewayRoutes {
		if r := &n.GatewayRoutes[i]; r.Target == target {
			all = append(all, r.Gateways()...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// AllowsRedirects reports whether the devices of a network may send frames to a gateway that have the MAC of another one. The sender
// does not apply the rules to such a frame, so these must give the same result at the gateway.
func AllowsRedirects(n *network.Network, level uint16) bool {
	return level >= RedirectLevel && reach.ReceiverSuffices(n)
}

// Binding is the gateway that has a next hop for one device.
type Binding struct {
	Hop     netip.Addr
	Gateway vl1.Address // 0: no gateway can be used

	Target         netip.Prefix
	TakesRedirects bool // Gateway is not known to drop the frames that have the MAC of another one
}

// Others returns the other gateways to the target. They are not a field, because programs compare bindings.
func (b Binding) Others(n *network.Network) []vl1.Address {
	return slices.DeleteFunc(GatewaysTo(n, b.Target), func(a vl1.Address) bool { return a == b.Gateway })
}

// Bindings returns the gateways behind the next hops of a device.
func (c *Chooser) Bindings(n *network.Entry, d *network.Device) (all []Binding) {
	choices, allowsRedirects := c.Choose(n, d), AllowsRedirects(n.Network, c.Level)
	for _, hop := range Hops(n.Network, c.Level) {
		binding, isBound := Binding{Target: hop.Target}, false
		for _, choice := range choices {
			if choice.Route.Target == hop.Target && binding.Gateway == 0 {
				binding.Gateway = choice.Gateway
				isBound = isBound || choice.Gateway != 0 || choice.LeftOut == LeftOutWithoutGateway
			}
		}
		if !isBound {
			continue
		}
		binding.TakesRedirects = allowsRedirects && !c.Health.Get(Key{n.ID, binding.Gateway}).Failing.Has(CheckRedirect, hop.Target)
		for _, ip := range hop.Addresses() {
			binding.Hop = ip
			all = append(all, binding)
		}
	}
	return all
}

// deadEnds returns the routes that have no usable gateway. They stay and lead nowhere, because without them devices would send the packets
// to their own routers. Below [RedirectLevel], only default routes stay.
func (c *Chooser) deadEnds(n *network.Entry, d *network.Device, choices []Choice) (routes []vl2.Route) {
	if c.Level < network.NextHopLevel {
		return nil
	}
	for _, choice := range choices {
		target := choice.Route.Target
		servesIt := slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool {
			return r.Target == target && r.HasGateway(d.Address)
		})
		stays := target.Bits() == 0 || c.Level >= RedirectLevel
		if stays && choice.LeftOut == LeftOutWithoutGateway && !servesIt {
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
