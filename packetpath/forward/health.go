package forward

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/problem"
)

// timing holds the intervals of health checks. A target is unhealthy after two failures in a row. It is healthy again after several successes
// in a row. A target that soon fails again needs more successes each time.
type timing struct {
	follow  time.Duration // how soon a change of services is seen
	healthy time.Duration // between checks of a target that answers
	recheck time.Duration // until the second check after a failure
	out     time.Duration // between checks of an unhealthy target; rises up to healthy while they fail
	timeout time.Duration
	refusal time.Duration // how long to wait for a UDP target to refuse a packet
}

var defaultTiming = timing{follow: time.Second, healthy: 5 * time.Second, recheck: 300 * time.Millisecond, out: time.Second, timeout: 2 * time.Second, refusal: 500 * time.Millisecond}

const (
	returnAfter = 3  // successes
	returnMost  = 48 // successes, for a flapping target
	lookupEvery = 30 * time.Second
)

// check watches the target of one port, or a resolver.
type check struct {
	Port
	target
	stop context.CancelFunc

	addresses atomic.Pointer[[]netip.AddrPort] // the one that answered last comes first; nil: unknown
	looked    time.Time                        // when they were looked up
	failure   atomic.Pointer[string]           // not nil: the target is unhealthy
	recheck   chan struct{}                    // signals that a device failed to reach the target

	isResolver  bool
	isSuspected atomic.Bool // of a resolver: a query has failed since the last check
}

// suspect triggers a check at once.
func (c *check) suspect() {
	select {
	case c.recheck <- struct{}{}:
	default:
	}
}

// check returns the health check of a target, or nil if it has not started yet.
func (f *Forwarder) check(p Port, to string) *check {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.checks[p]; c != nil && c.to == to {
		return c
	}
	return nil
}

// follow begins the checks of new targets and ends those of old ones.
func (f *Forwarder) follow(ctx context.Context, nets *network.Set, running *sync.WaitGroup) {
	wanted := map[Port]target{}
	for n := range nets.Networks() {
		for i := range n.Services {
			s := &n.Services[i]
			for _, w := range s.Forwards {
				if to, ok := Target(s, w.Protocol, w.Port, f.member); ok {
					wanted[Port{n.ID, s.Name, w.Protocol, w.Port}] = target{
						to: to, proxy: s.Proxy, network: n.Network, optional: Optional(s, w.Protocol, w.Port, f.member),
					}
				}
			}
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, c := range f.checks {
		if t, ok := wanted[p]; !ok || !t.equal(&c.target) {
			c.stop()
			delete(f.checks, p)
		}
	}
	for p, t := range wanted {
		if f.checks[p] != nil {
			continue
		}
		one, cancel := context.WithCancel(ctx)
		c := &check{Port: p, target: t, stop: cancel, recheck: make(chan struct{}, 1)}
		f.checks[p] = c
		running.Go(func() { f.watch(one, c, func() error { return f.try(one, c) }) })
	}
	f.followResolvers(ctx, nets, running.Go)
}

// equal reports whether two targets are checked in the same way.
func (t *target) equal(o *target) bool {
	sameSettings := t.to == o.to && t.proxy == o.proxy && t.optional == o.optional
	return sameSettings && slices.EqualFunc(t.network.Services, o.network.Services, sameAddresses)
}

func sameAddresses(a, b network.Service) bool { return slices.Equal(a.Addresses, b.Addresses) }

// watch tries a target until ctx ends.
func (f *Forwarder) watch(ctx context.Context, c *check, try func() error) {
	var (
		failed, answered int
		needed           = returnAfter
		back             time.Time // when it last came back
		wait             = time.NewTimer(0)
	)
	defer wait.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.recheck:
			failed = max(failed, 1) // a device's failure counts as a failed check
		case <-wait.C:
		}
		err := try()
		if ctx.Err() != nil {
			return
		}
		out := c.failure.Load() != nil
		if err == nil {
			failed, answered = 0, answered+1
		} else {
			failed, answered = failed+1, 0
		}
		next := f.timing.healthy
		switch {
		case out && answered >= needed:
			c.failure.Store(nil)
			back = time.Now()
			if c.isResolver {
				f.log.Info("a resolver answers again", "to", c.to)
			} else if !c.optional {
				f.log.Info("the target of a service answers again", "to", c.to)
			}
		case out && err == nil:
			next = f.timing.out
		case out:
			c.failure.Store(new(reason(err)))
			next = min(f.timing.out*time.Duration(failed), f.timing.healthy)
		case failed == 1:
			next = f.timing.recheck
		case failed > 1:
			if needed = min(needed*2, returnMost); back.IsZero() || time.Since(back) > time.Minute {
				needed = returnAfter
			}
			c.failure.Store(new(reason(err)))
			next = f.timing.out
			if c.isResolver {
				f.log.Warn("a resolver does not answer", "to", c.to, "error", err)
			} else if !c.optional {
				f.log.Warn("the target of a service does not answer", "to", c.to, "error", err)
			}
		case c.isResolver:
			next *= resolverChecksApart
		}
		wait.Reset(next*9/10 + rand.N(next/5)) // jitter, so that members do not check at the same time
	}
}

// try checks once whether the target answers.
func (f *Forwarder) try(ctx context.Context, c *check) error {
	ctx, cancel := context.WithTimeout(ctx, f.timing.timeout)
	defer cancel()
	all := c.addresses.Load()
	if all == nil || time.Since(c.looked) > lookupEvery {
		found, err := c.resolve(ctx)
		switch {
		case err == nil:
			all, c.looked = &found, time.Now()
			c.addresses.Store(all)
		case all == nil || errors.Is(err, errLoop):
			return err
		}
	}
	d := f.dialer(c.Port)
	probe := d.probeTCP
	if c.Protocol == network.UDP {
		probe = func(_ context.Context, to netip.AddrPort) error { return d.probeUDP(to, c.probe()) }
	}
	at, err := firstAnswering(ctx, f.timing.timeout, *all, probe)
	if err != nil {
		c.looked = time.Time{} // the name may have a new address
		return err
	}
	if at > 0 {
		next := slices.Clone(*all)
		next[0], next[at] = next[at], next[0]
		c.addresses.Store(&next)
	}
	return nil
}

// probe returns the packet that checks a UDP target. It has no payload. A target that expects the PROXY protocol treats a packet without
// a header as an error, so it gets the header that the protocol has for health checks.
func (t *target) probe() []byte {
	if !t.proxy {
		return nil
	}
	b, _ := (&proxyproto.Header{Version: 2, Command: proxyproto.LOCAL, TransportProtocol: proxyproto.UNSPEC}).Format() // a valid header
	return b
}

// probeUDP sends a probe. Silence counts as success, because only a closed port causes an ICMP error.
func (d dialer) probeUDP(to netip.AddrPort, probe []byte) error {
	c, err := d.udp(to)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := exchange(c, probe, d.timing.refusal); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

// exchange sends a UDP packet, and waits for any answer.
func exchange(c net.Conn, packet []byte, wait time.Duration) error {
	if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	if _, err := c.Write(packet); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

// reason returns the text of an error without the addresses, which the caller prints anyway.
func reason(err error) string {
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return "no answer"
	}
	return err.Error()
}

// Healthy reports whether this member has a target for a port, and it answers. A target that has not been checked yet counts as healthy.
func (f *Forwarder) Healthy(p Port) bool {
	t, ok := f.target(p)
	if !ok {
		return false
	}
	c := f.check(p, t.to)
	return c == nil || c.failure.Load() == nil
}

// Out returns the ports whose target does not answer.
func (f *Forwarder) Out() map[Port]bool {
	all := map[Port]bool{}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, c := range f.checks {
		if c.failure.Load() != nil {
			all[p] = true
		}
	}
	return all
}

// ListProblems returns a problem for each target and each resolver that does not answer.
func (f *Forwarder) ListProblems() (all []problem.Problem) {
	f.mu.Lock()
	for _, c := range f.checks {
		if why := c.failure.Load(); why != nil && !c.optional {
			subject := fmt.Sprintf("%s/%s/%d", c.Network, c.Service, c.Port.Port)
			all = append(all, problem.ServiceTargetDown.Newf(subject,
				"network %s: service %s, port %d: this server does not reach the target %s: %s",
				c.Network, c.Service, c.Port.Port, c.to, *why))
		}
	}
	all = append(all, f.resolverProblems()...)
	f.mu.Unlock()
	slices.SortFunc(all, func(a, b problem.Problem) int { return strings.Compare(a.Text, b.Text) })
	return all
}
