package controller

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
	gatewayHealth
	address  vl1.Address
	via      netip.Addr
	isSpare  bool    // it is named after "else"
	km       float64 // from the device
	isPlaced bool    // km is known
}

// isBetter reports whether c goes before a candidate that is named earlier.
func (c *candidate) isBetter(earlier *candidate) bool {
	apart := c.apart(earlier.gatewayHealth)
	switch {
	case c.State.rank() != earlier.State.rank():
		return c.State.rank() < earlier.State.rank()
	case c.State == gatewayDown && apart > togetherMS:
		return c.Since > earlier.Since // devices stay with the last one that worked
	case c.State == gatewayBack && apart > backTogetherMS:
		return c.Since < earlier.Since // devices stay with it
	case c.isSpare != earlier.isSpare:
		return false
	}
	return c.isPlaced && earlier.isPlaced && c.km+nearerKm < earlier.km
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

// viaOf returns the address at which a gateway takes packets for a target. It is invalid if the gateway is out, or has none.
func viaOf(nets *network.Set, n *network.Network, gateway vl1.Address, target netip.Prefix) netip.Addr {
	d, ok := nets.Device(n.ID, gateway)
	if !ok || !d.Authorized {
		return netip.Addr{}
	}
	all := addressesIn(n, d, familyOf(target.Addr()))
	if len(all) == 0 {
		return netip.Addr{}
	}
	return all[0]
}

// whereabouts is where a device was last seen.
type whereabouts struct {
	v4       netip.Addr
	v6       netip.Prefix // its /64
	position geo.Unit
}

func whereaboutsOf(state *fsm.State, a vl1.Address) (w whereabouts) {
	var r table.Record
	if !state.PeerKeyless(a, &r) {
		return w
	}
	w.v4, w.position = r.V4.Addr(), r.Position
	if r.V6.IsValid() {
		w.v6 = netip.PrefixFrom(r.V6.Addr(), 64).Masked()
	}
	return w
}

// isBeside reports whether two devices reach the root from one site. It may have several LANs, or be the NAT of a provider.
func (w whereabouts) isBeside(other whereabouts) bool {
	return w.v4.IsValid() && w.v4 == other.v4 || w.v6.IsValid() && w.v6 == other.v6
}

// leftOut is why a device does not get a route.
type leftOut uint8

const (
	notLeftOut leftOut = iota
	leftOutAsGateway
	leftOutByAudience
	leftOutInLAN
	leftOutWithoutGateway // no gateway is authorized and has an address
)

// routeChoice is what becomes of a route at one device.
type routeChoice struct {
	route    *network.GatewayRoute
	gateway  *candidate // nil: it is left out
	leftOut  leftOut
	isOnsite bool // the device is at the site of a gateway, so it may be in the LAN
}

// chooseGateways decides each route through gateways for a device. Routes for some devices come before those for all.
func (c *Controller) chooseGateways(state *fsm.State, n *network.Entry, d *network.Device) []routeChoice {
	choices := make([]routeChoice, len(n.GatewayRoutes))
	health, here := c.gatewayHealth(state), whereaboutsOf(state, d.Address)
	for i := range choices {
		r := &n.GatewayRoutes[i]
		choice := &choices[i]
		choice.route = r
		if r.HasGateway(d.Address) {
			choice.leftOut = leftOutAsGateway
			continue
		}
		if !isAudience(n.Network, d, r.For) {
			choice.leftOut = leftOutByAudience
			continue
		}
		var candidates []candidate
		for rank, a := range r.Gateways() {
			via := viaOf(state.Networks, n.Network, a, r.Target)
			if !via.IsValid() {
				continue
			}
			there := whereaboutsOf(state, a)
			choice.isOnsite = choice.isOnsite || r.Target.Bits() > 0 && here.isBeside(there)
			candidates = append(candidates, candidate{
				gatewayHealth: health[deviceKey{n.ID, a}], address: a, via: via, isSpare: rank >= len(r.Through),
				km: geo.Km(here.position, there.position), isPlaced: here.position.Known() && there.position.Known(),
			})
		}
		switch {
		case len(candidates) == 0:
			choice.leftOut = leftOutWithoutGateway
		case choice.isOnsite && c.lans.isIn(d.Address, here, r.Target):
			choice.leftOut = leftOutInLAN
		default:
			choice.gateway = best(candidates)
		}
	}
	slices.SortStableFunc(choices, func(a, b routeChoice) int { return cmp.Compare(min(len(b.route.For), 1), min(len(a.route.For), 1)) })
	return choices
}

// hasGatewayRoutes reports whether a route of a network has a gateway, by address or by device.
func hasGatewayRoutes(n *network.Network) bool {
	return len(n.GatewayRoutes) > 0 || slices.ContainsFunc(n.Routes, hasGateway)
}

// routesOf returns the routes that a device should have, and whether it is at the site of a gateway.
func (c *Controller) routesOf(state *fsm.State, n *network.Entry, d *network.Device) (routes []vl2.Route, isOnsite bool) {
	if !hasGatewayRoutes(n.Network) {
		return n.Routes, false
	}
	routes = slices.Clone(n.Routes)
	choices := c.chooseGateways(state, n, d)
	for _, choice := range choices {
		isOnsite = isOnsite || choice.isOnsite
		// A gateway must not send the packets for its range on to another one.
		servesIt := slices.ContainsFunc(choices, func(other routeChoice) bool {
			return other.leftOut == leftOutAsGateway && other.route.Target == choice.route.Target
		})
		if choice.gateway != nil && !servesIt {
			routes = append(routes, vl2.Route{Target: choice.route.Target, Via: choice.gateway.via})
		}
	}
	return firstOfEachTarget(routes), isOnsite
}

// OffersExitNode reports whether a device gets a default route. Clients use it only after their owner has allowed that.
func (c *Controller) OffersExitNode(id vl2.NetworkID, a vl1.Address) bool {
	state := c.view.State()
	n, ok := state.Networks.Network(id)
	if !ok {
		return false
	}
	d := storedDevice(state.Networks, id, a)
	routes, _ := c.routesOf(state, n, d)
	return slices.ContainsFunc(routes, func(r vl2.Route) bool {
		return r.Target.Bits() == 0 && hasGateway(r) && !slices.Contains(d.Addresses, r.Via)
	})
}

// changesGateway reports whether a change of a device can change the routes of the others.
func changesGateway(nets *network.Set, was, d *network.Device) bool {
	n, ok := nets.Network(d.Network)
	if !ok || !n.HasGateway(d.Address) {
		return false
	}
	return was == nil || was.Authorized != d.Authorized || was.NoAutoAssign != d.NoAutoAssign || !slices.Equal(was.Addresses, d.Addresses)
}

func isAudience(n *network.Network, d *network.Device, words []string) bool {
	return len(words) == 0 || slices.ContainsFunc(words, func(word string) bool { return reach.Means(n, word, d) })
}
