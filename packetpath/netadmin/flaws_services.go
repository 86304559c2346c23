package netadmin

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/packetpath/names"
)

// serviceFlaws returns the targets and resolvers that a service cannot reach inside its network. They are minor, because a server with an
// address in that subnet may still reach them. The checks of each server report those that it does not reach.
func serviceFlaws(set *network.Set, n *network.Entry) (all []flaw) {
	add := func(s *network.Service, what, to, why string) {
		subject := s.Name + " " + to
		if why != "" && !slices.ContainsFunc(all, func(f flaw) bool { return f.subject == subject }) {
			all = append(all, newFlaw(minor, "service-target", subject, "service %s does not reach its %s %s: %s", s.Name, what, to, why))
		}
	}
	for i := range n.Services {
		s := &n.Services[i]
		for _, f := range s.Forwards {
			if !forward.Optional(s, f.Protocol, f.Port, f.Member) {
				add(s, "target", f.To, targetFlawOf(set, n, s, f.Protocol, f.To))
			}
		}
	}
	if s, isServed := n.DNSService(); isServed {
		for _, at := range n.AllResolvers() {
			add(s, "resolver", at.String(), targetFlawOf(set, n, s, network.UDP, at.String()))
		}
		all = append(all, sharingFlaws(set, n.Network)...)
	}
	return all
}

// targetFlawOf returns why a service cannot reach a target that is meant to be inside the network, or "".
func targetFlawOf(set *network.Set, n *network.Entry, s *network.Service, protocol uint8, target string) string {
	to, err := netip.ParseAddrPort(target)
	if err != nil {
		host, _, _ := net.SplitHostPort(target) // the log accepts only valid targets
		if !strings.HasSuffix(strings.TrimSuffix(host, "."), "."+names.Domain(n.Network)) {
			return ""
		}
		if d := names.Holder(set, n.Network, host); d != nil && len(n.Addresses(d)) > 0 {
			return fmt.Sprintf("servers do not use the network's names; write the device's address, %s", n.Addresses(d)[0].Addr())
		}
		return ""
	}
	place, isInside := inside.Locate(set, n.Network, to.Addr())
	_, isService := n.Service(to.Addr())
	switch {
	case isInside:
		if _, err := place.Source(set, n.Network, s, protocol, to); err != nil {
			return err.Error()
		}
	case isService:
		return "that is the address of a service; write the address of a machine"
	case inSubnet(n.Network, to.Addr()):
		return "no device has that address as its own, so only a server in that subnet can connect to it"
	}
	return ""
}

// sharingFlaws finds a domain that is shared with no resolver, a public one that is not shared, and a device that hides its web site.
func sharingFlaws(set *network.Set, n *network.Network) []flaw {
	switch domain := names.Domain(n); {
	case n.SharedDomain && !names.SharesDomain(n):
		return []flaw{newFlaw(broken, "dns-shared", "", "the domain %s is shared, but no resolver answers for its other names: "+
			"add one to the DNS service, such as 9.9.9.9", domain)}
	case names.IsRegistered(domain) && !names.SharesDomain(n):
		return []flaw{newFlaw(minor, "dns-public", domain, "devices no longer find the public names in %s, such as www.%[1]s: "+
			"give the DNS service a resolver and --shared-domain, or use a domain such as home.%[1]s", domain)}
	case names.IsRegistered(domain):
		if d := names.Holder(set, n, "www"); d != nil {
			return []flaw{newFlaw(minor, "dns-public", "www."+domain, "device %s hides the public name www.%s from the other devices: "+
				"rename it, unless it serves that name", d.Address, domain)}
		}
	}
	return nil
}
