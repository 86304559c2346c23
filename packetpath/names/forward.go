package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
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

// SetResolvers lets the server reach resolvers inside networks. Call it before [Names.Serve].
func (n *Names) SetResolvers(r inside.Resolvers) { n.resolvers = r }

// directResolvers uses only the routes of this machine.
type directResolvers struct{}

func (directResolvers) DialResolver(ctx context.Context, _ vl2.NetworkID, protocol string, to netip.AddrPort) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, protocol, to.String())
}

func (directResolvers) SuspectResolver(vl2.NetworkID, netip.AddrPort) {}

// forward completes a reply with what the resolvers of the network answer about a name. It caches nothing, because resolvers and devices
// do.
func (z *zone) forward(ctx context.Context, q, r *dns.Msg, name string, from netip.Addr, tcp bool) {
	n, ix := z.names, z.index.Load()
	m := new(dns.Msg).SetQuestion(strings.ToLower(name), q.Question[0].Qtype)
	m.CheckingDisabled = q.CheckingDisabled
	opt := q.IsEdns0()
	m.SetEdns0(maxPacket, opt != nil && opt.Do())

	asked, isShared := m.Question[0], len(r.Ns) > 0
	isPortal := z.asksForPortal(ix, asked.Name, asked.Qtype)
	l := inquiry{query: m, origin: origin{from, q.Id}, tcp: tcp, timeout: n.timeout}
	l.upstream = ix.upstreamOf(canonical(name))
	if l.upstream != nil {
		l.resolvers, l.dialer = l.upstream.resolvers, n.resolvers
		if l.upstream.isSystem { // their addresses are those of the server's surroundings, even if the network has the same ones
			l.resolvers, l.dialer = z.systemResolversFor(q, asked, from), directResolvers{}
		}
		l.resolvers = z.withoutLoops(l.resolvers, q, asked, from, isShared)
	}
	switch {
	case isPortal:
		l.timeout = portalAskTimeout
	case len(l.resolvers) == 0 && isShared: // the resolver takes this server for the authority, so its own answer holds
		n.count(r)
		return
	case len(l.resolvers) == 0:
		if len(r.Answer) == 0 {
			r.Rcode = dns.RcodeRefused
		}
		atomic.AddUint64(&n.counters.Refused, 1)
		return
	}

	client := n.client(z.id, from)
	defer client.forwards.Add(-1)
	defer n.forwards.Add(-1)
	var up *dns.Msg
	if all, own := n.forwards.Add(1), client.forwards.Add(1); all <= maxForwards && own <= maxDeviceForwards {
		up = z.lookUp(ctx, &l)
		if isPortal && (up == nil || up.Rcode != dns.RcodeSuccess) {
			up = n.portalAnswer(ctx, asked)
		}
	}
	switch {
	case up == nil:
		r.Rcode, r.Ns = dns.RcodeServerFailure, nil
		atomic.AddUint64(&n.counters.Failed, 1)
	case isShared && r.Rcode == dns.RcodeSuccess && up.Rcode == dns.RcodeNameError: // the name exists here, with other types
		n.count(r)
	default:
		atomic.AddUint64(&n.counters.Forwarded, 1)
		merge(r, up.Copy(), name) // other queries share the answer
	}
}

// merge adds a resolver's answer about a name to a reply.
func merge(r, up *dns.Msg, name string) {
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

// inquiry is a query to resolvers.
type inquiry struct {
	query     *dns.Msg
	origin    origin
	upstream  *upstream
	resolvers []netip.AddrPort // those of upstream that may be asked
	dialer    inside.Resolvers
	tcp       bool // the device takes an answer of any size
	timeout   time.Duration
}

// lookUp is [zone.ask] for several equal queries at once. So a loop that is not recognized causes a timeout, and does not grow.
func (z *zone) lookUp(ctx context.Context, l *inquiry) *dns.Msg {
	if len(l.resolvers) == 0 {
		return nil
	}
	asked := l.query.Question[0]
	key := fmt.Sprint(z.id, asked, l.query.CheckingDisabled, l.query.IsEdns0().Do(), l.tcp, l.resolvers)
	v, _, _ := z.names.asked.Do(key, func() (any, error) {
		if _, isPending := z.pending.LoadOrStore(asked, l.origin); !isPending {
			defer z.pending.Delete(asked)
		}
		r := z.ask(ctx, l)
		if l.upstream.isSystem {
			z.names.system.noteLookup(r != nil && r.Rcode != dns.RcodeRefused)
		}
		return r, nil
	})
	return v.(*dns.Msg)
}

// ask returns the first success or NXDOMAIN from the resolvers. Otherwise it returns one of their error answers, or nil.
func (z *zone) ask(ctx context.Context, l *inquiry) (other *dns.Msg) {
	all := l.resolvers
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	type answer struct {
		from int
		r    *dns.Msg
	}
	attempts := max(len(all), minAttempts)
	answers := make(chan answer, attempts)
	next := time.NewTimer(0)
	defer next.Stop()
	first := int(l.upstream.first.Load())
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
				r, err := z.exchange(ctx, l, all[i])
				if err != nil { // the other attempts may succeed
					l.dialer.SuspectResolver(z.id, all[i])
				}
				answers <- answer{i, r}
			}()
			started++
			next.Reset(nextAfter)
		case a := <-answers:
			ended++
			if a.r != nil {
				l.upstream.first.Store(uint32(a.from)) // it is asked first from now on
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
func (z *zone) exchange(ctx context.Context, l *inquiry, to netip.AddrPort) (*dns.Msg, error) {
	m := l.query.Copy()
	m.Id = dns.Id()
	if vl1.ScopeOf(to.Addr()) != vl1.ScopeGlobal { // a public resolver cannot send a query back
		opt := m.IsEdns0()
		opt.Option = append(opt.Option, z.mark(m.Question[0].Name))
	}
	r, err := z.exchangeOver(ctx, l.dialer, "udp", to, m)
	if err == nil && r.Truncated && l.tcp {
		return z.exchangeOver(ctx, l.dialer, "tcp", to, m)
	}
	return r, err
}

var errOther = errors.New("answer to another question")

func (z *zone) exchangeOver(ctx context.Context, via inside.Resolvers, protocol string, to netip.AddrPort, m *dns.Msg) (*dns.Msg, error) {
	c := &dns.Client{Net: protocol, Timeout: time.Minute} // ctx ends earlier
	conn, err := via.DialResolver(ctx, z.id, protocol, to)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r, _, err := c.ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: conn})
	if err != nil {
		return nil, err
	}
	if asked := m.Question[0]; !r.Response || len(r.Question) != 1 || !strings.EqualFold(r.Question[0].Name, asked.Name) || r.Question[0].Qtype != asked.Qtype || r.Rcode > 15 {
		return nil, errOther
	}
	return r, nil
}
