package names

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

const (
	// defaultTimeout is how long a query to resolvers may take. Most programs give up or retry after 5 s.
	defaultTimeout = 4500 * time.Millisecond
	// nextAfter is how long to wait for one resolver before also asking the next.
	nextAfter = 500 * time.Millisecond
	// minAttempts is the least number of attempts, so that one lost packet does not fail a query.
	minAttempts = 3

	maxForwards       = 1000 // in progress
	maxDeviceForwards = 100
)

// resolvers returns the upstream resolvers of a network. It omits the network's own services, which would cause a loop.
func resolvers(n *network.Network) (all []netip.AddrPort) {
	for _, s := range n.Resolvers {
		to, err := netip.ParseAddrPort(s)
		if err != nil {
			continue // the log accepts only valid resolvers
		}
		if _, own := n.Service(to.Addr()); !own {
			all = append(all, to)
		}
	}
	return all
}

// forward completes a reply with what the resolvers of the network answer about a name. It caches nothing, because resolvers and devices
// do.
func (z *zone) forward(ctx context.Context, q, r *dns.Msg, name string, from netip.Addr, tcp bool) {
	n := z.names
	ask := slices.DeleteFunc(slices.Clone(z.index.Load().resolvers), func(to netip.AddrPort) bool { return to.Addr() == from })
	if len(ask) == 0 || neverOutside(name) {
		if r.Rcode = dns.RcodeSuccess; len(r.Answer) == 0 {
			r.Rcode = dns.RcodeRefused
		}
		atomic.AddUint64(&n.counters.Refused, 1)
		return
	}
	r.Rcode = dns.RcodeServerFailure
	client := n.client(z.id, from)
	defer client.forwards.Add(-1)
	defer n.forwards.Add(-1)
	if all, own := n.forwards.Add(1), client.forwards.Add(1); all > maxForwards || own > maxDeviceForwards {
		atomic.AddUint64(&n.counters.Failed, 1)
		return
	}

	m := new(dns.Msg).SetQuestion(strings.ToLower(name), q.Question[0].Qtype)
	m.CheckingDisabled = q.CheckingDisabled
	opt := q.IsEdns0()
	m.SetEdns0(maxPacket, opt != nil && opt.Do())
	// Equal queries share one lookup. So a resolver that sends the query back causes a timeout, not a growing loop.
	key := fmt.Sprint(z.id, m.Question[0], m.CheckingDisabled, m.IsEdns0().Do(), tcp, ask)
	v, _, _ := n.asked.Do(key, func() (any, error) { return z.ask(ctx, ask, m, tcp), nil })
	up := v.(*dns.Msg)
	if up == nil {
		atomic.AddUint64(&n.counters.Failed, 1)
		return
	}
	atomic.AddUint64(&n.counters.Forwarded, 1)
	up = up.Copy() // other queries share the answer
	for _, rr := range up.Answer {
		if h := rr.Header(); strings.EqualFold(h.Name, name) {
			h.Name = name
		}
	}
	r.Authoritative = false
	r.AuthenticatedData = up.AuthenticatedData && len(r.Answer) == 0
	r.Rcode, r.Truncated = up.Rcode, up.Truncated
	r.Answer, r.Ns = append(r.Answer, up.Answer...), up.Ns
	for _, rr := range up.Extra {
		if rr.Header().Rrtype != dns.TypeOPT {
			r.Extra = append(r.Extra, rr)
		}
	}
}

// neverOutside reports whether a name must not be sent upstream: names of other networks, and reserved names.
func neverOutside(name string) bool {
	labels := dns.SplitDomainName(strings.ToLower(name))
	return len(labels) > 0 && slices.Contains([]string{"zt", "localhost", "invalid", "onion"}, labels[len(labels)-1])
}

// ask returns the first success or NXDOMAIN from the resolvers. Otherwise it returns one of their error answers, or nil.
func (z *zone) ask(ctx context.Context, all []netip.AddrPort, m *dns.Msg, tcp bool) (other *dns.Msg) {
	ctx, cancel := context.WithTimeout(ctx, z.names.timeout)
	defer cancel()
	type answer struct {
		from int
		r    *dns.Msg
	}
	attempts := max(len(all), minAttempts)
	answers := make(chan answer, attempts)
	next := time.NewTimer(0)
	defer next.Stop()
	first := int(z.resolver.Load())
	started, ended := 0, 0
	for {
		select {
		case <-next.C:
			if other != nil && started >= len(all) {
				return other // the ones that are silent are probably down
			}
			if started == attempts {
				continue
			}
			i := (first + started) % len(all)
			go func() {
				r, _ := exchange(ctx, all[i], m.Copy(), tcp) // nil on an error: the other attempts may succeed
				answers <- answer{i, r}
			}()
			started++
			next.Reset(nextAfter)
		case a := <-answers:
			ended++
			if a.r != nil {
				z.resolver.Store(uint32(a.from)) // it is asked first from now on
				if a.r.Rcode == dns.RcodeSuccess || a.r.Rcode == dns.RcodeNameError {
					return a.r
				}
				other = a.r
			}
			if ended == attempts || other != nil && ended >= len(all) {
				return other
			}
			if started < len(all) {
				next.Reset(0)
			}
		case <-ctx.Done():
			return other
		}
	}
}

// exchange asks a resolver from a new port with a new ID, so that answers are hard to forge.
func exchange(ctx context.Context, to netip.AddrPort, m *dns.Msg, tcp bool) (*dns.Msg, error) {
	m.Id = dns.Id()
	r, err := exchangeOver(ctx, "udp", to, m)
	if err == nil && r.Truncated && tcp {
		return exchangeOver(ctx, "tcp", to, m)
	}
	return r, err
}

var errOther = errors.New("answer to another question")

func exchangeOver(ctx context.Context, protocol string, to netip.AddrPort, m *dns.Msg) (*dns.Msg, error) {
	c := &dns.Client{Net: protocol, Timeout: time.Minute} // ctx ends earlier
	conn, err := c.DialContext(ctx, to.String())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r, _, err := c.ExchangeWithConnContext(ctx, m, conn)
	if err != nil {
		return nil, err
	}
	if asked := m.Question[0]; !r.Response || len(r.Question) != 1 || !strings.EqualFold(r.Question[0].Name, asked.Name) || r.Question[0].Qtype != asked.Qtype || r.Rcode > 15 {
		return nil, errOther
	}
	return r, nil
}
