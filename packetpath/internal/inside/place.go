package inside

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// Place is where an address lies inside a network.
type Place struct {
	Range    netip.Prefix          // the subnet of the network, or the target of the route
	IsRouted bool                  // the address is behind a gateway
	Device   vl1.Address           // the device that has the address, or the gateway of a plain route; 0: see Route
	Route    *network.GatewayRoute // the route through gateways that leads to the address, or nil
}

// Locate returns the place of an address that a device has, or that lies behind a gateway. An address that only an exit node leads to is
// not inside, because members have their own access to the internet. Locate does not allocate.
func Locate(set *network.Set, n *network.Network, ip netip.Addr) (p Place, isInside bool) {
	const shortestLAN = 2 // the routes to an exit node have 0 or 1 bits
	var via netip.Addr
	for i := range n.Routes {
		if r := &n.Routes[i]; r.Target.Contains(ip) && r.Target.Bits() > p.Range.Bits() {
			p.Range, via = r.Target, r.Via
		}
	}
	if holder, isHeld := set.Holder(n.ID, ip); isHeld {
		p.Device = holder
		return p, holder != 0
	}
	if owner, isComputed := n.ID.OwnerOf(ip); isComputed && (n.RFC4193 || n.SixPlane) {
		return Place{Device: owner}, true
	}
	for i := range n.GatewayRoutes {
		r := &n.GatewayRoutes[i]
		isForMore := p.Route != nil && r.Target == p.Range && len(p.Route.For) > 0 && len(r.For) == 0
		if isForMore || (r.Target.Contains(ip) && r.Target.Bits() > p.Range.Bits()) {
			p.Range, p.Route = r.Target, r
		}
	}
	if p.Route == nil && via.IsValid() {
		p.Device, _ = set.Holder(n.ID, via) // without one, the gateway is unknown
	}
	p.IsRouted = p.Route != nil || p.Device != 0
	return p, p.IsRouted && p.Range.Bits() >= shortestLAN
}

// Has reports whether a device has the address, or is one of its gateways.
func (p *Place) Has(device vl1.Address) bool {
	return device == p.Device || (p.Route != nil && p.Route.HasGateway(device))
}

// Source returns the address from which a service connects to the place, or why it cannot.
func (p *Place) Source(set *network.Set, n *network.Network, s *network.Service, protocol uint8, to netip.AddrPort) (netip.Addr, error) {
	i := slices.IndexFunc(s.Addresses, func(ip netip.Addr) bool { return ip.Is4() == to.Addr().Is4() })
	if i < 0 {
		return netip.Addr{}, fmt.Errorf("service %s has no address of that IP version: add one with --address", s.Name)
	}
	if err := p.checkPath(set, n); err != nil {
		return netip.Addr{}, err
	}
	acl, _ := reach.Policy(n) // one with a mistake allows nothing
	if acl == nil {
		return s.Addresses[i], nil
	}
	target, word := policy.Endpoint{Host: to.Addr()}, to.Addr().String()
	if !p.IsRouted {
		d := set.DeviceOrEmpty(n.ID, p.Device)
		target, word = policy.Endpoint{Device: reach.Device(d)}, cmp.Or(d.Name, d.Address.String())
		if network.CheckLabel(word) != nil {
			word = strconv.Quote(word)
		}
	}
	port := policy.Ports{Protocol: policy.TCP, First: to.Port(), Last: to.Port()}
	if protocol == network.UDP {
		port.Protocol = policy.UDP
	}
	if !acl.Granted(acl.Party(policy.Endpoint{Service: s.Addresses[i]}), acl.Party(target)).Contains(policy.PortSetOf(port)) {
		return netip.Addr{}, fmt.Errorf("the policy lacks the sentence: %s reaches %s on %s/%d", s.Name, word, port.Protocol, to.Port())
	}
	return s.Addresses[i], nil
}

// checkPath returns why no device takes the packets for a place.
func (p *Place) checkPath(set *network.Set, n *network.Network) error {
	isIn := func(a vl1.Address) bool { return set.DeviceOrEmpty(n.ID, a).Authorized }
	isRival := func(r network.GatewayRoute) bool {
		return r.Target == p.Range && !slices.ContainsFunc(r.Gateways(), p.Route.HasGateway)
	}
	switch {
	case p.Route == nil && !isIn(p.Device):
		return fmt.Errorf("device %s is not authorized", p.Device)
	case p.Route == nil:
		return nil
	case !slices.ContainsFunc(p.Route.Gateways(), isIn):
		return fmt.Errorf("no gateway to %s is authorized", p.Range)
	case len(p.Route.For) > 0 && slices.ContainsFunc(n.GatewayRoutes, isRival):
		return fmt.Errorf("several sites have the range %s: add a narrower route to this address", p.Range)
	}
	return nil
}
