package forward

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl2"
)

// The resolvers of a network are reached and checked like the targets of its DNS service.

// resolver identifies the check of a resolver.
type resolver struct {
	network vl2.NetworkID
	at      netip.AddrPort
}

// resolverChecksApart slows the checks of a healthy resolver down, because it logs each query. A failed query triggers a check at once.
const resolverChecksApart = 12

func (f *Forwarder) dnsDialer(id vl2.NetworkID) dialer {
	d := dialer{Forwarder: f, network: id}
	if n, exists := f.nets().Network(id); exists {
		if s, isServed := n.DNSService(); isServed {
			d.service = s.Name
		}
	}
	return d
}

// Resolvers returns the connections of the DNS services to their resolvers, for package names.
func (f *Forwarder) Resolvers() inside.Resolvers { return resolverDialer{f} }

type resolverDialer struct{ *Forwarder }

func (f resolverDialer) DialResolver(ctx context.Context, id vl2.NetworkID, protocol string, to netip.AddrPort) (net.Conn, error) {
	if protocol == "tcp" {
		return f.dnsDialer(id).tcp(ctx, to)
	}
	return f.dnsDialer(id).udp(to)
}

// SuspectResolver has a resolver checked at once, after it has left a query unanswered.
func (f resolverDialer) SuspectResolver(id vl2.NetworkID, at netip.AddrPort) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.resolvers[resolver{id, at}]; c != nil {
		c.isSuspected.Store(true)
		c.suspect()
	}
}

// followResolvers begins the checks of new resolvers and ends those of old ones. The caller holds f.mu.
func (f *Forwarder) followResolvers(ctx context.Context, nets *network.Set, start func(func())) {
	wanted := map[resolver]*network.Network{}
	for n := range nets.Networks() {
		if _, isServed := n.DNSService(); isServed {
			for _, at := range n.AllResolvers() {
				wanted[resolver{n.ID, at}] = n.Network
			}
		}
	}
	for r, c := range f.resolvers {
		switch n := wanted[r]; {
		case n == nil:
			c.stop()
			delete(f.resolvers, r)
		case n != c.network && f.isInside(r): // a new policy or route may have cut it off
			c.network = n
			c.suspect()
		}
	}
	for r, n := range wanted {
		if f.resolvers[r] != nil {
			continue
		}
		one, cancel := context.WithCancel(ctx)
		c := &check{to: r.at.String(), network: n, stop: cancel, recheck: make(chan struct{}, 1), isResolver: true}
		f.resolvers[r] = c
		start(func() { f.watch(one, c, func() error { return f.tryResolver(one, c, r) }) })
	}
}

func (f *Forwarder) isInside(r resolver) bool {
	set := f.nets()
	n, exists := set.Network(r.network)
	if !exists {
		return false
	}
	_, isInside := inside.Locate(set, n.Network, r.at.Addr())
	return isInside
}

// tryResolver checks once whether a resolver answers. One outside the network gets no query until it has failed to answer a device.
func (f *Forwarder) tryResolver(ctx context.Context, c *check, r resolver) error {
	isInside := f.isInside(r)
	if !c.isSuspected.Swap(false) && c.failure.Load() == nil && !isInside {
		return nil
	}
	conn, err := f.dnsDialer(r.network).udp(r.at)
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		err = answersDNS(conn, f.timing.timeout)
	}
	if err == nil {
		return nil
	}
	c.isSuspected.Store(true) // the check is repeated before it counts
	if isInside && f.level() < inside.Level {
		return fmt.Errorf("an address inside the network needs feature level %d: rootctl upgrade finalize", inside.Level)
	}
	return err
}

// answersDNS takes any answer for a success, because a resolver may serve only some names. It asks for a name that needs no other server.
func answersDNS(c net.Conn, timeout time.Duration) error {
	query, err := new(dns.Msg).SetQuestion("localhost.", dns.TypeA).Pack()
	if err != nil {
		return err
	}
	const attempts = 2
	for range attempts {
		if err = exchange(c, query, timeout/attempts); err == nil {
			return nil
		}
	}
	return err
}

// resolverProblems returns a problem for each resolver that does not answer. The caller holds f.mu.
func (f *Forwarder) resolverProblems() (all []problem.Problem) {
	for r, c := range f.resolvers {
		if why := c.failure.Load(); why != nil {
			all = append(all, problem.ResolverDown.Newf(fmt.Sprintf("%s/%s", r.network, r.at),
				"network %s: this server does not reach the resolver %s: %s", r.network, r.at, *why))
		}
	}
	return all
}
