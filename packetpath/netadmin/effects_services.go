package netadmin

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// addServices names the services whose address another machine may have, and what rules and tags do to services.
func (l *effectList) addServices(before, after *network.Set, old, n *network.Entry) {
	if len(n.Services) == 0 {
		return
	}
	l.addServiceAddresses(before, old, n)
	if len(n.Services) > 1 && !slices.Equal(old.ServiceTags, n.ServiceTags) {
		all := strings.Join(each(n.Services, func(s network.Service) string { return s.Name }), ", ")
		l.add(admin.Effect{Kind: "service-tags", Text: "services share their tags, so this changes those of all: " + all, Minor: true})
	}
	const filtering = network.NetworkRules | network.NetworkTags | network.NetworkCapabilities |
		network.NetworkServices | network.NetworkServiceTags | network.NetworkPolicy | network.NetworkPolicyLevel
	if old.Network != n.Network && old.BasisOf(filtering) != n.BasisOf(filtering) {
		l.addFilteredNames(after, old.Network, n.Network)
	}
}

func (l *effectList) addServiceAddresses(before *network.Set, old, n *network.Entry) {
	for i := range n.Services {
		s := &n.Services[i]
		for _, ip := range s.Addresses {
			_, had := old.Service(ip)
			newInLAN := len(n.Bridges) > 0 && (!had || len(old.Bridges) == 0)
			switch {
			case newInLAN && n.UsualForRouter(ip):
				l.addf("service-address", ip, "service %s has %s, which is often the router of a bridged LAN: if so, give the service "+
					"another address", s.Name, ip)
			case !had && unmanagedIn(n.Network)(ip) && chosenForService(before, old.Network, n.Network, ip):
				text := fmt.Sprintf("service %s takes %s, which may be in use: no pool manages it; --address names another", s.Name, ip)
				l.add(admin.Effect{Kind: "service-address", Subject: ip.String(), Text: text, Minor: true})
			}
		}
	}
}

// chosenForService reports whether an address is the one that a new service gets if its operator names none.
func chosenForService(before *network.Set, old, n *network.Network, ip netip.Addr) bool {
	without := *n
	without.Services, without.DNSServers = old.Services, old.DNSServers
	return slices.Contains(before.FreeAddresses(&without, 0), ip)
}

// Limits of the search for a device that the rules keep from a DNS service.
const (
	maxScannedDevices = 10_000
	maxJudgedDevices  = 16
)

// addFilteredNames names a device that the rules now keep from a DNS service. It judges one device of each combination of tags.
func (l *effectList) addFilteredNames(set *network.Set, old, n *network.Network) {
	judged, scanned := map[string]bool{}, 0
	p, _ := reach.Policy(n) // it is a flaw
	for d := range set.Devices(n.ID) {
		if scanned++; scanned > maxScannedDevices || len(judged) == maxJudgedDevices {
			return
		}
		grants := fmt.Sprint(d.Tags, d.Capabilities)
		if p != nil {
			grants = p.Party(policy.Endpoint{Device: reach.Device(d)}).Roles()
		}
		if !d.Authorized || judged[grants] {
			continue
		}
		judged[grants] = true
		for i := range n.Services {
			name := n.Services[i].Name
			if !filtersNames(n, name, d) || filtersNames(old, name, d) {
				continue
			}
			if p != nil {
				const text = `the policy keeps devices such as %s from the DNS service %s: add "everybody reaches %[2]s"`
				l.addf("names-filtered", name, text, d.Label(), name)
				return
			}
			hint := "rootctl network policy explain shows why"
			if len(n.Tags) > 0 {
				hint = "rootctl network service set --tag gives services a tag"
			}
			l.addf("names-filtered", name, "the rules keep devices such as %s from the DNS service %s: %s", d.Label(), name, hint)
			return
		}
	}
}

// filtersNames reports whether a network has a DNS service with a name, and its rules keep a device from it.
func filtersNames(n *network.Network, service string, d *network.Device) bool {
	s, ok := n.ServiceNamed(service)
	if !ok || !s.Names {
		return false
	}
	if len(n.Addresses(d)) == 0 {
		return false // rules may match its static address, which is unknown
	}
	if p, _ := reach.Policy(n); p != nil && len(s.Addresses) > 0 { // one with a mistake allows nothing
		from, to := p.Party(policy.Endpoint{Device: reach.Device(d)}), p.Party(policy.Endpoint{Service: s.Addresses[0]})
		return !p.Granted(from, to).Contains(policy.PortSetOf(policy.Ports{Protocol: "udp", First: 53, Last: 53}))
	}
	described := describeLogged(n)
	described.RulesSource = ""
	// The root is not the controller of an adopted network, but rules that name its address are rare.
	to, _ := described.ServiceDevice(service, n.ID.Controller())
	from := &admin.Device{Address: d.Address, IPs: n.Addresses(d)}
	from.Authorized, from.Capabilities, from.Name, from.Groups = true, d.Capabilities, d.Name, d.Groups()
	from.Owner = d.Owner
	from.Tags = each(d.Tags, func(t vl2.Tag) admin.DeviceTag { return admin.DeviceTag(t) })
	verdicts, err := described.ExplainRules(from, to, []string{"udp/53"})
	return err == nil && !verdicts[0].Passes
}
