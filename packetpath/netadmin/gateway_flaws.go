package netadmin

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// gatewayRouteFlaws returns what cannot work in the routes through gateways.
func gatewayRouteFlaws(set *network.Set, n *network.Entry) (all []flaw) {
	named := namedGatewayRoutes(set, n.Network)
	for i := range n.GatewayRoutes {
		r, text := &n.GatewayRoutes[i], named[i].String()
		if f, ok := targetFlaw(r.Target, text, true); ok {
			f.subject = r.Target.String() // another gateway does not make it new
			all = append(all, f)
		}
		if f, ok := subnetFlaw(n.Network, r.Target, text); ok {
			f.subject = r.Target.String()
			all = append(all, f)
		}
		isFirst := func(e network.GatewayRoute) bool { return e.Target == r.Target && isSameAudience(e.For, r.For) }
		if slices.ContainsFunc(n.GatewayRoutes[:i], isFirst) || hasRouteVia(n.Network, r.Target) {
			all = append(all, newFlaw(broken, "route-twice", r.Target,
				"devices ignore route %s: they use only the first route to that range; remove one of them", text))
		}
		for _, word := range r.Words() {
			if why := audienceFlaw(n.Network, word); why != "" {
				all = append(all, newFlaw(broken, "route-audience", word, "route %s: %s", text, why))
			}
		}
		for _, a := range r.Gateways() {
			if why := unusableGateway(set, n.Network, a, r.Target); why != "" {
				all = append(all, newFlaw(broken, "gateway", fmt.Sprint(r.Target, " ", a), "route %s cannot use %s", text, why))
			}
		}
	}
	return append(all, ipv6LeakFlaws(n.Network)...)
}

// ipv6LeakFlaws returns a flaw if the network has exit nodes only for IPv4.
func ipv6LeakFlaws(n *network.Network) []flaw {
	allIPv6 := netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	if !n.HasGatewayRoute(admin.Internet) || n.HasGatewayRoute(allIPv6) || hasRouteVia(n, allIPv6) {
		return nil
	}
	return []flaw{newFlaw(minor, "exit-without-ipv6", "", "%s", admin.ExitWithoutIPv6)}
}

// audienceFlaw returns why a word after "for" stands for no device, whichever devices there are, or "".
func audienceFlaw(n *network.Network, word string) string {
	switch w, err := reach.Word(n, word); {
	case err != nil:
		return err.Error()
	case w.Kind == policy.Served, w.Kind == policy.Internet:
		return word + " is not a device, a tag or a group"
	}
	return ""
}

// addUnknownAudience names the new words after "for" that are taken for the name of a device that does not exist.
func (l *effectList) addUnknownAudience(set *network.Set, old, n *network.Network) {
	for i := range n.GatewayRoutes {
		for _, word := range n.GatewayRoutes[i].Words() {
			isOld := slices.ContainsFunc(old.GatewayRoutes, func(r network.GatewayRoute) bool { return slices.Contains(r.Words(), word) })
			if w, err := reach.Word(n, word); !isOld && err == nil && w.Kind == policy.Named && !meansAny(set, n, word) {
				relation := "names"
				if slices.Contains(n.GatewayRoutes[i].For, word) {
					relation = "is for"
				}
				l.addf("route-audience", word, "the route to %s %s %s, but no device or value of a tag is called so; "+
					"for a group of the sign-in, write group=%[3]s", n.GatewayRoutes[i].Target, relation, word)
			}
		}
	}
}

func meansAny(set *network.Set, n *network.Network, word string) bool {
	for d := range set.Devices(n.ID) {
		if reach.Means(n, word, d) {
			return true
		}
	}
	return false
}

func hasRouteVia(n *network.Network, target netip.Prefix) bool {
	return slices.ContainsFunc(routesFromLog(n), func(r admin.NetworkRoute) bool { return r.Target == target && r.Via.IsValid() })
}

// unusableGateway returns the device and why it cannot be the gateway to a target, or "".
func unusableGateway(set *network.Set, n *network.Network, a vl1.Address, target netip.Prefix) string {
	switch d := set.DeviceOrEmpty(n.ID, a); {
	case !d.Authorized:
		return d.Label() + ", which is not authorized"
	case !gateway.AddressFor(set, n, a, target).IsValid():
		return fmt.Sprintf("%s, which has no %s address in the network", d.Label(), familyOf(target.Addr()))
	}
	return ""
}

// addLostGatewayRoutes names the routes through gateways whose range no route covers any more, or only one for other devices.
func (l *effectList) addLostGatewayRoutes(before *network.Set, old, n *network.Network) {
	for _, r := range namedGatewayRoutes(before, old) {
		if !hasWayTo(n, r.Target, r.For) {
			l.addf(effectRouteLost, r.Target, "devices lose the route to %s", &r)
		}
	}
}

// addInterruptedRoutes names the routes that get another via. A client takes that only after it has removed the route.
func (l *effectList) addInterruptedRoutes(old, n *network.Entry) {
	if old.Authorized == 0 {
		return
	}
	targets := slices.Concat(
		each(old.Routes, func(r vl2.Route) netip.Prefix { return r.Target }),
		each(old.GatewayRoutes, func(r network.GatewayRoute) netip.Prefix { return r.Target }),
	)
	for i, target := range targets {
		from, to := viaOf(old.Network, target), viaOf(n.Network, target)
		if from.IsValid() && to.IsValid() && from != to && !slices.Contains(targets[:i], target) {
			l.addf("route-interrupted", target,
				"devices send the packets for %s directly for a few seconds, while their next hop changes from %s to %s", target, from, to)
		}
	}
}

// viaOf returns the address to which devices send the packets for a target. It is invalid if there is none that all of them use.
func viaOf(n *network.Network, target netip.Prefix) netip.Addr {
	if i := slices.IndexFunc(n.Routes, func(r vl2.Route) bool { return r.Target == target }); i >= 0 {
		return n.Routes[i].Via
	}
	if !n.HasGatewayRoute(target) {
		return netip.Addr{}
	}
	return n.NextHop(target)
}

// hasWayTo reports whether a route with a gateway takes an audience to a range.
func hasWayTo(n *network.Network, target netip.Prefix, audience []string) bool {
	covers := func(p netip.Prefix) bool {
		return p == target || p.Bits() > 0 && p.Bits() < target.Bits() && p.Overlaps(target)
	}
	return slices.ContainsFunc(routesFromLog(n), func(r admin.NetworkRoute) bool { return r.Via.IsValid() && covers(r.Target) }) ||
		slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool {
			return covers(r.Target) && (len(r.For) == 0 || len(audience) > 0 && len(absent(r.For, audience, strings.EqualFold)) == 0)
		})
}

// CheckGatewayTarget returns why so many more devices cannot become gateways to a range.
func CheckGatewayTarget(n *network.Network, target netip.Prefix, more int) error {
	f := familyOf(target.Addr())
	refused, _ := targetFlaw(target, target.String(), true)
	overlap, overlaps := subnetFlaw(n, target, target.String())
	isFull := func(r network.GatewayRoute) bool {
		return r.Target == target && len(r.Gateways())+more > network.MaxGateways
	}
	switch {
	case refused.text != "" && refused.weight == broken:
		return admin.Refuse("", refused.text, "")
	case overlaps:
		return admin.Refuse("", overlap.text, "")
	case !f.assignedIn(n) && (f == ipv4 || !n.RFC4193 && !n.SixPlane):
		return admin.Refuse("", fmt.Sprintf("a gateway to %s needs an %s address, and the network assigns none", target, f),
			"see rootctl network set --help")
	case hasRouteVia(n, target):
		const hint = `first let it name its device: rootctl network set NETWORK --remove-route %s --add-route "%[1]s through DEVICE"`
		return admin.Refuse("", fmt.Sprintf("the network has a route to %s via an address", target), fmt.Sprintf(hint, target))
	case more > network.MaxGateways, slices.ContainsFunc(n.GatewayRoutes, isFull):
		return admin.Refuse("", fmt.Sprintf("a route has at most %d gateways", network.MaxGateways), "give fewer uses")
	case !n.HasGatewayRoute(target) && len(n.Routes)+len(n.GatewayRoutes) >= vl2.MaxRoutes:
		return admin.Refuse("", fmt.Sprintf("the network has %d routes, which is the limit", vl2.MaxRoutes), "remove one first")
	}
	return nil
}
