package network

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Limits of services and names. They ensure that all of them fit into one log entry.
const (
	MaxServiceAddresses = 30 // of all services of a network
	MaxForwards         = 64 // of a service
	MaxRecords          = 1000
	MaxResolvers        = 8
	maxRecordLen        = 1024     // bytes of a record
	maxServices         = 32 << 10 // bytes of all services
	maxRecords          = 32 << 10 // bytes of all records
)

// IP protocols that services forward.
const (
	TCP = 6
	UDP = 17
)

// Service is a DNS server or a set of forwarded ports that the cluster offers at addresses of a network. Each device is answered by the member
// that it is attached to.
type Service struct {
	Name      string       // a label of a DNS name, unique in the network
	Addresses []netip.Addr // no device gets them
	Names     bool         // it answers DNS queries about the network
	Proxy     bool         // connections to targets begin with a PROXY header, which names the device
	Forwards  []Forward
}

// Forward maps a port of a service to a target.
type Forward struct {
	Protocol uint8  // [TCP] or [UDP]
	Port     uint16 // the port that devices connect to
	Member   uint16 // the member that uses this target; 0: all members without their own
	To       string // IP address or host name, and port, as seen from that member
}

// cluster is the device address under which the IP addresses of services are indexed.
const cluster = 0

// Service returns the service of a network that has an address.
func (n *Network) Service(ip netip.Addr) (*Service, bool) {
	for i := range n.Services {
		if slices.Contains(n.Services[i].Addresses, ip) {
			return &n.Services[i], true
		}
	}
	return nil, false
}

// ServiceNamed returns the service of a network that has a name.
func (n *Network) ServiceNamed(name string) (*Service, bool) {
	if i := slices.IndexFunc(n.Services, func(s Service) bool { return s.Name == name }); i >= 0 {
		return &n.Services[i], true
	}
	return nil, false
}

// CheckLabel returns an error unless a name is a label of a DNS name, in lower case.
func CheckLabel(name string) error {
	switch {
	case name == "" || len(name) > 63:
		return fmt.Errorf("%w name %q: it must have 1 to 63 characters", ErrInvalid, name)
	case name[0] == '-' || name[len(name)-1] == '-':
		return fmt.Errorf("%w name %q: it begins or ends with a hyphen", ErrInvalid, name)
	case strings.ContainsFunc(name, func(r rune) bool { return r != '-' && (r < '0' || r > '9') && (r < 'a' || r > 'z') }):
		return fmt.Errorf("%w name %q: it is part of a DNS name, so only a to z, 0 to 9 and hyphens are allowed", ErrInvalid, name)
	}
	return nil
}

// checkServices validates services, records and resolvers.
func (n *Network) checkServices() error {
	names, taken, size := map[string]bool{}, map[netip.Addr]string{}, 0
	for i := range n.Services {
		s := &n.Services[i]
		if err := s.check(); err != nil {
			return err
		}
		if names[s.Name] {
			return fmt.Errorf("%w service %s: the name is used twice", ErrInvalid, s.Name)
		}
		names[s.Name] = true
		for _, ip := range s.Addresses {
			if other, ok := taken[ip]; ok {
				return fmt.Errorf("%w address %s of service %s: service %s has it", ErrInvalid, ip, s.Name, other)
			}
			taken[ip] = s.Name
		}
		w := wire{put: true}
		w.service(s)
		size += len(w.b)
	}
	switch {
	case len(taken) > MaxServiceAddresses:
		return fmt.Errorf("%w services: %d addresses, at most %d in a network", ErrInvalid, len(taken), MaxServiceAddresses)
	case size > maxServices:
		return fmt.Errorf("%w services: %d bytes, at most %d", ErrInvalid, size, maxServices)
	}
	return errors.Join(n.checkServiceTags(), n.checkRecords(), n.checkResolvers())
}

func (n *Network) checkServiceTags() error {
	if len(n.ServiceTags) > vl2.MaxTags {
		return fmt.Errorf("%w tags of services: %d, at most %d", ErrInvalid, len(n.ServiceTags), vl2.MaxTags)
	}
	for i, t := range n.ServiceTags {
		if i > 0 && t.ID <= n.ServiceTags[i-1].ID {
			return fmt.Errorf("%w tags of services: tag %d has two values, or is out of order", ErrInvalid, t.ID)
		}
	}
	return nil
}

func (s *Service) check() error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w service %s: %s", ErrInvalid, s.Name, fmt.Sprintf(format, args...))
	}
	if err := CheckLabel(s.Name); err != nil {
		return err
	}
	switch {
	case len(s.Addresses) == 0:
		return refuse("it has no address")
	case len(s.Forwards) == 0 && !s.Names:
		return refuse("it forwards nothing")
	case len(s.Forwards) > MaxForwards:
		return refuse("%d ports, at most %d", len(s.Forwards), MaxForwards)
	}
	for _, ip := range s.Addresses {
		if !ip.IsGlobalUnicast() || ip.Zone() != "" {
			return refuse("%s is not the address of a machine", ip)
		}
	}
	for i := range s.Forwards {
		f := &s.Forwards[i]
		switch {
		case f.Protocol != TCP && f.Protocol != UDP:
			return refuse("protocol %d is neither TCP nor UDP", f.Protocol)
		case f.Port == 0:
			return refuse("port 0")
		case s.Names && f.Port == 53:
			return refuse("port 53 answers DNS queries, so it cannot be forwarded")
		case !isTarget(f.To):
			return refuse("%q is not an IP address or host name with a port", f.To)
		case slices.ContainsFunc(s.Forwards[:i], func(o Forward) bool { return o.Protocol == f.Protocol && o.Port == f.Port && o.Member == f.Member }):
			return refuse("port %d is forwarded twice", f.Port)
		}
	}
	return nil
}

// isTarget reports whether text is an IP address or a host name with a port, in canonical form.
func isTarget(text string) bool {
	if a, err := netip.ParseAddrPort(text); err == nil {
		return a.String() == text && a.Port() != 0 && !a.Addr().IsUnspecified() && !a.Addr().IsMulticast()
	}
	host, port, _ := strings.Cut(text, ":")
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 || strconv.FormatUint(n, 10) != port || host == "" || len(host) > 253 {
		return false
	}
	last := host[strings.LastIndexByte(host, '.')+1:]
	return strings.Trim(last, "0123456789") != "" && !strings.ContainsFunc(host, func(r rune) bool {
		return r != '-' && r != '.' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z')
	})
}

// checkRecords does not parse the records: members with different versions of the DNS library must accept the same log entries.
func (n *Network) checkRecords() error {
	size, known := 0, map[string]bool{}
	for _, line := range n.Records {
		if err := checkText("record", line, maxRecordLen); err != nil {
			return err
		}
		if line == "" || known[line] {
			return fmt.Errorf("%w record %q: it is empty, or a duplicate", ErrInvalid, line)
		}
		known[line] = true
		size += len(line)
	}
	if len(n.Records) > MaxRecords || size > maxRecords {
		return fmt.Errorf("%w records: %d with %d bytes, at most %d with %d", ErrInvalid, len(n.Records), size, MaxRecords, maxRecords)
	}
	return nil
}

// checkAddresses refuses addresses of services that a device has, or that no device would reach. A service may keep its old addresses,
// because a change of the routes may be temporary.
func (w *Writer) checkAddresses(n *Network, before *Entry) error {
	for i := range n.Services {
		s := &n.Services[i]
		for _, ip := range s.Addresses {
			if before != nil {
				if _, had := before.Service(ip); had {
					continue
				}
			}
			if hop, isHop := n.HopAt(ip); isHop {
				return hop.refusal()
			}
			if h, taken := w.s.Holder(n.ID, ip); taken && h != cluster { // the cluster has it if a hop has just given it up
				return fmt.Errorf("%w address %s of service %s: device %s has it", ErrInvalid, ip, s.Name, h)
			}
			if w.s.isShared(n.ID, ip) {
				return fmt.Errorf("%w address %s of service %s: devices share it", ErrInvalid, ip, s.Name)
			}
			if n.Reaches(ip) {
				continue
			}
			why := "no route of the network covers it"
			if subnet, ok := n.Subnet(ip); ok {
				why = "machines in " + subnet.String() + " cannot have it"
			}
			return fmt.Errorf("%w address %s of service %s: %s", ErrInvalid, ip, s.Name, why)
		}
	}
	return nil
}

// Reaches reports whether devices route packets for an address into the network.
func (n *Network) Reaches(ip netip.Addr) bool {
	if _, routed := n.Subnet(ip); routed {
		return usableBetween(n, ip, ip).IsValid()
	}
	return n.RFC4193 && n.ID.RFC4193(0).Masked().Contains(ip) || n.SixPlane && n.ID.SixPlane(0).Masked().Contains(ip)
}

// FreeAddresses returns addresses for a new service of n, one for each family in use. n may have newer settings than s. Computed IPv6
// addresses derive from root, the identity that answers for services. In what may be a LAN, it skips the usual addresses of routers.
func (s *Set) FreeAddresses(n *Network, root vl1.Address) (ips []netip.Addr) {
	s = s.get() // n may be the first network
	if ip := s.freeInPools(n, true); ip.IsValid() {
		ips = append(ips, ip)
	}
	free := func(ip netip.Addr) bool {
		_, taken := s.Holder(n.ID, ip)
		taken = taken || s.isShared(n.ID, ip)
		return !taken && !n.mentions(ip)
	}
	if n.SixPlane { // the root owns a whole /80
		ip := n.ID.SixPlane(root).Addr()
		for !free(ip) {
			ip = ip.Next()
		}
		return append(ips, ip)
	}
	if ip := n.ID.RFC4193(root).Addr(); n.RFC4193 && free(ip) {
		return append(ips, ip)
	}
	if n.AssignV6 || len(ips) == 0 {
		if ip := s.freeInPools(n, false); ip.IsValid() {
			ips = append(ips, ip)
		}
	}
	return ips
}

// freeInPools returns the first free address of a family in the pools or, without pools of that family, in the routes.
func (s *Set) freeInPools(n *Network, v4 bool) netip.Addr {
	pools := slices.DeleteFunc(slices.Clone(n.Pools), func(p Pool) bool { return p.First.Is4() != v4 })
	if len(pools) == 0 {
		for i := range n.Routes {
			if t := n.Routes[i].Target; t.Addr().Is4() == v4 && !n.Routes[i].Via.IsValid() {
				pools = append(pools, Pool{t.Addr(), lastOf(t)})
			}
		}
	}
	for _, p := range pools {
		for _, part := range routedParts(n, p) {
			for ip := s.gap(n, part.first, part.last); ip.IsValid(); ip = s.gap(n, ip.Next(), part.last) {
				if !n.mentions(ip) && (!n.UsualForRouter(ip) || !s.mayBeLAN(n, ip)) {
					return ip
				}
				if ip == part.last {
					break
				}
			}
		}
	}
	return netip.Addr{}
}

// Pooled reports whether the controller assigns an address from a pool. Machines may have other addresses without its knowledge.
func (n *Network) Pooled(ip netip.Addr) bool {
	assigns := ip.Is4() && n.AssignV4 || ip.Is6() && n.AssignV6
	return assigns && slices.ContainsFunc(n.Pools, func(p Pool) bool { return !ip.Less(p.First) && !p.Last.Less(ip) })
}

// homeLANs is the range that home routers use.
var homeLANs = netip.MustParsePrefix("192.168.0.0/16")

// mayBeLAN reports whether an address may be in a LAN that is bridged to the network, now or later.
func (s *Set) mayBeLAN(n *Network, ip netip.Addr) bool {
	e, known := s.Network(n.ID)
	return known && len(e.Bridges) > 0 || !n.Pooled(ip) || homeLANs.Contains(ip)
}

// UsualForRouter reports whether routers tend to have an address: the first or last of a subnet. In IPv4 that goes for each /24, too,
// because bridged networks often have a route that is wider than their LAN.
func (n *Network) UsualForRouter(ip netip.Addr) bool {
	subnet, routed := n.Subnet(ip)
	if !routed || ip.BitLen()-subnet.Bits() < 3 { // too small for a LAN
		return false
	}
	firstOrLast := ip == subnet.Addr().Next() || ip == lastOf(subnet).Prev()
	return firstOrLast || ip.Is4() && (ip.As4()[3] == 1 || ip.As4()[3] == 254)
}

// mentions reports whether the network's settings use an address for a service, a DNS server, a gateway or a hop.
func (n *Network) mentions(ip netip.Addr) bool {
	_, own := n.Service(ip)
	if _, isHop := n.HopAt(ip); isHop {
		return true
	}
	resolves := func(at netip.AddrPort) bool { return at.Addr() == ip }
	return own || slices.Contains(n.DNSServers, ip) || slices.ContainsFunc(n.AllResolvers(), resolves) ||
		slices.ContainsFunc(n.Routes, func(r vl2.Route) bool { return r.Via == ip })
}
