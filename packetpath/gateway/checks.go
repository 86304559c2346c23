package gateway

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// CheckKind is a way to test a gateway with frames. The values are stored in the log.
type CheckKind string

// The kinds of checks.
const (
	// CheckTTL is a ping with a TTL of 1. A system reports its end only if it forwards, and needs no host behind it for that.
	CheckTTL CheckKind = "ttl"
	// CheckPing is a ping to a host behind the gateway. It also finds faults of the firewall, of masquerading, and of the LAN.
	CheckPing CheckKind = "ping"
	// CheckHop asks the gateway for the MAC of a next hop. Devices can use a gateway that does not answer, but only while the cluster runs.
	CheckHop CheckKind = "hop"
	// CheckRedirect asks the same in a frame for another MAC. Devices redirect no frames to a gateway that does not answer.
	CheckRedirect CheckKind = "redirect"
)

// isAboutSetup reports whether a failure shows what the gateway was not set up for, and not that it has stopped forwarding.
func (k CheckKind) isAboutSetup() bool { return k == CheckHop || k == CheckRedirect }

// check is one test of one gateway.
type check struct {
	Key
	Kind   CheckKind    `json:"kind"`
	Target netip.Prefix `json:"target"` // of a route; for CheckTTL, the default route of the IP version
}

func ttlCheck(k Key, like netip.Prefix) check {
	return check{k, CheckTTL, netip.PrefixFrom(like.Addr(), 0).Masked()}
}

func checkName(kind CheckKind, target netip.Prefix) string {
	return string(kind) + " " + target.String()
}

func (c check) name() string { return checkName(c.Kind, c.Target) }

// token identifies the answers to a check. It is the same at all members, because an answer can arrive at any of them.
func (c check) token() uint32 { return crc32.ChecksumIEEE([]byte(c.name())) }

// HopToken returns the token of an answer for the next hop of a range. ARP and neighbour discovery have no field for it.
func HopToken(target netip.Prefix) uint32 { return check{Kind: CheckHop, Target: target}.token() }

// RedirectToken is [HopToken] for [CheckRedirect].
func RedirectToken(target netip.Prefix) uint32 {
	return check{Kind: CheckRedirect, Target: target}.token()
}

// Probe is one frame of a check.
type Probe struct {
	Key
	Kind  CheckKind
	To    netip.Addr // a host behind the gateway, or the next hop
	Token uint32     // the identifier and the sequence number of a ping
}

// Checks is a set of checks of one gateway, as their sorted names with commas between them. It is a string so that [Health] is comparable.
type Checks string

func (s Checks) names() []string {
	return strings.FieldsFunc(string(s), func(r rune) bool { return r == ',' })
}

func checksOf(names []string) Checks {
	slices.Sort(names)
	return Checks(strings.Join(slices.Compact(names), ","))
}

// Has reports whether a check is in the set.
func (s Checks) Has(kind CheckKind, target netip.Prefix) bool {
	return s != "" && slices.Contains(s.names(), checkName(kind, target))
}

// Forwards reports whether a gateway is not known to drop the packets for a range.
func (h Health) Forwards(target netip.Prefix) bool {
	return !h.Failing.Has(CheckPing, target) && !h.Failing.Has(CheckTTL, ttlCheck(Key{}, target).Target)
}

// checkPlan is how a check is made.
type checkPlan struct {
	to    []netip.Addr  // an answer from any of them passes the check
	peers []vl1.Address // the other gateways that could take the devices
}

// planChecks returns the checks of the gateways of a network. Forwarding is tested only where there is another gateway to switch to.
func planChecks(state *fsm.State, n *network.Network) map[check]checkPlan {
	plans := map[check]checkPlan{}
	hops := Hops(n, state.Feature())
	if len(hops) == 0 {
		return plans
	}
	allowsRedirects := AllowsRedirects(n, state.Feature())
	for a := range n.Gateways() {
		for _, hop := range HopsServedBy(n, hops, a) {
			plans[check{Key{n.ID, a}, CheckHop, hop.Target}] = checkPlan{to: []netip.Addr{hop.Address}}
			if allowsRedirects {
				plans[check{Key{n.ID, a}, CheckRedirect, hop.Target}] = checkPlan{to: []netip.Addr{cmp.Or(hop.Routable, hop.Address)}}
			}
		}
	}
	for i := range n.GatewayRoutes {
		r := &n.GatewayRoutes[i]
		hosts := probeHosts(state, r)
		for _, a := range r.Gateways() {
			peers := slices.DeleteFunc(r.Gateways(), func(other vl1.Address) bool { return other == a })
			if source, _ := n.Prober(r.Target.Addr()); len(peers) == 0 || len(hosts) == 0 || !source.IsValid() {
				continue
			}
			ping, ttl := check{Key{n.ID, a}, CheckPing, r.Target}, ttlCheck(Key{n.ID, a}, r.Target)
			if earlier, exists := plans[ping]; exists && !r.Probe.IsValid() {
				hosts = earlier.to
			}
			plans[ping] = checkPlan{hosts, append(plans[ping].peers, peers...)}
			// Systems send about one ICMP error a second, so all routes of an IP version share this check.
			plans[ttl] = checkPlan{[]netip.Addr{ttlHost(r, hosts)}, append(plans[ttl].peers, peers...)}
		}
	}
	return plans
}

// maxMemberHosts limits the members that are pinged through an exit node.
const maxMemberHosts = 3

// probeHosts returns the hosts that are pinged through the gateways of a route: the one that it names, or else public addresses of
// members for an exit node, and the usual addresses of routers for a LAN.
func probeHosts(state *fsm.State, r *network.GatewayRoute) (hosts []netip.Addr) {
	switch first := r.Target.Addr(); {
	case r.Probe.IsValid():
		return []netip.Addr{r.Probe}
	case r.Target.Bits() >= first.BitLen()-1:
		return []netip.Addr{first}
	case r.Target.Bits() > 0 && first.Is4():
		return []netip.Addr{first.Next(), lastHost(r.Target)}
	case r.Target.Bits() > 0:
		return []netip.Addr{first.Next()}
	}
	for i := range state.Members {
		for _, endpoint := range state.Members[i].Endpoints {
			ip := endpoint.Addr()
			if r.Target.Contains(ip) && ip.IsGlobalUnicast() && !slices.Contains(hosts, ip) && len(hosts) < maxMemberHosts {
				hosts = append(hosts, ip)
			}
		}
	}
	return hosts
}

// lastHost returns the address before the broadcast address of an IPv4 range.
func lastHost(p netip.Prefix) netip.Addr {
	b := p.Addr().As4()
	binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])|(1<<(32-p.Bits())-1))
	return netip.AddrFrom4(b).Prev()
}

// ttlHost returns the destination of a ping that is not meant to arrive. It avoids the addresses of routers, which the gateway may have.
func ttlHost(r *network.GatewayRoute, hosts []netip.Addr) netip.Addr {
	const fromStart = 3
	ip := r.Target.Addr()
	for range fromStart {
		ip = ip.Next()
	}
	if r.Target.Bits() == 0 || !r.Target.Contains(ip.Next()) {
		return hosts[0]
	}
	return ip
}
