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

	// The following are set from [gateway.RedirectLevel] on: see hop_redirects.go.
	takesRedirects bool         // the device is a gateway, and its client must take frames for other MACs
	bindings       [][]vl2.Rule // for each next hop that the device uses
}

const (
	etherARP               = 0x0806
	neighbourSolicitation  = 135
	neighbourAdvertisement = 136
	minRuleBytes           = 2  // an action
	roomForCheck           = 48 // rules that the bindings leave to network why
)

// hopConfigOf returns the additions for a device.
//
// The rules come before those of the network, which are written without the root in mind. They pass only what next hops and probes need.
func hopConfigOf(n *network.Network, level uint16, to *recipient, root vl1.Address) (c hopConfig) {
	hops, device := gateway.Hops(n, level), to.id.Address
	if len(hops) == 0 {
		return c
	}
	fromRoot, toRoot := vl2.Rule{Type: vl2.MatchSource, Address: root}, vl2.Rule{Type: vl2.MatchDest, Address: root}
	orToRoot := toRoot
	orToRoot.Or = true
	c.rules = []vl2.Rule{fromRoot, orToRoot, isARP, acceptFrame}
	if slices.ContainsFunc(hops, func(hop gateway.Hop) bool { return hop.Address.Is6() }) {
		for _, message := range []uint32{neighbourSolicitation, neighbourAdvertisement} {
			c.rules = append(c.rules, fromRoot, orToRoot, vl2.Rule{Type: vl2.MatchICMP, Value: message}, acceptFrame)
		}
	}
	served := gateway.HopsServedBy(n, hops, device)
	for _, hop := range served {
		c.owned = append(c.owned, hostPrefix(hop.Address))
		if hop.Routable.IsValid() {
			c.owned = append(c.owned, hostPrefix(hop.Routable))
		}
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
		c.rules = append(c.rules, fromRoot, vl2.Rule{Type: from, Prefix: hostPrefix(source)}, acceptFrame)
		c.rules = append(c.rules, toRoot, vl2.Rule{Type: to, Prefix: hostPrefix(source)}, acceptFrame)
	}
	c.takesRedirects = len(served) > 0 && !to.plain && !to.record.Bridge && gateway.AllowsRedirects(n, level)
	if c.takesRedirects {
		c.rules = append(c.rules, foreignMACRules(n, served, device, root)...)
	}
	if len(to.bindings) > 0 {
		builder := hopRules{network: n, root: root, routes: to.routes.routes, own: n.Addresses(to.record)}
		c.bindings = builder.of(to.bindings)
	}
	return c
}

func hostPrefix(ip netip.Addr) netip.Prefix { return netip.PrefixFrom(ip, ip.BitLen()) }

// withRoutes returns the routes of a configuration.
func (c *hopConfig) withRoutes(routes []vl2.Route) []vl2.Route {
	all := append(slices.Clip(routes), c.routes...)
	return all[:min(len(all), vl2.MaxRoutes)]
}

// rulesBefore returns the rules that come before those of the network. Without room for all, it leaves out the bindings of some next
// hops, which then follow the announcements of the root. If not even the others fit, the rules of the network decide alone.
func (c *hopConfig) rulesBefore(encoded []byte) []vl2.Rule {
	if len(c.rules) == 0 {
		return nil
	}
	all := slices.Concat(c.rules, slices.Concat(c.bindings...))
	if len(encoded)/minRuleBytes+len(all)+roomForCheck <= vl2.MaxRules {
		return all
	}
	rules, _ := vl2.DecodeRules(encoded) // the log accepts only valid rules
	room := vl2.MaxRules - len(rules)
	if len(c.rules) > room {
		return nil
	}
	all = all[:len(c.rules)]
	for _, binding := range c.bindings {
		if len(all)+len(binding)+roomForCheck <= room {
			all = append(all, binding...)
		}
	}
	return all
}

// asBridge returns the specialists with a device as a bridge. Only the client of a bridge takes frames for another MAC. The other devices
// do not get this entry, so they accept nothing more from it.
func asBridge(specialists []vl2.Specialist, device vl1.Address) []vl2.Specialist {
	if i := slices.Index(specialists, vl2.Relay|vl2.Specialist(device)); i >= 0 {
		specialists[i] |= vl2.Bridge
	} else if len(specialists) < vl2.MaxSpecialists {
		specialists = append(specialists, vl2.Bridge|vl2.Specialist(device))
	}
	return specialists
}
