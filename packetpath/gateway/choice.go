package gateway

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The gateway of a device follows from the log alone, so all members choose the same one, also without a quorum.

const (
	// nearerKm is how much nearer a gateway must be to go before one that is named earlier. Locations of IP addresses are not more exact.
	nearerKm = 100
	// togetherMS is the time within which gateways count as lost together. The cause is then more likely the way to them.
	togetherMS = 60_000
	// backTogetherMS is the same for gateways that answer again.
	backTogetherMS = 5_000
)

// candidate is a gateway that a device may use.
type candidate struct {
	Health
	address  vl1.Address
	via      netip.Addr
	isSpare  bool    // it is named after "else"
	km       float64 // from the device
	isPlaced bool    // km is known
	drops    bool    // it fails a check of the route that another gateway has passed
}

func (c *candidate) rank() int {
	if c.drops && c.works() {
		return rankNotForwarding
	}
	return c.State.rank()
}

// isNearer reports whether c is clearly nearer to the device than another candidate.
func (c *candidate) isNearer(other *candidate) bool {
	return c.isPlaced && other.isPlaced && c.km+nearerKm < other.km
}

// isBetter reports whether c goes before a candidate that is named earlier.
func (c *candidate) isBetter(earlier *candidate) bool {
	apart := c.apart(earlier.Health)
	takeTurns := c.Turn != earlier.Turn && c.isSpare == earlier.isSpare && !c.isNearer(earlier) && !earlier.isNearer(c)
	switch {
	case takeTurns && max(c.rank(), earlier.rank()) <= Back.rank(): // the end of a hold-down moves nobody
		return c.Turn < earlier.Turn
	case c.rank() != earlier.rank():
		return c.rank() < earlier.rank()
	case c.State == Down && apart > togetherMS:
		return c.Since > earlier.Since // devices stay with the last one that worked
	case c.State == Back && apart > backTogetherMS:
		return c.Since < earlier.Since // devices stay with it
	case takeTurns:
		return c.Turn < earlier.Turn
	case c.isSpare != earlier.isSpare:
		return false
	}
	return c.isNearer(earlier)
}

// best returns the gateway to use, or nil if there is no candidate. If all are down it still returns one: devices may reach a gateway that
// members do not.
func best(all []candidate) (chosen *candidate) {
	for i := range all {
		if chosen == nil || all[i].isBetter(chosen) {
			chosen = &all[i]
		}
	}
	return chosen
}

// AddressFor returns the address at which a gateway takes packets for a target. It is invalid if the gateway is out, or has none.
func AddressFor(nets *network.Set, n *network.Network, gateway vl1.Address, target netip.Prefix) netip.Addr {
	d, ok := nets.Device(n.ID, gateway)
	if !ok || !d.Authorized {
		return netip.Addr{}
	}
	for _, p := range n.Addresses(d) {
		if p.Addr().Is4() == target.Addr().Is4() {
			return p.Addr()
		}
	}
	return netip.Addr{}
}

// Site is where a device was last seen.
type Site struct {
	IPv4     netip.Addr
	IPv6     netip.Prefix // its /64
	position geo.Unit
}

// SiteOf returns the site of a device, or the zero value if the root does not know the device.
func SiteOf(state *fsm.State, a vl1.Address) (w Site) {
	var r table.Record
	if !state.PeerKeyless(a, &r) {
		return w
	}
	w.IPv4, w.position = r.V4.Addr(), r.Position
	if r.V6.IsValid() {
		w.IPv6 = netip.PrefixFrom(r.V6.Addr(), 64).Masked()
	}
	return w
}

// IsBeside reports whether two devices reach the root from one site. It may have several LANs, or be the NAT of a provider.
func (w Site) IsBeside(other Site) bool {
	return w.IPv4.IsValid() && w.IPv4 == other.IPv4 || w.IPv6.IsValid() && w.IPv6 == other.IPv6
}

// LeftOut is why a device does not get a route.
type LeftOut uint8

// The reasons for which a route is left out.
const (
	NotLeftOut LeftOut = iota
	LeftOutAsGateway
	LeftOutByAudience
	LeftOutInLAN
	LeftOutWithoutGateway // no gateway is authorized and has an address
	LeftOutAsCovering     // the range has one of which the device is a gateway
)

// Choice is what becomes of a route at one device.
type Choice struct {
	Route    *network.GatewayRoute
	Via      netip.Addr  // of the chosen gateway; invalid if the route is left out
	Gateway  vl1.Address // 0 if the route is left out
	LeftOut  LeftOut
	IsOnsite bool // the device is at the site of a gateway, so it may be in the LAN
}

// Chooser chooses the gateways of devices.
type Chooser struct {
	Networks *network.Set
	Health   *HealthTable
	Level    uint16 // the feature level of the cluster
	// SiteOf returns where a device is now.
	SiteOf func(device vl1.Address) Site
	// IsInLAN reports whether a device at the site of a gateway has an address in a subnet.
	IsInLAN func(device vl1.Address, site Site, subnet netip.Prefix) bool
	// RemovalOf returns how a device removes routes. It is called only from [network.RangesLevel] on.
	RemovalOf func(device Key) Removal
}

// Choose decides each route through gateways for a device. Routes for some devices come before those for all.
func (c *Chooser) Choose(n *network.Entry, d *network.Device) []Choice {
	choices := make([]Choice, len(n.GatewayRoutes))
	here := c.SiteOf(d.Address)
	for i := range choices {
		r := &n.GatewayRoutes[i]
		choice := &choices[i]
		choice.Route = r
		if r.HasGateway(d.Address) {
			choice.LeftOut = LeftOutAsGateway
			continue
		}
		if !isAudience(n.Network, d, r.For) {
			choice.LeftOut = LeftOutByAudience
			continue
		}
		if c.coversOwnRange(n.Network, d.Address, r.Target) {
			choice.LeftOut = LeftOutAsCovering
			continue
		}
		candidates, isOnsite := c.candidates(n.Network, r, here)
		choice.IsOnsite = isOnsite
		switch {
		case choice.IsOnsite && c.needsNoRoute(n.Network, d, here, r):
			choice.LeftOut = LeftOutInLAN
		case len(candidates) == 0:
			choice.LeftOut = LeftOutWithoutGateway
		default:
			chosen := best(candidates)
			choice.Via, choice.Gateway = chosen.via, chosen.address
		}
	}
	slices.SortStableFunc(choices, func(a, b Choice) int { return cmp.Compare(min(len(b.Route.For), 1), min(len(a.Route.For), 1)) })
	return choices
}

// candidates returns the usable gateways of a route for a device at a site, and whether a gateway is at that site.
func (c *Chooser) candidates(n *network.Network, r *network.GatewayRoute, here Site) (all []candidate, isOnsite bool) {
	for rank, a := range r.Gateways() {
		via := AddressFor(c.Networks, n, a, r.Target)
		there := c.SiteOf(a)
		if via.IsValid() || c.Level >= RedirectLevel { // a device in the LAN must not get a dead end
			isOnsite = isOnsite || (r.Target.Bits() > 0 && here.IsBeside(there))
		}
		if !via.IsValid() {
			continue
		}
		health := c.Health.Get(Key{n.ID, a})
		all = append(all, candidate{
			Health: health, address: a, via: via, isSpare: rank >= len(r.Through), drops: !health.Forwards(r.Target),
			km: geo.Km(here.position, there.position), isPlaced: here.position.Known() && there.position.Known(),
		})
	}
	return all, isOnsite
}

// ForServices returns the gateway of a route that the services of a network use, or 0. They have no site, so all members use the same one.
func (c *Chooser) ForServices(n *network.Network, r *network.GatewayRoute) vl1.Address {
	candidates, _ := c.candidates(n, r, Site{})
	if len(candidates) == 0 {
		return 0
	}
	return best(candidates).address
}

// HasRoutes reports whether a route of a network has a gateway, by address or by device.
func HasRoutes(n *network.Network) bool {
	return len(n.GatewayRoutes) > 0 || slices.ContainsFunc(n.Routes, HasGateway)
}

// Routes returns the routes that a device should have, and whether it is at the site of a gateway.
func (c *Chooser) Routes(n *network.Entry, d *network.Device) (routes []vl2.Route, isOnsite bool) {
	if !HasRoutes(n.Network) {
		return n.Routes, false
	}
	routes = c.routesByAddress(n.Network, d.Address)
	choices := c.Choose(n, d)
	for _, choice := range choices {
		isOnsite = isOnsite || choice.IsOnsite
		// A gateway must not send the packets for its range on to another one.
		servesIt := slices.ContainsFunc(choices, func(other Choice) bool {
			return other.LeftOut == LeftOutAsGateway && other.Route.Target == choice.Route.Target
		})
		if choice.Via.IsValid() && !servesIt {
			routes = append(routes, vl2.Route{Target: choice.Route.Target, Via: choice.Via})
		}
	}
	return FirstOfEachTarget(append(routes, c.deadEnds(n, d, choices)...)), isOnsite
}

// ChangesRoutes reports whether a change of a device can change the routes of the others.
func ChangesRoutes(nets *network.Set, was, d *network.Device) bool {
	n, ok := nets.Network(d.Network)
	if !ok || !n.HasGateway(d.Address) {
		return false
	}
	return was == nil || was.Authorized != d.Authorized || was.NoAutoAssign != d.NoAutoAssign || !slices.Equal(was.Addresses, d.Addresses)
}

func isAudience(n *network.Network, d *network.Device, words []string) bool {
	return len(words) == 0 || reach.MeansAny(n, words, d)
}

// HasGateway reports whether a route leads through a gateway.
func HasGateway(r vl2.Route) bool { return r.Via.IsValid() }

// FirstOfEachTarget drops the routes that clients ignore. They would conflict with the first one for ever.
func FirstOfEachTarget(routes []vl2.Route) []vl2.Route {
	kept := make([]vl2.Route, 0, len(routes))
	for _, r := range routes {
		if !slices.ContainsFunc(kept, func(first vl2.Route) bool { return first.Target == r.Target }) {
			kept = append(kept, r)
		}
	}
	return kept
}

// IsSettled reports whether every member has given the devices of a network the same gateways since a time, in ms since 1970, unless the
// routes were changed. That is not so if a gateway has failed or returned, or if the choice depends on where a device is.
func (c *Chooser) IsSettled(n *network.Entry, since int64) bool {
	for i := range n.GatewayRoutes {
		gateways := n.GatewayRoutes[i].Gateways()
		if len(gateways) < 2 {
			continue
		}
		var positions []geo.Unit
		for _, a := range gateways {
			if h := c.Health.Get(Key{n.ID, a}); h.Failures > 0 && h.Since > since {
				return false
			}
			here := c.SiteOf(a).position
			if !here.Known() {
				continue
			}
			if slices.ContainsFunc(positions, func(other geo.Unit) bool { return geo.Km(here, other) > nearerKm }) {
				return false
			}
			positions = append(positions, here)
		}
	}
	return true
}
