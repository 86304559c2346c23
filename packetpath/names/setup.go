package names

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
)

// Setup returns what a device needs to use the names of a network, or nil if the network has no DNS service.
func Setup(n *admin.Network) *install.Names {
	i := slices.IndexFunc(n.Services, func(s admin.NetworkService) bool { return s.DNS })
	if i < 0 {
		return nil
	}
	s, domain := &n.Services[i], Domain(&network.Network{ID: n.ID, Name: n.Name, DNSDomain: n.DNS.Domain})
	setup := &install.Names{Network: n.ID, Servers: s.Addresses, Domains: []string{domain}, Known: s.Name + "." + domain}
	for _, r := range n.Routes {
		if !r.Via.IsValid() || len(n.Resolvers) > 0 { // only a resolver has the names of a routed LAN
			setup.Domains = append(setup.Domains, ReverseZones(r.Target)...)
		}
	}
	for i := range n.GatewayRoutes {
		if len(n.Resolvers) > 0 {
			setup.Domains = append(setup.Domains, ReverseZones(n.GatewayRoutes[i].Target)...)
		}
	}
	for _, r := range n.SuffixResolvers {
		if !slices.Contains(setup.Domains, r.Suffix) {
			setup.Domains = append(setup.Domains, r.Suffix)
		}
	}
	return setup
}

// Label returns the form of a device's name in DNS. Two names with the same label compete for it.
func Label(name string) string { return label(name) }
