package challenge

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// zone is a network that has certificates on. It is immutable. Names are whole, in lower case and without a final dot.
type zone struct {
	records.CertificateZone
	network *network.Network
	unfit   *admin.Error                // why it is not served; nil: it is
	grants  []*records.CertificateGrant // of devices that still exist
	serial  uint32                      // of its SOA record; it tells this cluster from other name servers
}

// zoneList has the zones of one state.
type zoneList struct {
	records  *record.Set
	networks *network.Set
	all      []*zone
}

// zones returns the zones of the view, also those that are not served.
func (s *Service) zones() []*zone {
	state := s.records.State()
	if l := s.cached.Load(); l != nil && l.records == state.Records && l.networks == state.Networks {
		return l.all
	}
	l := &zoneList{records: state.Records, networks: state.Networks}
	for stored := range records.CertificateZones.All(records.In(state)) {
		if e, ok := state.Networks.Network(stored.Network); ok {
			l.all = append(l.all, newZone(state, e.Network, stored, records.CertificateGrants.InNetwork(state, e.ID)))
		}
	}
	s.cached.Store(l)
	return l.all
}

func newZone(state *fsm.State, n *network.Network, stored *records.CertificateZone, grants iter.Seq[*records.CertificateGrant]) *zone {
	z := &zone{CertificateZone: *stored, network: n, unfit: checkNetwork(n), serial: uint32(state.Cluster.Root.Address)}
	if now := names.Domain(n); now != z.Domain {
		z.unfit = conflict("the domain of its network is now "+now, "run rootctl network certificate on "+n.ID.String()+" again")
	}
	for g := range grants {
		if g.Network == n.ID && isCurrent(state, z.Domain, g) {
			z.grants = append(z.grants, g)
		}
	}
	return z
}

// isCurrent reports whether a grant is for the present domain, and for a device that was not forgotten since.
func isCurrent(state *fsm.State, domain string, g *records.CertificateGrant) bool {
	d, ok := state.Networks.Device(g.Network, g.Device)
	return ok && d.Created == g.Created && strings.HasSuffix(g.Name, "."+domain)
}

// checkNetwork returns why the devices of a network cannot get certificates, or nil.
func checkNetwork(n *network.Network) *admin.Error {
	name, domain := cmp.Or(n.Name, n.ID.String()), names.Domain(n)
	_, hasDNS := n.DNSService()
	switch {
	case n.Public:
		return conflict("network "+name+" is public, so anybody could get a certificate in its domain", "make the network private")
	case !hasDNS:
		return conflict("network "+name+" has no DNS service", "rootctl network service add "+n.ID.String()+" dns")
	case !serviceAddress(n).IsValid():
		return conflict("the DNS service of network "+name+" forwards TCP port 80, which ACME clients need", "move that forward")
	case strings.HasSuffix(domain, ".zt") || !hostName.MatchString(domain):
		return conflict("the domain "+domain+" does not exist in the public DNS",
			"give the network a part of your domain: rootctl network set "+n.ID.String()+" --dns-domain home.example.com")
	}
	return nil
}

func conflict(why, hint string) *admin.Error {
	return &admin.Error{Status: http.StatusConflict, Why: why, Hint: hint}
}

// serviceAddress returns the address at which ACME clients reach the cluster, or the zero value.
func serviceAddress(n *network.Network) netip.Addr {
	for i := range n.Services {
		if s := &n.Services[i]; services.HasWeb(s) && len(s.Addresses) > 0 {
			return slices.MinFunc(s.Addresses, netip.Addr.Compare) // IPv4 first
		}
	}
	return netip.Addr{}
}

func (s *Service) activeZones() (active []*zone) {
	for _, z := range s.zones() {
		if z.unfit == nil {
			active = append(active, z)
		}
	}
	return active
}

// zoneOf returns the zone of a network, or nil.
func (s *Service) zoneOf(id vl2.NetworkID) *zone {
	for _, z := range s.zones() {
		if z.Network == id {
			return z
		}
	}
	return nil
}

// zoneWith returns the served zone that has a name, or nil.
func (s *Service) zoneWith(name string) *zone {
	for _, z := range s.zones() {
		if z.unfit == nil && dns.IsSubDomain(z.Domain, name) {
			return z
		}
	}
	return nil
}

// mayProve reports whether a device may have a challenge for a name. A wildcard has the challenge of the name below it.
func (s *Service) mayProve(z *zone, device vl1.Address, name string) bool {
	if !s.records.State().Networks.DeviceOrEmpty(z.Network, device).Authorized {
		return false
	}
	isGranted := slices.ContainsFunc(z.grants, func(g *records.CertificateGrant) bool {
		return g.Device == device && strings.TrimPrefix(g.Name, wildcard) == name
	})
	return isGranted || s.o.Names.Owns(z.Network, device, name)
}

// allowsWildcard reports whether an authority may issue the wildcard below a name. The domain itself needs no restriction, because only a
// device with its wildcard can prove it.
func (z *zone) allowsWildcard(name string) bool {
	return name == z.Domain || slices.ContainsFunc(z.grants, func(g *records.CertificateGrant) bool { return g.Name == wildcard+name })
}

const wildcard = "*."

// hostName matches a name of two or more labels that a certificate can have. Such a name is also safe in a shell command.
var hostName = regexp.MustCompile(`^(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]{0,61}[a-z0-9])?$`)

// maxName leaves room for the label of a challenge.
const maxName = 253 - len(challengeLabel)

// plain returns a name in lower case, without a final dot.
func plain(name string) string {
	return strings.ToLower(strings.TrimSuffix(strings.TrimSpace(name), "."))
}

// wholeName completes a name that is whole or relative to a domain. It may be a wildcard. With a final dot, it is whole.
func wholeName(text, domain string) (string, error) {
	name := plain(text)
	if !dns.IsSubDomain(domain, name) && !strings.HasSuffix(text, ".") {
		name += "." + domain
	}
	switch {
	case len(name) > maxName || !hostName.MatchString(strings.TrimPrefix(name, wildcard)):
		return "", admin.Refuse("", fmt.Sprintf("%.80q is not a name for a certificate", text), "write one such as nas, nas."+domain+" or *.nas")
	case !dns.IsSubDomain(domain, name):
		return "", admin.Refuse("", name+" is not in the domain of the network, "+domain, "")
	}
	return name, nil
}
