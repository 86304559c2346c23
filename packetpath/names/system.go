package names

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

// Android sends all its queries to the DNS server of the network. So that it keeps the names of the internet, a network can use the
// resolvers of the server's own system. The operator has not chosen those for devices, so devices get less from them than from a resolver
// that is named: only public names, at a lower rate.

const (
	rereadAfter = 2 * time.Second
	// A provider limits the queries of a machine, and the server needs its resolvers, too. The burst is enough for some web pages at once.
	systemRate, systemBurst = 100, 1000
	// One domain whose servers are down also leaves some queries unanswered.
	failuresOfProblem = 5
	problemLasts      = 5 * time.Minute
)

// systemResolvers are the name servers in resolv.conf.
type systemResolvers struct {
	path      string // "": there are none
	port      uint16
	addresses func() []netip.Addr // of this machine

	mu       sync.Mutex // guards the following fields
	readAt   time.Time
	all      []netip.AddrPort
	own      []netip.Addr
	failures int // lookups in a row without an answer
	failedAt time.Time
}

// UseSystemResolvers names the file resolv.conf. Without it, networks that use the system's resolvers refuse other names. Call it before
// [Names.Serve].
func (n *Names) UseSystemResolvers(path string) {
	n.system.path, n.system.port, n.system.addresses = path, 53, machineAddresses
}

func machineAddresses() (own []netip.Addr) {
	all, _ := net.InterfaceAddrs() // without them, a loop ends at its timeout
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr())
		}
	}
	return own
}

// usesSystem reports whether other names go to the system's resolvers. A public network authorizes anybody, so it never does.
func usesSystem(n *network.Network) bool {
	return n.SystemResolvers && len(n.Resolvers) == 0 && !n.Public
}

// current returns the resolvers, and the addresses of this machine. It reads them again after a moment, because DHCP and other VPNs
// change them.
func (s *systemResolvers) current(set *network.Set) (all []netip.AddrPort, own []netip.Addr) {
	s.mu.Lock()
	all, own = s.all, s.own
	isDue := s.path != "" && time.Since(s.readAt) > rereadAfter
	s.mu.Unlock()
	if !isDue {
		return all, own
	}
	own = s.addresses()
	all = s.read(set, own)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all, s.own, s.readAt = all, own, time.Now()
	return all, own
}

// read omits the services of networks, which a server that is also a device may have as its resolver. A stub such as 127.0.0.53 is used
// as it is, so that its cache and its DNS over TLS apply.
func (s *systemResolvers) read(set *network.Set, own []netip.Addr) (all []netip.AddrPort) {
	servers := []string{"127.0.0.1"} // as the C library does without a name server
	if config, err := dns.ClientConfigFromFile(s.path); err == nil && len(config.Servers) > 0 {
		servers = config.Servers
	}
	for _, text := range servers {
		if ip, err := netip.ParseAddr(text); err == nil && len(all) < network.MaxResolvers && !isOwnService(set, ip, own) {
			all = append(all, netip.AddrPortFrom(ip, s.port))
		}
	}
	return all
}

// isOwnService reports whether an address is a DNS service of a network in which this machine is a device. In any other network, an
// equal address is a coincidence.
func isOwnService(set *network.Set, ip netip.Addr, own []netip.Addr) bool {
	for n := range set.Networks() {
		isDevice := func(local netip.Addr) bool {
			_, isHeld := set.Holder(n.ID, local)
			return isHeld
		}
		if service, has := n.Service(ip); has && service.Names && slices.ContainsFunc(own, isDevice) {
			return true
		}
	}
	return false
}

// isInternal reports whether a canonical name has a meaning only near the server: in its LAN, its cloud or its containers.
func isInternal(name string) bool {
	if p, _, isReverse := reversed(name); isReverse {
		return slices.ContainsFunc(private, p.Overlaps)
	}
	suffixes := []string{".local.", ".internal.", ".localdomain.", ".lan.", ".home.", ".corp.", ".home.arpa."}
	return strings.Count(name, ".") == 1 || slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(name, s) })
}

// systemResolversFor returns the system's resolvers if the sender of a query may use them, and otherwise none.
func (z *zone) systemResolversFor(q *dns.Msg, asked dns.Question, from netip.Addr) []netip.AddrPort {
	set, ix := z.current()
	if ix.network == nil {
		return nil
	}
	if d, _ := z.holder(set, ix.network, from); d == nil {
		return nil
	}
	all, own := z.names.system.current(set)
	// A server that is a device sends the network's domain here. Its stub resolver drops the mark of the query.
	if z.mayHaveReturned(q, asked, from) && slices.Contains(own, from) {
		return nil
	}
	if !z.names.client(z.id, from).systemQueries.Take(wait.Millis(), 1, systemRate, systemBurst) {
		return nil
	}
	return all
}

func (s *systemResolvers) noteLookup(isAnswered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isAnswered {
		s.failures = 0
		return
	}
	s.failures++
	s.failedAt = time.Now()
}

// ListProblems reports the system's resolvers if they have left the last queries of devices unanswered. It sends no query of its own.
func (n *Names) ListProblems() []problem.Problem {
	s := &n.system
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failures < failuresOfProblem || time.Since(s.failedAt) > problemLasts {
		return nil
	}
	const text = "the resolvers in %s %v do not answer, so Android devices find no names of the internet: correct that file, " +
		"or name another resolver with rootctl network service set NETWORK dns --resolver ADDRESS"
	return []problem.Problem{problem.ResolverDown.Newf("system", text, s.path, s.all)}
}
