package netadmin

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// flaw is a setting of a network that cannot work. A change warns of the flaws that it adds, and the status lists those that exist.
type flaw struct {
	kind, subject string // together they identify the flaw
	text          string
	weight        weight
}

// weight is how sure it is that a flaw is a mistake.
type weight uint8

const (
	broken   weight = iota // the status lists it until it is fixed
	doubtful               // some networks are meant to be so: only the change that adds it warns
	minor                  // as doubtful, and rootctl does not stop to ask
)

func newFlaw(w weight, kind string, subject any, format string, args ...any) flaw {
	return flaw{kind: kind, subject: fmt.Sprint(subject), text: fmt.Sprintf(format, args...), weight: w}
}

func (f flaw) effect() admin.Effect {
	return admin.Effect{Kind: f.kind, Subject: f.subject, Text: f.text, Minor: f.weight == minor}
}

// flawsOf returns the flaws in the settings of a network. Its cost does not depend on the number of devices.
func flawsOf(set *network.Set, n *network.Entry) []flaw {
	all := slices.Concat(poolFlaws(n.Network), routeFlaws(set, n), gatewayRouteFlaws(set, n), dnsFlaws(set, n), policyFlaws(n),
		serviceFlaws(set, n))
	if n.EffectiveMulticastLimit() == 0 {
		all = append(all, newFlaw(doubtful, "no-multicast", "", "a multicast limit of 0 blocks ARP, so devices cannot use IPv4"))
	}
	if len(n.Bridges) > vl2.MaxSpecialists {
		all = append(all, newFlaw(broken, "too-many-bridges", "", "%d devices are bridges, but a configuration names at most %d: "+
			"the others do not work as bridges", len(n.Bridges), vl2.MaxSpecialists))
	}
	return all
}

// family is IPv4 or IPv6.
type family string

const (
	ipv4 family = "IPv4"
	ipv6 family = "IPv6"
)

var families = [...]family{ipv4, ipv6}

func familyOf(ip netip.Addr) family {
	if ip.Is4() {
		return ipv4
	}
	return ipv6
}

// assignedIn reports whether devices get addresses of the family from the pools.
func (f family) assignedIn(n *network.Network) bool {
	return f == ipv4 && n.AssignV4 || f == ipv6 && n.AssignV6
}

func (f family) pools(all []network.Pool) []network.Pool {
	return slices.DeleteFunc(slices.Clone(all), func(p network.Pool) bool { return familyOf(p.First) != f })
}

// isSubnet reports whether a route is a range of the network itself.
func isSubnet(r vl2.Route) bool { return !r.Via.IsValid() && r.Target.Bits() > 0 }

func (f family) subnets(routes []vl2.Route) (all []netip.Prefix) {
	for _, r := range routes {
		if isSubnet(r) && familyOf(r.Target.Addr()) == f {
			all = append(all, r.Target)
		}
	}
	return all
}

// inSubnet reports whether a subnet of the network has the address.
func inSubnet(n *network.Network, ip netip.Addr) bool {
	return slices.ContainsFunc(n.Routes, func(r vl2.Route) bool { return isSubnet(r) && r.Target.Contains(ip) })
}

// covered reports whether a pool has addresses in one of the subnets.
func covered(p network.Pool, subnets []netip.Prefix) bool {
	return slices.ContainsFunc(subnets, func(s netip.Prefix) bool {
		return !p.Last.Less(s.Addr()) && !admin.WholePool(s).Last.Less(p.First)
	})
}

func poolFlaws(n *network.Network) (all []flaw) {
	for _, f := range families {
		pools, subnets := f.pools(n.Pools), f.subnets(n.Routes)
		switch assigned := f.assignedIn(n); {
		case assigned && len(pools) == 0:
			all = append(all, newFlaw(doubtful, "no-pool", f, "devices get no %s addresses, because there is no %[1]s pool: add one", f))
		case !assigned && len(pools) > 0:
			all = append(all, newFlaw(doubtful, "pool-unused", f,
				"new devices get no addresses from pool %s, because the assignment of %s addresses is off", pools[0], f))
		case assigned:
			for _, p := range pools {
				if !covered(p, subnets) {
					all = append(all, newFlaw(broken, "pool-unrouted", p,
						"pool %s is in no subnet of the network: add its subnet as a route without a gateway, or change the pool", p))
				}
			}
		}
	}
	return all
}

// neverUsed names the kind of an address that clients refuse as their own and as the target of a route, whatever their users allow.
// It returns "" for all others.
func neverUsed(ip netip.Addr) string {
	switch scope := vl1.ScopeOf(ip); {
	case scope == vl1.ScopeNone, ip.Is4In6():
		return "reserved"
	case scope == vl1.ScopeMulticast:
		return "multicast"
	case scope == vl1.ScopeLoopback:
		return "loopback"
	case scope == vl1.ScopeLinkLocal:
		return "link-local"
	}
	return ""
}

func routeFlaws(set *network.Set, n *network.Entry) (all []flaw) {
	for i, r := range n.Routes {
		route := admin.NetworkRoute{Target: r.Target, Via: r.Via}
		if f, ok := targetFlaw(r.Target, route.String(), r.Via.IsValid()); ok {
			all = append(all, f)
		}
		if f, ok := overlapFlaw(n.Network, route, n.Routes[:i]); ok {
			all = append(all, f)
		}
		if why := gatewayFlaw(set, n, r.Via); why != "" {
			all = append(all, newFlaw(broken, "gateway", route, "route %s leads nowhere: %s", route, why))
		}
	}
	return all
}

// targetFlaw follows the client, which judges a range by its first address.
func targetFlaw(target netip.Prefix, r string, hasGateway bool) (flaw, bool) {
	first := target.Addr()
	const allowGlobal = "only after zerotier-cli set NETWORK-ID allowGlobal=1"
	switch {
	case target.Bits() == 0 && !hasGateway:
		return newFlaw(broken, "gateway", r, "the default route %s has no gateway: write %[1]s through DEVICE", r), true
	case target.Bits() == 0:
		return newFlaw(minor, "route-default", r, "a device uses route %s only after zerotier-cli set NETWORK-ID allowDefault=1", r), true
	case neverUsed(first) != "":
		return newFlaw(broken, "route-refused", r, "devices refuse route %s, because %s is a %s address", r, first, neverUsed(first)), true
	case vl1.ScopeOf(first) != vl1.ScopeGlobal:
		return flaw{}, false
	case hasGateway:
		return newFlaw(minor, "route-public", r, "%s is a public range: a device uses the route %s", target, allowGlobal), true
	}
	f := newFlaw(broken, "subnet-public", r, "%s is a public range: a device takes an address in it %s", target, allowGlobal)
	if first.Is6() { // public IPv6 subnets are common; in IPv4 they are mostly slips, such as 172.32.0.0/16
		f.weight = doubtful
	}
	return f, true
}

// overlapFlaw finds a route with a gateway that collides with an earlier route, or with a subnet of the network.
func overlapFlaw(n *network.Network, r admin.NetworkRoute, earlier []vl2.Route) (flaw, bool) {
	if !r.Via.IsValid() {
		return flaw{}, false
	}
	if f, ok := subnetFlaw(n, r.Target, r.String()); ok {
		return f, true
	}
	for _, e := range earlier {
		if e.Target == r.Target && e.Via.IsValid() && e.Via != r.Via {
			return newFlaw(broken, "route-twice", r,
				"devices ignore route %s: they use only the first route to that range, via %s", r, e.Via), true
		}
	}
	return flaw{}, false
}

// subnetFlaw finds a subnet of the network that has the target of a route with a gateway.
func subnetFlaw(n *network.Network, target netip.Prefix, route string) (flaw, bool) {
	for _, subnet := range familyOf(target.Addr()).subnets(n.Routes) {
		if subnet.Overlaps(target) && subnet.Bits() <= target.Bits() {
			return newFlaw(broken, "route-overlap", route,
				"route %s overlaps the subnet %s, which cuts off the devices in that range: use separate ranges", route, subnet), true
		}
	}
	return flaw{}, false
}

// gatewayFlaw returns why devices cannot send packets through a gateway, or "".
func gatewayFlaw(set *network.Set, n *network.Entry, via netip.Addr) string {
	f := familyOf(via)
	_, routed := n.Subnet(via)
	computed := !routed && n.Reaches(via) // from RFC4193 or 6PLANE
	setByHand := !f.assignedIn(n.Network) && len(f.subnets(n.Routes)) == 0 && len(f.pools(n.Pools)) == 0
	service, isService := n.Service(via)
	switch {
	case !via.IsValid(), via.Is6() && via.IsLinkLocalUnicast():
		return ""
	case neverUsed(via) != "":
		return fmt.Sprintf("%s is a %s address", via, neverUsed(via))
	case isService:
		return fmt.Sprintf("%s belongs to service %s, which is not a router", via, service.Name)
	case computed, setByHand:
		return ""
	case !inSubnet(n.Network, via):
		return fmt.Sprintf("%s is in no subnet of the network; the gateway is the address that the router has in this network", via)
	}
	return vacancy(set, n, via)
}

// vacancy returns why no machine answers at an address in a subnet of the network, or "" if one may.
func vacancy(set *network.Set, n *network.Entry, ip netip.Addr) string {
	holder, held := set.Holder(n.ID, ip)
	d, isDevice := set.Device(n.ID, holder)
	isIn := func(a vl1.Address) bool { return set.DeviceOrEmpty(n.ID, a).Authorized }
	switch sharers := set.Sharers(n.ID, ip); {
	case slices.ContainsFunc(sharers, isIn):
		return ""
	case len(sharers) > 0:
		return fmt.Sprintf("none of the devices that share %s is authorized", ip)
	case held && isDevice && !d.Authorized:
		return fmt.Sprintf("%s belongs to %s, which is not authorized", ip, d.Label())
	case held:
		return ""
	case len(n.Bridges) > 0, !familyOf(ip).assignedIn(n.Network):
		return "" // machines have addresses that the controller does not know
	}
	return fmt.Sprintf("no device has the address %s", ip)
}

func dnsFlaws(set *network.Set, n *network.Entry) (all []flaw) {
	switch domain := n.DNSDomain; {
	case domain == "" && len(n.DNSServers) > 0:
		all = append(all, newFlaw(doubtful, "dns-no-domain", "", "macOS and Windows ignore DNS servers without a DNS domain: set one"))
	case domain != "" && admin.CheckDomain(domain) != nil:
		all = append(all, newFlaw(broken, "dns-domain", domain, "%v", admin.CheckDomain(domain)))
	case domain != "" && len(n.DNSServers) == 0:
		all = append(all, noServerFlaw(n.Network))
	}
	for _, ip := range n.DNSServers {
		if why, w := serverFlaw(set, n, ip); why != "" {
			all = append(all, newFlaw(w, "dns-server", ip, "devices get no answers from DNS server %s: %s", ip, why))
		} else if vl1.ScopeOf(ip) == vl1.ScopePrivate && !hasRoute(n.Network, ip) && len(n.Routes) > 0 {
			all = append(all, newFlaw(doubtful, "dns-server", ip,
				"no route of the network covers DNS server %s, so only devices with their own way to it get answers", ip))
		}
	}
	return all
}

func noServerFlaw(n *network.Network) flaw {
	text := fmt.Sprintf("devices have no DNS server for %s", n.DNSDomain)
	for i := range n.Services {
		if s := &n.Services[i]; s.Names {
			return newFlaw(broken, "dns-no-server", "", "%s: add %s, the address of service %s", text, s.Addresses[0], s.Name)
		}
	}
	return newFlaw(doubtful, "dns-no-server", "", "%s: add one, or a DNS service", text)
}

// serverFlaw returns why a DNS server does not answer, or "".
func serverFlaw(set *network.Set, n *network.Entry, ip netip.Addr) (string, weight) {
	if s, ok := n.Service(ip); ok {
		if s.Names || slices.ContainsFunc(s.Forwards, func(f network.Forward) bool { return f.Port == 53 }) {
			return "", broken
		}
		return fmt.Sprintf("service %s is not a DNS service", s.Name), broken
	}
	switch kind := neverUsed(ip); {
	case kind == "loopback", kind == "link-local":
		return fmt.Sprintf("it is a %s address, which is another machine for each device", kind), doubtful
	case kind != "":
		return fmt.Sprintf("it is a %s address", kind), broken
	case inSubnet(n.Network, ip):
		return vacancy(set, n, ip), broken
	}
	return "", broken
}

func hasRoute(n *network.Network, ip netip.Addr) bool {
	return n.Reaches(ip) || slices.ContainsFunc(n.Routes, func(r vl2.Route) bool { return r.Target.Contains(ip) }) ||
		slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool { return r.Target.Contains(ip) })
}

// addressFlaw returns why a device cannot use an address that is stored for it, or "".
func addressFlaw(n *network.Network, ip netip.Addr) string {
	subnet, routed := n.Subnet(ip)
	hasBroadcast := ip.Is4() && subnet.Bits() < 31
	switch {
	case neverUsed(ip) != "":
		return "it is a " + neverUsed(ip) + " address"
	case !routed:
		return "no route covers it; add one"
	case !inSubnet(n, ip):
		return fmt.Sprintf("%s is behind a gateway, and not a subnet of the network", subnet)
	case hasBroadcast && ip == subnet.Addr():
		return fmt.Sprintf("it is the network address of %s", subnet)
	case hasBroadcast && !subnet.Contains(ip.Next()):
		return fmt.Sprintf("it is the broadcast address of %s", subnet)
	}
	return ""
}

// lacks reports whether a device should have an address of the family from the pools, and has none.
func lacks(n *network.Network, d *network.Device, f family) bool {
	return d.Authorized && !d.NoAutoAssign && f.assignedIn(n) && !slices.ContainsFunc(d.Addresses, func(ip netip.Addr) bool {
		_, routed := n.Subnet(ip)
		return routed && familyOf(ip) == f
	})
}

// hasUsablePool reports whether a pool of the family is in a subnet of the network.
func (f family) hasUsablePool(n *network.Network) bool {
	subnets := f.subnets(n.Routes)
	return slices.ContainsFunc(f.pools(n.Pools), func(p network.Pool) bool { return covered(p, subnets) })
}

// whyNoAddress explains why the pools give no address of the family.
func (f family) whyNoAddress(n *network.Network) string {
	switch {
	case len(f.pools(n.Pools)) == 0:
		return fmt.Sprintf("there is no %s pool", f)
	case f.hasUsablePool(n):
		return fmt.Sprintf("the %s pools are used up", f)
	}
	return fmt.Sprintf("no %s pool is in a subnet of the network", f)
}

func addressList(all []netip.Addr) string { return strings.Join(each(all, netip.Addr.String), ", ") }
