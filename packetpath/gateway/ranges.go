package gateway

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Members of feature level 5 do not have these decisions. All members must give a device the same routes, so they begin with
// [network.RangesLevel].

// Covers reports whether a route to one range would also take the packets for another. A default route does not count: a device uses it
// only if its owner wants that, and would send to the internet directly without it.
func Covers(route, other netip.Prefix) bool {
	return route.Bits() > 0 && route.Bits() <= other.Bits() && route.Overlaps(other)
}

// CoveredRange returns a range of which a device is a gateway, and which a route to a target covers. The gateway may reach that range by
// its default route. With the other route, it would send the packets back into the network.
func CoveredRange(n *network.Network, device vl1.Address, target netip.Prefix) (own netip.Prefix, ok bool) {
	for i := range n.GatewayRoutes {
		if r := &n.GatewayRoutes[i]; Covers(target, r.Target) && r.HasGateway(device) {
			return r.Target, true
		}
	}
	return own, false
}

func (c *Chooser) coversOwnRange(n *network.Network, device vl1.Address, target netip.Prefix) bool {
	_, covers := CoveredRange(n, device, target)
	return c.Level >= network.RangesLevel && covers
}

// routesByAddress returns the subnets of a network, and the routes via an address that a device gets.
func (c *Chooser) routesByAddress(n *network.Network, device vl1.Address) []vl2.Route {
	isLeftOut := func(r vl2.Route) bool { return HasGateway(r) && c.coversOwnRange(n, device, r.Target) }
	return slices.DeleteFunc(slices.Clone(n.Routes), isLeftOut)
}

// needsNoRoute reports whether a device at the site of a gateway is in the LAN of a route, and can do without the route.
func (c *Chooser) needsNoRoute(n *network.Network, d *network.Device, here Site, r *network.GatewayRoute) bool {
	if c.Level < network.RangesLevel {
		return c.IsInLAN(d.Address, here, r.Target)
	}
	isNamed := func(words []string) bool { return len(words) > 0 && isAudience(n, d, words) }
	// Where the range is also the subnet of a device, the system prefers its own route. So it does no harm to keep ours.
	removal, isSubnet := c.RemovalOf(Key{n.ID, d.Address}), slices.Contains(r.Subnets(), r.Target)
	switch {
	case isNamed(r.Outside), isSubnet && removal == RemovalByRange:
		return false
	case isNamed(r.Inside):
		return true
	case isSubnet && removal == RemovalUnknown:
		return false
	}
	return slices.ContainsFunc(r.Subnets(), func(subnet netip.Prefix) bool { return c.IsInLAN(d.Address, here, subnet) })
}

// Removal is how a client removes a route from its system.
type Removal uint32

// The kinds of [Removal].
const (
	RemovalUnknown Removal = iota // clients before 1.14.1 do not name their system
	RemovalExact
	// RemovalByRange is that of macOS and the BSDs. If the device is in a LAN with the same range, it loses the route to that LAN.
	RemovalByRange
)

// RemovalOn returns the removal on a system such as macos/arm64.
func RemovalOn(system string) Removal {
	switch name, _, _ := strings.Cut(system, "/"); name {
	case "", "unknown":
		return RemovalUnknown
	case "macos", "bsd":
		return RemovalByRange
	default:
		return RemovalExact
	}
}

// MayBeOwnSubnet reports whether a route has a gateway, and a range of a size that LANs have.
func MayBeOwnSubnet(r vl2.Route) bool {
	if r.Target.Addr().Is4() {
		return HasGateway(r) && r.Target.Bits() >= 20 && !r.Target.IsSingleIP()
	}
	return HasGateway(r) && r.Target.Bits() == 64
}

// KeepOwnSubnets returns the wanted routes, but with those of the held ones that may lead to the LAN of the device itself. Another gateway
// would need a removal, too, so the held one stays. The device does not use such a route.
func KeepOwnSubnets(held, wanted []vl2.Route, mayBeIn func(netip.Prefix) bool) []vl2.Route {
	routes := slices.Clone(wanted)
	for _, r := range held {
		if !MayBeOwnSubnet(r) || !mayBeIn(r.Target) {
			continue
		}
		switch i := slices.IndexFunc(routes, func(w vl2.Route) bool { return w.Target == r.Target }); {
		case i >= 0 && HasGateway(routes[i]):
			routes[i] = r
		case i < 0 && len(routes) < vl2.MaxRoutes:
			routes = append(routes, r)
		}
	}
	return routes
}

// SiteAt returns the site of a public address.
func SiteAt(ip netip.Addr) Site {
	ip = ip.Unmap()
	if ip.Is6() {
		return Site{IPv6: netip.PrefixFrom(ip, 64).Masked()}
	}
	return Site{IPv4: ip}
}

// IsKnown reports whether the site has an address.
func (w Site) IsKnown() bool { return w.IPv4.IsValid() || w.IPv6.IsValid() }

// String returns the public address of the site, for a message.
func (w Site) String() string {
	switch {
	case w.IPv4.IsValid():
		return w.IPv4.String()
	case w.IPv6.IsValid():
		return w.IPv6.String()
	}
	return "an unknown address"
}
