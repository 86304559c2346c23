package netadmin

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file warns of ranges that meet: one range at two sites, and a range within another.

// isAmbiguous reports whether different LANs may have a range.
func isAmbiguous(target netip.Prefix) bool {
	return target.Bits() > 0 && vl1.ScopeOf(target.Addr()) != vl1.ScopeGlobal
}

// elsewhere returns "pi1 at 192.0.2.1" for some gateways, or "" if there is none or one of them is at the site.
func elsewhere(state *fsm.State, n *network.Network, gateways []vl1.Address, site gateway.Site) string {
	var texts []string
	for _, a := range gateways {
		there := gateway.SiteOf(state, a)
		if there.IsBeside(site) {
			return ""
		}
		texts = append(texts, fmt.Sprintf("%s at %s", gatewayName(state.Networks, n, a), there))
	}
	return strings.Join(texts, ", ")
}

// GatewaysElsewhere names the gateways of a route to a private range that a device would join, if none of them is known to be at its site.
// Otherwise it returns "".
func GatewaysElsewhere(state *fsm.State, n *network.Network, target netip.Prefix, device vl1.Address, site gateway.Site) string {
	for i := range n.GatewayRoutes {
		r := &n.GatewayRoutes[i]
		if r.Target != target || !isAmbiguous(target) || r.HasGateway(device) {
			continue
		}
		if others := elsewhere(state, n, r.Gateways(), site); others != "" {
			return others
		}
	}
	return ""
}

// rangeEffects returns the effects of a change that depend on more than the networks: on where the gateways are, and on the feature level.
func rangeEffects(before, after *fsm.State, id vl2.NetworkID) []admin.Effect {
	n, exists := after.Networks.Network(id)
	if !exists || len(n.GatewayRoutes) == 0 {
		return nil
	}
	old := &network.Network{}
	if was, existed := before.Networks.Network(id); existed {
		old = was.Network
	}
	var list effectList
	for i := range n.GatewayRoutes {
		list.addOtherSites(after, old, n.Network, &n.GatewayRoutes[i])
	}
	if after.Feature() >= network.RangesLevel {
		list.addCoveringRoutes(after.Networks, old, n.Network)
	}
	return list.finish()
}

// addOtherSites names the new gateways of a route that are not at the site of another one.
func (l *effectList) addOtherSites(state *fsm.State, old, n *network.Network, r *network.GatewayRoute) {
	if !isAmbiguous(r.Target) {
		return
	}
	var confirmed []vl1.Address
	for i := range old.GatewayRoutes {
		if was := &old.GatewayRoutes[i]; was.Target == r.Target {
			stayed := slices.DeleteFunc(was.Gateways(), func(a vl1.Address) bool { return !r.HasGateway(a) })
			if len(stayed) > len(confirmed) {
				confirmed = stayed
			}
		}
	}
	for _, a := range r.Gateways() {
		if slices.Contains(confirmed, a) {
			continue
		}
		site := gateway.SiteOf(state, a)
		if !site.IsKnown() {
			continue // a network file may name devices that have not come yet
		}
		if others := elsewhere(state, n, confirmed, site); others != "" {
			const text = "the gateways to %s have different public addresses: %s at %s, but %s; " +
				"unless they are in the same LAN, a failover leads devices to other machines"
			l.addf("gateway-sites", r.Target, text, r.Target, gatewayName(state.Networks, n, a), site, others)
		}
		confirmed = append(confirmed, a)
	}
}

// targetsWithGateway returns the range of each route through a device or via an address, once.
func targetsWithGateway(n *network.Network) (all []netip.Prefix) {
	for _, r := range n.Routes {
		if gateway.HasGateway(r) {
			all = append(all, r.Target)
		}
	}
	for i := range n.GatewayRoutes {
		all = append(all, n.GatewayRoutes[i].Target)
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return slices.Compact(all)
}

const coveringText = "%s does not get the route to %s, because that covers its own range %s"

// addCoveringRoutes names the gateways that a change keeps from a wider route.
func (l *effectList) addCoveringRoutes(nets *network.Set, old, n *network.Network) {
	oldTargets, gateways := targetsWithGateway(old), slices.Collect(n.Gateways())
	for _, target := range targetsWithGateway(n) {
		for _, a := range gateways {
			own, covers := gateway.CoveredRange(n, a, target)
			if !covers || own == target {
				continue
			}
			if _, covered := gateway.CoveredRange(old, a, target); !covered || !slices.Contains(oldTargets, target) {
				l.addDevice("route-covers", a, func() string { return fmt.Sprintf(coveringText, gatewayName(nets, n, a), target, own) })
			}
		}
	}
}

// CoveringNotes returns which routes gateways would not get if a new one had some ranges.
func CoveringNotes(state *fsm.State, n *network.Network, ranges []netip.Prefix) (notes []string) {
	if state.Feature() < network.RangesLevel {
		return nil
	}
	for _, added := range ranges {
		for _, target := range targetsWithGateway(n) {
			switch {
			case target == added || slices.Contains(ranges, target):
			case gateway.Covers(target, added):
				notes = append(notes, fmt.Sprintf(coveringText, "the new gateway", target, added))
			case gateway.Covers(added, target) && n.HasGatewayRoute(target):
				notes = append(notes, fmt.Sprintf(coveringText, "a gateway to "+target.String(), added, target))
			}
		}
	}
	return notes
}
