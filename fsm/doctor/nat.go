package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

// This file judges what stands in front of a root: a router that forwards its port, or a proxy.

// surroundings describes the machine on which the doctor runs.
type surroundings struct {
	machine datadir.Interfaces
	subnets []netip.Prefix // of its interfaces
	rootd   *admin.Status  // of the member that runs here; nil: none
}

// lookAround reads the interfaces. If that fails, the checks that need them find nothing.
func lookAround() (s surroundings) {
	s.machine, _ = datadir.ReadInterfaces()
	s.subnets = slices.DeleteFunc(slices.Clone(s.machine.Subnets), func(p netip.Prefix) bool { return p.Addr().IsLoopback() })
	return s
}

// sameLAN reports whether both addresses are in one network of this machine.
func (s *surroundings) sameLAN(a, b netip.Addr) bool {
	return slices.ContainsFunc(s.subnets, func(p netip.Prefix) bool { return p.Contains(a) && p.Contains(b) })
}

// isForwarded reports whether a silent endpoint belongs to the member on this machine, but its address to a router. Many routers do not
// forward packets from inside back to the inside (hairpin), so the silence proves nothing.
func (p *paths) isForwarded(t *path) bool {
	own := p.here.rootd != nil && (slices.Contains(p.here.rootd.Endpoints, t.at) || p.isOnlyMember(t))
	left := t.reason() != denied && t.reason() != noRoute // the packet has left this machine
	return own && left && !t.at.Addr().IsLoopback() && !slices.Contains(p.here.machine.All, t.at.Addr())
}

// isOnlyMember reports whether the endpoint is one of this root, which has a single member. Its planet may have been changed by hand.
func (p *paths) isOnlyMember(t *path) bool {
	return t.root.Address == p.here.rootd.Address && p.here.rootd.Cluster.Members == 1
}

// judgeForwarded judges such endpoints by what others see: the probes of other members, the address that other roots see, and clients.
func (p *paths) judgeForwarded(silent, answered []*path) (found []Finding) {
	var unreached, unknown []*path
	for _, t := range silent {
		switch r := p.reachOf(t.at); {
		case r.OK:
		case r.Asked:
			unreached = append(unreached, t)
		default:
			unknown = append(unknown, t)
		}
	}
	if len(unreached) > 0 {
		text := "Nothing answers at " + list(unreached) + " of this server, neither from here nor from other servers."
		found = append(found, finding("endpoint", Problem, text, p.forwardingFix(unreached, answered)))
	}
	if len(unknown) == 0 {
		return found
	}
	peers := p.here.rootd.Peers
	const outside = "to be sure, run rootctl doctor with a copy of the planet in another network"
	text := "rootd runs, but " + list(unknown) + " does not answer from here. This machine does not have that address"
	_, moved := p.newAddress(unknown[0], answered)
	switch {
	case peers.Confirmed > 0:
		text += fmt.Sprintf(", and many routers do not forward from inside (hairpin). Devices that are served now: %d.", peers.Confirmed)
		return append(found, finding("hairpin", Warning, text, outside))
	case peers.Known > 0 || moved:
		return append(found, finding("endpoint", Problem, text+", and no device is served.", p.forwardingFix(unknown, answered)))
	}
	text += ", and many routers do not forward from inside (hairpin). No device has arrived yet."
	return append(found, finding("hairpin", Warning, text, outside+". If that fails, "+p.forwardingFix(unknown, answered)))
}

// reachOf returns the result of the other members' probes of an endpoint.
func (p *paths) reachOf(at netip.AddrPort) admin.Reach {
	if m := p.owner(at); m != nil {
		if i := slices.IndexFunc(m.Reach, func(r admin.Reach) bool { return r.Endpoint == at }); i >= 0 {
			return m.Reach[i]
		}
	}
	return admin.Reach{}
}

// newAddress returns a public address of this machine that is not among its endpoints: as other roots see it, or from an interface.
func (p *paths) newAddress(silent *path, answered []*path) (netip.Addr, bool) {
	own := p.here.rootd.Endpoints
	for _, t := range answered {
		seen := t.answer.SeenAt.Addr()
		isOwn := slices.ContainsFunc(own, func(e netip.AddrPort) bool { return e.Addr() == seen })
		if datadir.IsPublic(seen) && seen.Is4() == silent.at.Addr().Is4() && !isOwn {
			return seen, true
		}
	}
	a, ok := p.here.machine.Successor(silent.at.Addr(), own)
	return a, ok && datadir.IsPublic(a)
}

func (p *paths) forwardingFix(silent, answered []*path) string {
	forward := "forward UDP " + ports(silent) + " to this machine in the router, or open it in the provider's firewall"
	if a, ok := p.newAddress(silent[0], answered); ok {
		at := netip.AddrPortFrom(a, silent[0].at.Port())
		return fmt.Sprintf("this machine is at %s now: put %q into endpoints in rootd.toml, and restart rootd. "+
			"If the old address is right, %s", a, at, forward)
	}
	return forward + ". If the public address has changed, set endpoints in rootd.toml, and restart rootd"
}

// isProxied reports whether a root has seen a source address that this machine cannot have. A NAT at this end gives it a public address.
// A router that forwards from inside gives it one of the LAN.
func (p *paths) isProxied(t *path) bool {
	seen, local, root := t.answer.SeenAt.Addr(), t.answer.Local.Addr(), t.at.Addr()
	switch {
	case !seen.IsValid() || !local.IsValid() || seen == local:
		return false
	case seen == root:
		return datadir.IsPublic(local) || p.here.sameLAN(local, root)
	case p.here.sameLAN(local, seen):
		return false
	case seen.Is4() != root.Is4():
		return true
	}
	return !datadir.IsPublic(seen) && (datadir.IsPublic(root) || p.here.sameLAN(local, root))
}

const (
	proxyEffect = " A proxy, or a firewall that masquerades, hides the addresses of devices. " +
		"They get no direct paths, and share one rate limit."
	proxyFix = "forward the port without changing the source address: DNAT without masquerading. For Docker, use --network host"
)

func (p *paths) judgeProxies(answered []*path) []Finding {
	proxied, _ := pick(answered, p.isProxied)
	if len(proxied) == 0 {
		return nil
	}
	text := fmt.Sprintf("The root at %s sees this machine as %s.", list(proxied), proxied[0].answer.SeenAt.Addr())
	return []Finding{finding("proxy", Warning, text+proxyEffect, proxyFix)}
}

// peerLister is a [Member] that lists its peers, as [admin.Client] does.
type peerLister interface {
	Peers(ctx context.Context, f admin.PeerFilter, yield func(*admin.Peer) error) error
}

// sourcesSampled is how many peers are enough to see whether all have one address.
const sourcesSampled = 100

// examineSources finds a proxy from the member's side: it has a public endpoint, but all clients of a family have one private address.
func examineSources(ctx context.Context, m Member, status *admin.Status) []Finding {
	lister, ok := m.(peerLister)
	if !ok || status.Peers.Confirmed < 2 {
		return nil
	}
	clients := map[netip.Addr]int{}
	err := lister.Peers(ctx, admin.PeerFilter{Member: status.Name, Limit: sourcesSampled}, func(p *admin.Peer) error {
		for _, at := range p.Paths {
			if at.Live && at.Confirmed && at.Attached && !at.TCP {
				clients[at.Endpoint.Addr()]++
			}
		}
		return nil
	})
	if err != nil {
		return nil
	}
	for source, n := range clients {
		isPublic := func(e netip.AddrPort) bool { return e.Addr().Is4() == source.Is4() && datadir.IsPublic(e.Addr()) }
		if n > 1 && !datadir.IsPublic(source) && isOnlySource(clients, source) && slices.ContainsFunc(status.Endpoints, isPublic) {
			text := fmt.Sprintf("All devices of %s come from the private address %s.", status.Name, source)
			return []Finding{finding("proxy", Warning, text+proxyEffect, proxyFix)}
		}
	}
	return nil
}

// isOnlySource reports whether no client has another address of the same family.
func isOnlySource(clients map[netip.Addr]int, source netip.Addr) bool {
	for other := range clients {
		if other != source && other.Is4() == source.Is4() {
			return false
		}
	}
	return true
}
