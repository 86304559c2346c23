package challenge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

const (
	checkEvery  = 10 * time.Minute
	retryEvery  = time.Minute // after a problem
	checkWithin = 8 * time.Second
	// probeWithin includes the second that other members need to open their ports.
	probeWithin = 3 * time.Second
	// maxProbes limits the queries that records of other people can cause.
	maxProbes = 32
)

// check is the result of following the delegation of a zone.
type check struct {
	at      time.Time
	servers []admin.NameServerCheck
	problem string // "": an authority finds the challenges
}

// lastCheck returns an empty result if the zone was not checked yet.
func (s *Service) lastCheck(z *zone) *check {
	if c := (*s.checked.Load())[z.Domain]; c != nil {
		return c
	}
	return &check{}
}

func (s *Service) isCheckDue(zones []*zone) bool {
	return slices.ContainsFunc(zones, func(z *zone) bool {
		c := s.lastCheck(z)
		return time.Since(c.at) > checkEvery || (c.problem != "" && time.Since(c.at) > retryEvery)
	})
}

// checkZones checks some zones, unless another call has begun to do so meanwhile. It forgets those that are no longer served.
func (s *Service) checkZones(ctx context.Context, zones []*zone) {
	asked := time.Now()
	s.checking.Lock()
	defer s.checking.Unlock()
	var wg sync.WaitGroup
	results := make([]*check, len(zones))
	for i, z := range zones {
		results[i] = s.lastCheck(z)
		if !results[i].at.After(asked) {
			wg.Go(func() { results[i] = s.checker.check(ctx, z) })
		}
	}
	wg.Wait()
	if ctx.Err() != nil {
		return
	}
	next := map[string]*check{}
	for _, z := range s.activeZones() {
		next[z.Domain] = s.lastCheck(z)
	}
	for i, z := range zones {
		next[z.Domain] = results[i]
	}
	s.checked.Store(&next)
}

// checker follows a delegation as the resolver of an authority does. It asks the parent zone itself, because the resolver of this machine
// may have an old answer, or send the domain into the network.
type checker struct {
	resolver  Resolver
	port      uint16
	within    time.Duration // for one address
	behindNAT func(netip.Addr) bool
}

// Resolver is a [net.Resolver].
type Resolver interface {
	LookupNS(ctx context.Context, name string) ([]*net.NS, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

func (k *checker) check(ctx context.Context, z *zone) *check {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	c := &check{at: time.Now()}
	hosts, err := k.delegation(ctx, z.Domain)
	switch {
	case err != nil:
		c.problem = fmt.Sprintf("cannot check the delegation of %s: %v", z.Domain, err)
		return c
	case len(hosts) == 0:
		c.problem = fmt.Sprintf("%s is not delegated: create the record %s", z.Domain, z.delegationRecord())
		return c
	}
	servers, unresolved := k.addressesOf(ctx, hosts)
	var wg sync.WaitGroup
	for i := range servers {
		wg.Go(func() { servers[i].Result = k.probe(ctx, z, servers[i].Address) })
	}
	wg.Wait()
	c.servers, c.problem = servers, describeFaults(z.Domain, servers, unresolved)
	if c.problem == "" && !slices.Contains(hosts, z.NameServer) { // resolvers may prefer the NS record that the members send
		c.problem = fmt.Sprintf("%s is delegated to %s, but the servers have the name %s: run rootctl network certificate on %s --name-server %[2]s",
			z.Domain, hosts[0], z.NameServer, z.Network)
	}
	return c
}

// describeFaults returns what is wrong with the name servers of a domain, or "".
func describeFaults(domain string, servers []admin.NameServerCheck, unresolved []string) string {
	var all []string
	for _, host := range unresolved {
		all = append(all, host+" has no address: create its A or AAAA records")
	}
	for _, at := range servers {
		switch at.Result {
		case admin.NameServerSilent:
			all = append(all, fmt.Sprintf("%s at %s does not answer: open or forward UDP and TCP port 53", at.Name, at.Address))
		case admin.NameServerNoTCP:
			all = append(all, fmt.Sprintf("%s at %s does not answer over TCP: open or forward TCP port 53", at.Name, at.Address))
		case admin.NameServerFailing:
			all = append(all, fmt.Sprintf("%s at %s is another DNS server than rootd: correct the records", at.Name, at.Address))
		}
	}
	if len(all) == 0 {
		return ""
	}
	return "the delegation of " + domain + " has a fault: " + strings.Join(all, "; ")
}

// delegation returns the name servers that the parent zone has for a domain.
func (k *checker) delegation(ctx context.Context, domain string) ([]string, error) {
	parent, hosts, err := k.parentOf(ctx, domain)
	if err != nil {
		return nil, err
	}
	servers, _ := k.addressesOf(ctx, hosts)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	answers := make(chan *dns.Msg, len(servers))
	for _, at := range servers { // all at once, so that one that is down does not use up the time
		wg.Go(func() {
			r, _ := k.ask(ctx, "udp", at.Address, domain, dns.TypeNS)
			answers <- r
		})
	}
	for range servers {
		if r := <-answers; r != nil && (r.Rcode == dns.RcodeSuccess || r.Rcode == dns.RcodeNameError) {
			return nameServersIn(r, domain), nil
		}
	}
	return nil, fmt.Errorf("no name server of %s answers this server", parent)
}

func nameServersIn(r *dns.Msg, domain string) (hosts []string) {
	for _, rr := range slices.Concat(r.Answer, r.Ns) {
		if ns, ok := rr.(*dns.NS); ok && plain(ns.Hdr.Name) == domain {
			hosts = append(hosts, plain(ns.Ns))
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// parentOf returns the closest zone above a domain, and its name servers.
func (k *checker) parentOf(ctx context.Context, domain string) (parent string, hosts []string, err error) {
	for _, parent, _ = strings.Cut(domain, "."); parent != ""; _, parent, _ = strings.Cut(parent, ".") {
		found, err := k.resolver.LookupNS(ctx, parent+".")
		if failure, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !failure.IsNotFound) {
			return "", nil, err
		}
		for _, ns := range found {
			hosts = append(hosts, plain(ns.Host))
		}
		if len(hosts) > 0 {
			return parent, hosts, nil
		}
	}
	return "", nil, errors.New("it is in no zone of the public DNS")
}

// addressesOf also returns the hosts that have no address.
func (k *checker) addressesOf(ctx context.Context, hosts []string) (all []admin.NameServerCheck, unresolved []string) {
	for _, host := range hosts {
		ips, _ := k.resolver.LookupNetIP(ctx, "ip", host+".") // an authority would fail, too
		if len(ips) == 0 {
			unresolved = append(unresolved, host)
		}
		slices.SortFunc(ips, netip.Addr.Compare)
		for _, ip := range ips {
			all = append(all, admin.NameServerCheck{Name: host, Address: ip.Unmap()})
		}
	}
	return all[:min(len(all), maxProbes)], unresolved
}

// probe returns the result for one address of a name server.
func (k *checker) probe(ctx context.Context, z *zone, ip netip.Addr) (result string) {
	patience, cancel := context.WithTimeout(ctx, k.within)
	defer cancel()
	wait.Until(patience, k.within/10, func() bool {
		if now := k.probeOnce(patience, z, ip); result == "" || now != admin.NameServerSilent { // the last try may only be out of time
			result = now
		}
		return result == admin.NameServerAnswers || result == admin.NameServerUntested
	})
	return result
}

func (k *checker) probeOnce(ctx context.Context, z *zone, ip netip.Addr) string {
	r, err := k.ask(ctx, "udp", ip, z.Domain, dns.TypeSOA)
	isOurs := err == nil && slices.ContainsFunc(r.Answer, func(rr dns.RR) bool {
		soa, ok := rr.(*dns.SOA)
		return ok && r.Authoritative && soa.Serial == z.serial
	})
	switch {
	case errors.Is(err, syscall.ENETUNREACH), !isOurs && k.behindNAT(ip): // from inside, many routers answer port 53 themselves
		return admin.NameServerUntested
	case err != nil:
		return admin.NameServerSilent
	case !isOurs:
		return admin.NameServerFailing
	}
	if _, err := k.ask(ctx, "tcp", ip, z.Domain, dns.TypeSOA); err != nil {
		return admin.NameServerNoTCP
	}
	return admin.NameServerAnswers
}

// ask sends one query without recursion.
func (k *checker) ask(ctx context.Context, network string, ip netip.Addr, name string, kind uint16) (*dns.Msg, error) {
	q := new(dns.Msg).SetQuestion(name+".", kind).SetEdns0(maxPacket, false)
	q.RecursionDesired = false
	client := &dns.Client{Net: network, Timeout: k.within / 2}
	c, err := client.DialContext(ctx, netip.AddrPortFrom(ip, k.port).String())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })() // the library only takes the deadline from a context
	r, _, err := client.ExchangeWithConnContext(ctx, q, c)
	return r, err
}
