package portal

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// With the setting Network DNS, Android sends all its queries to the DNS servers of the network. If these do not answer for the names of
// the internet, the phone seems to be offline. So a page asks for that setting only where it is safe.

// dnsAdvice is what the DNS of a network does for a new device.
type dnsAdvice string

const (
	dnsNone      dnsAdvice = "none"      // the network has no DNS servers
	dnsComplete  dnsAdvice = "complete"  // it answers for all names, or it is the operator's own server
	dnsOwnNames  dnsAdvice = "own-names" // it refuses other names
	dnsForbidden dnsAdvice = "forbidden" // the rules drop the queries of the device
)

// adviseDNS judges for a device that has the tags and the owner of its invitation, and no address yet.
func adviseDNS(n *admin.Network, device admin.Device, root vl1.Address) dnsAdvice {
	if len(n.DNS.Servers) == 0 {
		return dnsNone
	}
	i := slices.IndexFunc(n.Services, func(s admin.NetworkService) bool {
		return s.DNS && slices.ContainsFunc(s.Addresses, func(ip netip.Addr) bool { return slices.Contains(n.DNS.Servers, ip) })
	})
	if i < 0 {
		return dnsComplete
	}
	service, _ := n.ServiceDevice(n.Services[i].Name, root)
	device.Address, device.Authorized = 1, true
	for _, ip := range service.IPs { // its neighbour stands for any address of the pool
		device.IPs = append(device.IPs, netip.PrefixFrom(ip.Addr().Next(), ip.Bits()))
	}
	query, err := n.ExplainRules(&device, service, []string{"udp/53"})
	if answer, _ := n.ExplainAnswer(&device, service, "udp/53"); err != nil || !query[0].Passes || !answer.Passes {
		return dnsForbidden
	}
	if !n.ResolvesOtherNames() {
		return dnsOwnNames
	}
	return dnsComplete
}

// invitedDevice returns the rights that an invitation gives.
func invitedDevice(terms *admin.InvitationTerms) admin.Device {
	return admin.Device{Name: terms.Name, Tags: terms.Tags, Capabilities: terms.Capabilities, Owner: terms.Owner}
}

// androidNotes tell the operator why Android phones get no names, with the step that is missing.
func androidNotes(n *admin.Network, advice dnsAdvice) []string {
	const without = "Android phones will not get the names of devices, because they would lose all other names: "
	service := "dns"
	if i := slices.IndexFunc(n.Services, func(s admin.NetworkService) bool { return s.DNS }); i >= 0 {
		service = n.Services[i].Name
	}
	switch advice {
	case dnsForbidden:
		return []string{"phones will not get the names of devices, because the policy or the rules keep them from the service " + service}
	case dnsOwnNames:
		resolver := admin.SystemResolver
		if n.Public {
			resolver = "9.9.9.9"
		}
		for _, r := range n.SuffixResolvers { // the flag replaces the whole list
			resolver += " --resolver " + r.String()
		}
		return []string{without + "to change that, run rootctl network service set " + n.ID.String() + " " + service + " --resolver " + resolver}
	default:
		return nil
	}
}
