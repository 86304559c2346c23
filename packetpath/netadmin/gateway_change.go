package netadmin

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// findGateway returns the device that a route means by a name, an IP address, or a ZeroTier address or its beginning. If a name fits
// several devices, one that is a gateway already is meant, unless only another one has exactly that name.
func findGateway(n *network.Network, devices iter.Seq[*network.Device], text string) (vl1.Address, error) {
	text = strings.TrimSpace(text)
	ip, _ := netip.ParseAddr(text) // it is invalid for a name
	first, last, notDigits := vl1.ParseAddressRange(text)
	var similar, gateways []admin.Device
	for d := range devices {
		if ip.IsValid() && slices.Contains(d.Addresses, ip) {
			return d.Address, nil
		}
		hasName := strings.EqualFold(strings.TrimSpace(d.Name), text)
		if hasName || notDigits == nil && d.Address >= first && d.Address <= last {
			similar = append(similar, admin.Device{Address: d.Address, Name: d.Name})
		}
		if hasName && n.HasGateway(d.Address) {
			gateways = append(gateways, similar[len(similar)-1])
		}
	}
	isExact := func(d admin.Device) bool { return d.Name == text }
	if len(gateways) == 1 && (isExact(gateways[0]) || !slices.ContainsFunc(similar, isExact)) {
		similar = gateways
	}
	return admin.MatchDevice(similar, text)
}

// findGateways returns the device that a word of a route names, or else the authorized devices that have it as a tag now. A device that
// gets the tag later does not become a gateway: it was not set up as one.
func findGateways(n *network.Network, devices iter.Seq[*network.Device], text string) ([]vl1.Address, error) {
	a, notFound := findGateway(n, devices, text)
	if notFound == nil {
		return []vl1.Address{a}, nil
	}
	word, err := reach.Word(n, strings.TrimSpace(text))
	if err != nil || word.Kind != policy.Tagged {
		return nil, notFound
	}
	var all []vl1.Address
	for d := range devices {
		if strings.EqualFold(d.Name, strings.TrimSpace(text)) { // several devices have that name
			return nil, notFound
		}
		if d.Authorized && word.Means(reach.Device(d)) {
			all = append(all, d.Address)
		}
	}
	if len(all) == 0 {
		return nil, admin.Refuse("", "no authorized device has the tag "+text, "give it to the gateways first, or name them")
	}
	slices.Sort(all)
	return all, nil
}

// withGatewayAddresses returns a change whose routes name their gateways by address.
func withGatewayAddresses(change *admin.Change, n *network.Network, devices iter.Seq[*network.Device]) (*admin.Change, error) {
	var failure error
	found := map[string][]string{}
	resolve := func(routes []admin.GatewayRoute) []admin.GatewayRoute {
		routes = slices.Clone(routes)
		for i := range routes {
			r := routes[i]
			addressesOf := func(name string) []string {
				if _, ok := found[name]; !ok && failure == nil { // each search reads all devices
					all, err := findGateways(n, devices, name)
					found[name] = each(all, vl1.Address.String)
					if err != nil {
						failure = routeError(&r, err)
					}
				}
				return found[name]
			}
			routes[i].Target = r.Target.Masked()
			routes[i].Through, routes[i].Else = slices.Concat(each(r.Through, addressesOf)...), slices.Concat(each(r.Else, addressesOf)...)
		}
		return routes
	}
	c := *change
	if slices.Contains(c.Set, setGatewayRoutes) {
		c.GatewayRoutes = resolve(c.GatewayRoutes)
	}
	add, remove := *marked(c.Set, setAdd, c.Add), *marked(c.Set, setRemove, c.Remove)
	add.GatewayRoutes, remove.GatewayRoutes = resolve(add.GatewayRoutes), resolve(remove.GatewayRoutes)
	c.Add, c.Remove = &add, &remove
	return &c, failure
}

const setGatewayRoutes = "gateway_routes"

func routeError(r *admin.GatewayRoute, err error) error {
	if e, ok := errors.AsType[*admin.Error](err); ok {
		return admin.Refuse("", fmt.Sprintf("route %s: %s", r, e.Why), e.Hint)
	}
	return fmt.Errorf("route %s: %w", r, err)
}

func isSameAudience(a, b []string) bool {
	isIn := func(list []string) func(string) bool {
		return func(word string) bool {
			return slices.ContainsFunc(list, func(other string) bool { return strings.EqualFold(word, other) })
		}
	}
	return len(slices.DeleteFunc(slices.Clone(a), isIn(b)))+len(slices.DeleteFunc(slices.Clone(b), isIn(a))) == 0
}

// editedGatewayRoutes returns routes with gateways added and removed. A route to add joins the one with its target and its audience. A
// route to remove takes only its gateways along, or only its options if it has some. A bare target takes all routes to it.
func editedGatewayRoutes(routes []admin.GatewayRoute, add, remove *admin.NetworkItems) []admin.GatewayRoute {
	next := admin.WithoutGateways(routes, func(r *admin.GatewayRoute, gateway string) bool {
		namesTarget := func(unwanted admin.NetworkRoute) bool {
			return sameRoute(admin.NetworkRoute{Target: r.Target}, unwanted)
		}
		namesGateway := func(unwanted admin.GatewayRoute) bool {
			isMeant := meansRoute(&unwanted, r) && !unwanted.HasLANOptions()
			return isMeant && slices.Contains(slices.Concat(unwanted.Through, unwanted.Else), gateway)
		}
		return slices.ContainsFunc(remove.Routes, namesTarget) || slices.ContainsFunc(remove.GatewayRoutes, namesGateway)
	})
	for i := range next {
		for _, unwanted := range remove.GatewayRoutes {
			if meansRoute(&unwanted, &next[i]) {
				editLANOptions(&next[i], &admin.GatewayRoute{}, &unwanted)
			}
		}
	}
	for _, r := range add.GatewayRoutes {
		i := slices.IndexFunc(next, func(have admin.GatewayRoute) bool { return have.Target == r.Target && isSameAudience(have.For, r.For) })
		if i < 0 {
			next = append(next, r)
			continue
		}
		have := &next[i] // a gateway that it has already moves to the new place
		have.Through, have.Else = edited(have.Through, r.Through, r.Else, equal), edited(have.Else, r.Else, r.Through, equal)
		editLANOptions(have, &r, &admin.GatewayRoute{Inside: r.Outside, Outside: r.Inside})
		have.Probe = cmp.Or(r.Probe, have.Probe)
	}
	return next
}

// meansRoute reports whether a route to remove is about another one.
func meansRoute(unwanted, r *admin.GatewayRoute) bool {
	return unwanted.Target == r.Target && (len(unwanted.For) == 0 || isSameAudience(unwanted.For, r.For))
}

func editLANOptions(r, add, remove *admin.GatewayRoute) {
	r.LANs = edited(r.LANs, add.LANs, remove.LANs, equal)
	r.Inside = edited(r.Inside, add.Inside, remove.Inside, strings.EqualFold)
	r.Outside = edited(r.Outside, add.Outside, remove.Outside, strings.EqualFold)
}

// hasGatewayRoute reports whether one of the routes has the target and a gateway of another one.
func hasGatewayRoute(have, unwanted admin.GatewayRoute) bool {
	all := slices.Concat(unwanted.Through, unwanted.Else)
	isNamed := func(a string) bool { return slices.Contains(all, a) }
	return have.Target == unwanted.Target && slices.ContainsFunc(slices.Concat(have.Through, have.Else), isNamed)
}

// WithGateway returns the command that makes a device a gateway to some ranges, beside those that they have. The log refuses it with
// [network.ErrChanged] if the routes have changed since.
func WithGateway(n *network.Network, device vl1.Address, targets []netip.Prefix) fsm.Command {
	return WithGatewayIn(n, device, targets, nil)
}

// WithGatewayIn is [WithGateway] for a device whose subnets are known. These need [network.RangesLevel].
func WithGatewayIn(n *network.Network, device vl1.Address, targets, subnets []netip.Prefix) fsm.Command {
	routes := slices.Clone(n.GatewayRoutes)
	for i := range routes {
		if r := &routes[i]; slices.Contains(targets, r.Target) && !r.HasGateway(device) {
			r.Through = append(slices.Clip(r.Through), device)
		}
	}
	for _, target := range targets {
		if !n.HasGatewayRoute(target) {
			routes = append(routes, network.GatewayRoute{Target: target, Through: []vl1.Address{device}})
		}
	}
	for i := range routes {
		if slices.Contains(targets, routes[i].Target) {
			routes[i].AddSubnets(subnets)
		}
	}
	return setGateways(n, routes)
}

// WithoutGateways is the reverse of [WithGateway]. A default route keeps its last gateways: without the route, its users would send to the
// internet directly.
func WithoutGateways(n *network.Network, devices []vl1.Address, targets []netip.Prefix) fsm.Command {
	gone := each(devices, vl1.Address.String)
	var next network.Network
	_ = gatewayRoutesToLog(admin.WithoutGateways(gatewayRoutesFromLog(n), func(r *admin.GatewayRoute, gateway string) bool {
		wouldEnd := len(absent(gone, slices.Concat(r.Through, r.Else), equal)) == 0
		if r.Target.Bits() == 0 && wouldEnd {
			return false
		}
		return slices.Contains(targets, r.Target) && slices.Contains(gone, gateway)
	}), &next) // they are from the log, so they are valid
	return setGateways(n, next.GatewayRoutes)
}

func setGateways(n *network.Network, routes []network.GatewayRoute) fsm.Command {
	return &fsm.Network{
		Set: network.NetworkGatewayRoutes | network.NetworkBasis, Basis: n.BasisOf(network.NetworkGatewayRoutes),
		To: network.Network{ID: n.ID, GatewayRoutes: routes},
	}
}
