package netadmin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// describeServices converts the services of a network for the admin API.
func (svc *Service) describeServices(state *fsm.State, n *network.Network) []admin.NetworkService {
	all, out := []admin.NetworkService{}, map[forward.Port]bool{}
	if svc.forwards != nil && len(n.Services) > 0 {
		out = svc.forwards.Out()
	}
	for i := range n.Services {
		s := &n.Services[i]
		a := admin.NetworkService{Name: s.Name, Addresses: s.Addresses, DNS: s.Names, Proxy: s.Proxy, Forwards: []admin.ServiceForward{}}
		for _, f := range s.Forwards {
			protocol := "tcp"
			if f.Protocol == network.UDP {
				protocol = "udp"
			}
			a.Forwards = append(a.Forwards, admin.ServiceForward{Protocol: protocol, Port: f.Port, To: f.To, Member: state.MemberName(table.MemberID(f.Member))})
			if out[forward.Port{Network: n.ID, Service: s.Name, Protocol: f.Protocol, Port: f.Port}] && svc.uses(s, &f) && !slices.Contains(a.Down, f.To) {
				a.Down = append(a.Down, f.To)
			}
		}
		all = append(all, a)
	}
	return all
}

// uses reports whether f is this member's target for its port, and a failure of the target counts as a problem.
func (svc *Service) uses(s *network.Service, f *network.Forward) bool {
	to, ok := forward.Target(s, f.Protocol, f.Port, svc.member)
	return ok && to == f.To && !forward.Optional(s, f.Protocol, f.Port, svc.member)
}

// withSystemResolvers lets the first DNS service of a network answer for other names, too, because Android sends all its queries there.
// It adds nothing that the caller could not have set.
func withSystemResolvers(ctx context.Context, state *fsm.State, n *network.Network, c *admin.Change) *admin.Change {
	_, hadDNS := n.DNSService()
	hasDNS := slices.ContainsFunc(c.Services, func(s admin.NetworkService) bool { return s.DNS })
	addsDNS := !hadDNS && hasDNS && slices.Contains(c.Set, "services")
	isChosen := len(n.Resolvers) > 0 || slices.Contains(c.Set, "resolvers") || slices.Contains(c.Set, "system_resolvers")
	isPublic := n.Public || (slices.Contains(c.Set, "public") && c.Public)
	if !addsDNS || isChosen || isPublic || state.Feature() < network.SplitDNSLevel {
		return c
	}
	if admin.RightsOf(ctx).PermitTargets(&admin.NetworkSettings{}, &admin.NetworkSettings{SystemResolvers: true}) != nil {
		return c
	}
	with := *c
	with.Set, with.SystemResolvers = slices.Clone(c.Set), true
	with.Mark(&with.SystemResolvers)
	return &with
}

// complete fills in what a change of network n leaves open: the addresses of services, and the DNS settings for a DNS service. The completed
// change applies only to the current revision of the network.
func (svc *Service) complete(n *network.Network, q *network.Change, services []admin.NetworkService) (err error) {
	if q.Set&network.NetworkRecords != 0 {
		if err := names.CheckRecords(names.Domain(n.With(q)), q.To.Records, n.Records); err != nil {
			return err
		}
	}
	if q.Set&network.NetworkServices != 0 {
		q.To.Services, err = svc.services(n, services)
		if err != nil {
			return err
		}
	} else if q.Set&addressing == 0 || len(n.Services) == 0 {
		return nil
	}
	next := n.With(q)
	next.Services = slices.Clone(next.Services)
	for i := range next.Services {
		if err := svc.place(svc.view.State().Networks, n, next, &next.Services[i]); err != nil {
			return err
		}
	}
	q.To.Services = next.Services
	q.Set |= network.NetworkServices
	if next.DNSDomain == n.DNSDomain && slices.Equal(next.DNSServers, n.DNSServers) { // many programs send all settings with one change
		followDNS(n, next)
		q.To.DNSDomain, q.To.DNSServers = next.DNSDomain, next.DNSServers
		q.Set |= network.NetworkDNS
	}
	if q.Set&network.NetworkRevision == 0 && q.Op == network.NetworkSet {
		q.To.Revision = n.Revision
		q.Set |= network.NetworkRevision
	}
	return nil
}

// services converts services for the log. A service without addresses keeps its current ones.
func (svc *Service) services(n *network.Network, all []admin.NetworkService) ([]network.Service, error) {
	state, list := svc.view.State(), make([]network.Service, 0, len(all))
	for i := range all {
		a := &all[i]
		s := network.Service{Name: a.Name, Addresses: a.Addresses, Names: a.DNS, Proxy: a.Proxy}
		if old, ok := n.ServiceNamed(a.Name); ok && len(a.Addresses) == 0 {
			s.Addresses = old.Addresses
		}
		for _, f := range a.Forwards {
			to := network.Forward{Port: f.Port, To: f.To}
			switch f.Protocol {
			case "tcp":
				to.Protocol = network.TCP
			case "udp":
				to.Protocol = network.UDP
			default:
				return nil, fmt.Errorf("protocol %q of service %s is neither tcp nor udp", f.Protocol, a.Name)
			}
			var ok bool
			if to.Member, ok = memberOf(state, n, f.Member); !ok {
				return nil, fmt.Errorf("there is no server %s", f.Member)
			}
			s.Forwards = append(s.Forwards, to)
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b network.Service) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

func serviceTagsToLog(all []admin.DeviceTag, n *network.Network) error {
	n.ServiceTags = each(all, func(t admin.DeviceTag) vl2.Tag { return vl2.Tag(t) })
	slices.SortFunc(n.ServiceTags, func(a, b vl2.Tag) int { return cmp.Compare(a.ID, b.ID) })
	n.ServiceTags = slices.Compact(n.ServiceTags)
	return nil
}

func serviceTagsFromLog(n *network.Network) (all []admin.DeviceTag) {
	for _, t := range n.ServiceTags {
		all = append(all, admin.DeviceTag(t))
	}
	return all
}

// memberOf returns the member with a name or ID, or 0 (all members) for "". It accepts the ID of a removed member if a service of the network
// still uses it.
func memberOf(state *fsm.State, n *network.Network, text string) (uint16, bool) {
	if text == "" {
		return 0, true
	}
	for i := range state.Members {
		if m := &state.Members[i]; m.Name == text || strconv.Itoa(int(m.ID)) == text {
			return uint16(m.ID), true
		}
	}
	for i := range n.Services {
		for _, f := range n.Services[i].Forwards {
			if f.Member != 0 && strconv.Itoa(int(f.Member)) == text {
				return f.Member, true
			}
		}
	}
	return 0, false
}

// place assigns free addresses to a service of next if it has none, or if routes no longer cover those that it had in n.
func (svc *Service) place(set *network.Set, n, next *network.Network, s *network.Service) error {
	lost := func(ip netip.Addr) bool {
		_, had := n.Service(ip)
		return had && !next.Reaches(ip)
	}
	if len(s.Addresses) > 0 && !slices.ContainsFunc(s.Addresses, lost) {
		return nil
	}
	free := set.FreeAddresses(next, svc.self.Address)
	if len(s.Addresses) == 0 {
		if s.Addresses = free; len(free) == 0 {
			return fmt.Errorf("there is no free address for service %s: the network needs a route, and pools that are not used up", s.Name)
		}
		if e, ok := set.Network(n.ID); ok && len(e.Bridges) > 0 && slices.ContainsFunc(free, unmanagedIn(next)) {
			why := fmt.Sprintf("cannot choose an address for service %s: the network has a bridge and no pool, "+
				"so any address may be in use in the LAN", s.Name)
			return admin.Refuse("", why, "name one that the LAN's DHCP server does not give out, with --address")
		}
		return nil
	}
	var addresses []netip.Addr
	for _, ip := range s.Addresses {
		to := slices.IndexFunc(free, func(f netip.Addr) bool { return f.Is4() == ip.Is4() })
		_, routed := n.Subnet(ip)
		switch {
		case !lost(ip):
		case to >= 0:
			ip = free[to]
			free = slices.Delete(free, to, to+1)
		case !routed && n.Reaches(ip) && len(s.Addresses) > 1:
			continue // a computed address that is now turned off; others stay, because their routes may return
		}
		addresses = append(addresses, ip)
	}
	s.Addresses = addresses
	return nil
}

// unmanagedIn returns a test for the addresses that a machine may have without the controller's knowledge.
func unmanagedIn(n *network.Network) func(netip.Addr) bool {
	return func(ip netip.Addr) bool {
		_, routed := n.Subnet(ip)
		return routed && !n.Pooled(ip)
	}
}

// followDNS updates the DNS settings of next when a DNS service is added, moved or removed. Values that an operator set stay.
func followDNS(n, next *network.Network) {
	var servers []netip.Addr
	gone := false
	for _, ip := range next.DNSServers {
		s, was := n.Service(ip)
		if _, is := next.Service(ip); !was || is || !s.Names {
			servers = append(servers, ip)
			continue
		}
		gone = true
		if now, ok := next.ServiceNamed(s.Name); ok && now.Names {
			for _, to := range now.Addresses {
				if !slices.Contains(s.Addresses, to) && !slices.Contains(servers, to) {
					servers = append(servers, to)
				}
			}
		}
	}
	servers = servers[:min(len(servers), vl2.MaxDNSServers)]
	if len(servers) == 0 {
		for i := range next.Services {
			s := &next.Services[i]
			if _, was := n.ServiceNamed(s.Name); s.Names && (gone || !was) {
				servers = s.Addresses[:min(len(s.Addresses), vl2.MaxDNSServers)]
				break
			}
		}
	}
	next.DNSServers = servers
	domain := *next
	domain.DNSDomain = ""
	switch d := names.Domain(&domain); {
	case len(servers) > 0 && next.DNSDomain == "":
		next.DNSDomain = d
	case len(servers) == 0 && gone && next.DNSDomain == d:
		next.DNSDomain = ""
	}
}
