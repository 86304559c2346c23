package policy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"go4.org/netipx"
)

// Hosts are the machines behind gateways. They are known only by their IP addresses.

var (
	multicastIPv4 = netip.MustParsePrefix("224.0.0.0/3") // with the reserved range and the broadcast address
	multicastIPv6 = netip.MustParsePrefix("ff00::/8")
	linkLocalIPv6 = netip.MustParsePrefix("fe80::/10")
	// neverRouted are the destinations that no gateway forwards to.
	neverRouted = []netip.Prefix{multicastIPv4, multicastIPv6, linkLocalIPv6}
	// notPublic are the ranges that are neither private nor part of the internet: this network, loopback, protocols, and benchmarks.
	notPublic = []netip.Prefix{
		netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("192.0.0.0/24"),
		netip.MustParsePrefix("198.18.0.0/15"),
	}
)

func finish(b *netipx.IPSetBuilder) *netipx.IPSet {
	set, _ := b.IPSet() // an error only tells of invalid prefixes, which are left out
	return set
}

func setOf(prefixes ...netip.Prefix) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for _, p := range prefixes {
		b.AddPrefix(p)
	}
	return finish(&b)
}

// union treats nil as empty, and so does [minus] with its second set.
func union(sets ...*netipx.IPSet) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for _, set := range sets {
		b.AddSet(set)
	}
	return finish(&b)
}

func minus(set, other *netipx.IPSet) *netipx.IPSet {
	var b netipx.IPSetBuilder
	b.AddSet(set)
	b.RemoveSet(other)
	return finish(&b)
}

func intersect(set, other *netipx.IPSet) *netipx.IPSet { return minus(set, minus(set, other)) }

func isEmpty(set *netipx.IPSet) bool { return set == nil || len(set.Ranges()) == 0 }

func (r *Route) isExit() bool { return r.Target.Bits() <= 1 }

// territory is what lies behind the same gateways.
type territory struct {
	gateways Route // without a target
	hosts    *netipx.IPSet
}

// territories returns the addresses that each set of gateways is trusted with. A gateway is not trusted with a narrower range that has a
// route of its own, unless some devices lack that route. An exit node never is.
func (n *Network) territories() (all []territory) {
	for i := range n.Routes {
		r := &n.Routes[i]
		holes := slices.Concat(n.Subnets, neverRouted)
		for j := range n.Routes {
			inner := &n.Routes[j]
			if inner.Target.Bits() > r.Target.Bits() && !inner.isExit() && (r.isExit() || !inner.Partial) {
				holes = append(holes, inner.Target)
			}
		}
		hosts := minus(setOf(r.Target), setOf(holes...))
		same := slices.IndexFunc(all, func(t territory) bool {
			return t.gateways.Via == r.Via && slices.Equal(t.gateways.Through, r.Through)
		})
		if same >= 0 {
			all[same].hosts = union(all[same].hosts, hosts)
		} else {
			all = append(all, territory{Route{Via: r.Via, Through: r.Through}, hosts})
		}
	}
	return all
}

// internet returns the public addresses that have no route of their own.
func (n *Network) internet() *netipx.IPSet {
	return minus(publicHosts(), setOf(slices.Concat(n.Subnets, n.narrowTargets())...))
}

var publicHosts = sync.OnceValue(func() *netipx.IPSet {
	return minus(setOf(allIPv4, publicIPv6), setOf(slices.Concat(private, notPublic, neverRouted)...))
})

// narrowTargets returns the targets of all routes but those to exit nodes.
func (n *Network) narrowTargets() (all []netip.Prefix) {
	for i := range n.Routes {
		if r := &n.Routes[i]; !r.isExit() {
			all = append(all, r.Target)
		}
	}
	return all
}

// Routed returns all addresses to which a route leads through a gateway.
func (n *Network) Routed() *netipx.IPSet {
	var targets []netip.Prefix
	for i := range n.Routes {
		targets = append(targets, n.Routes[i].Target)
	}
	return minus(setOf(targets...), setOf(slices.Concat(n.Subnets, neverRouted)...))
}

// IsInLAN reports whether an address lies behind a gateway, and not only behind an exit node.
func (n *Network) IsInLAN(ip netip.Addr) bool {
	contains := func(p netip.Prefix) bool { return p.Contains(ip) }
	return slices.ContainsFunc(n.narrowTargets(), contains) && !slices.ContainsFunc(n.Subnets, contains)
}

// IsGateway reports whether a route leads through a device.
func (n *Network) IsGateway(d *Device) bool {
	return slices.ContainsFunc(n.Routes, func(r Route) bool { return r.leadsThrough(d) })
}

// RoutedThrough returns the addresses to which a route leads through a device.
func (n *Network) RoutedThrough(d *Device) *netipx.IPSet {
	own := Network{Subnets: n.Subnets, Routes: slices.DeleteFunc(slices.Clone(n.Routes), func(r Route) bool { return !r.leadsThrough(d) })}
	return own.Routed()
}

// Divide splits addresses into sets of which each address has the same key. The key may change only at the edges of the cuts, so one
// address of a set stands for all of it. The sets are ascending by their first addresses.
func Divide(addresses *netipx.IPSet, cuts []netipx.IPRange, key func(netip.Addr) string) []*netipx.IPSet {
	var starts []netip.Addr
	for _, r := range slices.Concat(addresses.Ranges(), cuts) {
		starts = append(starts, r.From(), r.To().Next())
	}
	starts = slices.DeleteFunc(starts, func(ip netip.Addr) bool { return !ip.IsValid() })
	slices.SortFunc(starts, netip.Addr.Compare)
	starts = slices.Compact(starts)

	var builders []*netipx.IPSetBuilder
	byKey := map[string]*netipx.IPSetBuilder{}
	for i, first := range starts {
		if !addresses.Contains(first) {
			continue
		}
		last := netipx.PrefixLastIP(netip.PrefixFrom(first, 0))
		if i+1 < len(starts) && starts[i+1].Is4() == first.Is4() {
			last = starts[i+1].Prev()
		}
		k := key(first)
		if byKey[k] == nil {
			byKey[k] = new(netipx.IPSetBuilder)
			builders = append(builders, byKey[k])
		}
		byKey[k].AddRange(netipx.IPRangeFrom(first, last))
	}
	sets := make([]*netipx.IPSet, len(builders))
	for i, b := range builders {
		sets[i] = finish(b)
	}
	return sets
}

// HostsText names a set of addresses that is not empty: "the internet", "192.168.7.9", or "10.1.0.0/24, 10.2.0.0/24 (5 ranges in all)".
func (n *Network) HostsText(hosts *netipx.IPSet) string {
	const most = 2
	internet := intersect(n.internet(), n.Routed())
	rest := minus(n.Routed(), union(internet, setOf(n.narrowTargets()...)))
	for _, whole := range []struct {
		name  string
		hosts *netipx.IPSet
	}{{"the internet", internet}, {"the private addresses behind exit nodes", rest}} {
		if isEmpty(whole.hosts) || !isEmpty(minus(whole.hosts, hosts)) {
			continue
		}
		if others := minus(hosts, whole.hosts); !isEmpty(others) {
			return whole.name + ", " + n.HostsText(others)
		}
		return whole.name
	}
	ranges := hosts.Ranges()
	var texts []string
	for _, r := range ranges[:min(len(ranges), most)] {
		texts = append(texts, rangeText(r))
	}
	text := strings.Join(texts, ", ")
	if len(ranges) > most {
		text += fmt.Sprintf(" (%d ranges in all)", len(ranges))
	}
	return text
}

func rangeText(r netipx.IPRange) string {
	if r.From() == r.To() {
		return r.From().String()
	}
	if p, ok := r.Prefix(); ok {
		return p.String()
	}
	return r.String()
}
