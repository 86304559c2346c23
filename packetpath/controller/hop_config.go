package controller

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// hopConfig is what next hops and probes add to the configuration of a device. The zero value adds nothing.
type hopConfig struct {
	routes []vl2.Route // from a gateway back to the source of probes in IPv6
	owned  []netip.Prefix
	rules  []vl2.Rule
}

const (
	etherARP               = 0x0806
	neighbourSolicitation  = 135
	neighbourAdvertisement = 136
	minRuleBytes           = 2 // an action
)

// hopConfigOf returns the additions for a device.
//
// The rules come before those of the network, which are written without the root in mind. They pass only what next hops and probes need,
// and only between the device and the root.
func hopConfigOf(n *network.Network, level uint16, device, root vl1.Address) (c hopConfig) {
	hops := gateway.Hops(n, level)
	if len(hops) == 0 {
		return c
	}
	accept := vl2.Rule{Type: vl2.ActionAccept}
	fromRoot, toRoot := vl2.Rule{Type: vl2.MatchSource, Address: root}, vl2.Rule{Type: vl2.MatchDest, Address: root}
	orToRoot := toRoot
	orToRoot.Or = true
	c.rules = []vl2.Rule{fromRoot, orToRoot, {Type: vl2.MatchEtherType, Value: etherARP}, accept}
	if slices.ContainsFunc(hops, func(hop gateway.Hop) bool { return hop.Address.Is6() }) {
		for _, message := range []uint32{neighbourSolicitation, neighbourAdvertisement} {
			c.rules = append(c.rules, fromRoot, orToRoot, vl2.Rule{Type: vl2.MatchICMP, Value: message}, accept)
		}
	}
	for _, hop := range gateway.HopsServedBy(n, hops, device) {
		c.owned = append(c.owned, hostPrefix(hop.Address))
	}
	for _, like := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		source, link := n.Prober(like)
		isServed := func(r network.GatewayRoute) bool { return r.Target.Addr().Is4() == like.Is4() && r.HasGateway(device) }
		if !source.IsValid() || !slices.ContainsFunc(n.GatewayRoutes, isServed) {
			continue
		}
		from, to := vl2.MatchIPv4Source, vl2.MatchIPv4Dest
		if source.Is6() {
			from, to = vl2.MatchIPv6Source, vl2.MatchIPv6Dest
			c.routes = append(c.routes, vl2.Route{Target: hostPrefix(source), Via: link})
		}
		c.rules = append(c.rules, fromRoot, vl2.Rule{Type: from, Prefix: hostPrefix(source)}, accept)
		c.rules = append(c.rules, toRoot, vl2.Rule{Type: to, Prefix: hostPrefix(source)}, accept)
	}
	return c
}

func hostPrefix(ip netip.Addr) netip.Prefix { return netip.PrefixFrom(ip, ip.BitLen()) }

// withRoutes returns the routes of a configuration.
func (c *hopConfig) withRoutes(routes []vl2.Route) []vl2.Route {
	all := append(slices.Clip(routes), c.routes...)
	return all[:min(len(all), vl2.MaxRoutes)]
}

// withRules returns the rules of a configuration. If the additions do not fit, the rules of the network decide alone.
func (c *hopConfig) withRules(encoded []byte) []byte {
	if len(c.rules) == 0 {
		return encoded
	}
	if mayBeTooMany := len(encoded)/minRuleBytes+len(c.rules) > vl2.MaxRules; mayBeTooMany {
		rules, _ := vl2.DecodeRules(encoded) // the log accepts only valid rules
		if len(rules)+len(c.rules) > vl2.MaxRules {
			return encoded
		}
	}
	return append(vl2.AppendRules(nil, c.rules), encoded...)
}
