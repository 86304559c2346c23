package names

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	reverse4 = "in-addr.arpa."
	reverse6 = "ip6.arpa."
)

// reversed returns the prefix that a lower-case reverse name stands for, and whether further labels precede it.
func reversed(name string) (p netip.Prefix, more, ok bool) {
	rest, v4 := strings.CutSuffix(name, reverse4)
	if !v4 {
		if rest, ok = strings.CutSuffix(name, reverse6); !ok {
			return p, false, false
		}
	}
	if rest != "" && !strings.HasSuffix(rest, ".") {
		return p, false, false
	}
	var b [16]byte
	size, base, most := 4, 16, 32
	if v4 {
		size, base, most = 8, 10, 4
	}
	n := 0
	for rest = strings.TrimSuffix(rest, "."); rest != "" && n < most; n++ {
		i := strings.LastIndexByte(rest, '.') + 1
		digits := rest[i:]
		v, err := strconv.ParseUint(digits, base, size)
		if err != nil || strconv.FormatUint(v, base) != digits {
			break
		}
		b[n*size/8] |= byte(v << ((8 - size) * (1 - n%2)))
		rest = rest[:max(i-1, 0)]
	}
	if v4 {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte(b[:4])), n*size), rest != "", true
	}
	return netip.PrefixFrom(netip.AddrFrom16(b), n*size), rest != "", true
}

// reverseName is the inverse of reversed, for prefixes that end at a label boundary.
func reverseName(p netip.Prefix) string {
	b, s := p.Addr().AsSlice(), reverse6
	if p.Addr().Is4() {
		s = reverse4
		for i := range p.Bits() / 8 {
			s = strconv.Itoa(int(b[i])) + "." + s
		}
		return s
	}
	for i := range p.Bits() / 4 {
		s = string("0123456789abcdef"[b[i/2]>>(4*(1-i%2))&15]) + "." + s
	}
	return s
}

// private are the address ranges that many networks use. Queries about them are useless to public resolvers, and must not leak there.
var private = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("169.254.0.0/16"), netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"), netip.MustParsePrefix("::/64"), netip.MustParsePrefix("fc00::/7"), netip.MustParsePrefix("fe80::/10"),
}

// authority returns the reverse zone for addresses that this server answers for: private ones, and those of the network.
func authority(n *network.Network, p netip.Prefix) (zone netip.Prefix, ok bool) {
	within := func(r netip.Prefix) bool {
		if p.Addr().Is4() != r.Addr().Is4() || !r.Overlaps(p) {
			return false
		}
		step := 4
		if r.Addr().Is4() {
			step = 8
		}
		bits := (r.Bits() + step - 1) / step * step // a zone begins at a label boundary
		if p.Bits() < bits {
			return false
		}
		zone, _ = p.Addr().Prefix(bits)
		return true
	}
	if slices.ContainsFunc(private, within) {
		return zone, true
	}
	for i := range n.Routes {
		if r := &n.Routes[i]; !r.Via.IsValid() && r.Target.Bits() > 0 && within(r.Target) {
			return zone, true
		}
	}
	return zone, false
}

// shortestLAN is the length of the shortest route to a LAN. Shorter ones, such as 0.0.0.0/0 and 128.0.0.0/1, lead to the internet.
const shortestLAN = 7

// inLAN reports whether addresses are in a LAN that is routed or bridged to the network. Its own DNS server has their names.
func inLAN(set *network.Set, n *network.Network, p netip.Prefix) bool {
	covers := func(target netip.Prefix) bool {
		return target.Bits() >= shortestLAN && target.Bits() <= p.Bits() && target.Contains(p.Addr())
	}
	var route *vl2.Route
	for i := range n.Routes {
		if r := &n.Routes[i]; covers(r.Target) && (route == nil || r.Target.Bits() > route.Target.Bits()) {
			route = r
		}
	}
	for i := range n.GatewayRoutes {
		if target := n.GatewayRoutes[i].Target; covers(target) && (route == nil || target.Bits() > route.Target.Bits()) {
			return true
		}
	}
	if route == nil {
		return false
	}
	e, ok := set.Network(n.ID)
	return route.Via.IsValid() || ok && len(e.Bridges) > 0 && p.IsSingleIP()
}

// ReverseZones returns the reverse zones, without final dots, that hold the addresses of a route and no others. It returns none for a route
// to the internet.
func ReverseZones(route netip.Prefix) (zones []string) {
	step := 4
	if route.Addr().Is4() {
		step = 8
	}
	bits := (route.Bits() + step - 1) / step * step
	if route.Bits() < shortestLAN {
		return nil
	}
	b := route.Masked().Addr().AsSlice()
	for range 1 << (bits - route.Bits()) {
		first, _ := netip.AddrFromSlice(b)
		zones = append(zones, strings.TrimSuffix(reverseName(netip.PrefixFrom(first, bits)), "."))
		b[(bits-1)/8] += 1 << (-bits & 7)
	}
	return zones
}

// holder returns the device or the service that has an address.
func (z *zone) holder(set *network.Set, n *network.Network, ip netip.Addr) (*network.Device, *network.Service) {
	if a, ok := set.Holder(z.id, ip); ok {
		if s, ok := n.Service(ip); ok {
			return nil, s
		}
		return z.authorized(set, a), nil
	}
	a, ok := z.id.AddressOf(ip)
	if first := ip.As16()[0]; !ok || first == 0xfd && !n.RFC4193 || first == 0xfc && !n.SixPlane { // the network does not use such addresses
		return nil, nil
	}
	d := z.authorized(set, a)
	if d == nil || d.NoAutoAssign {
		return nil, nil
	}
	return d, nil
}

func (z *zone) authorized(set *network.Set, a vl1.Address) *network.Device {
	if d, ok := set.Device(z.id, a); ok && d.Authorized {
		return d
	}
	return nil
}
