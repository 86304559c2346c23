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

	"github.com/rootd/rootd/fsm/network"
)

// pace is how often targets are checked. A target is out after two failures in a row. It is in again after some successes in a row, more of
// them each time that it fails again soon.
type pace struct {
	follow  time.Duration // how soon a change of services is seen
	healthy time.Duration // between checks of a target that answers
	doubt   time.Duration // until the second check after a failure
	out     time.Duration // between checks of a target that is out; rises up to healthy while they fail
	timeout time.Duration
	refusal time.Duration // that a UDP target has to refuse a packet
}

var usualPace = pace{follow: time.Second, healthy: 5 * time.Second, doubt: 300 * time.Millisecond, out: time.Second, timeout: 2 * time.Second, refusal: 500 * time.Millisecond}

const (
	returnAfter = 3  // successes
	returnMost  = 48 // successes, for a target that comes and goes
	lookupEvery = 30 * time.Second
)

// check watches the target of one port.
type check struct {
	Port
	target
	stop context.CancelFunc

	addresses atomic.Pointer[[]netip.AddrPort] // the one that answered last comes first; nil: unknown
	looked    time.Time                        // when they were looked up
	failure   atomic.Pointer[string]           // not nil: the target is out
	doubt     chan struct{}                    // a device found that the target does not answer
}

// suspect makes the next check come at once.
func (c *check) suspect() {
	select {
	case c.doubt <- struct{}{}:
	default:
	}
}

// check returns what watches a target, nil if that has not begun.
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
					wanted[Port{n.ID, s.Name, w.Protocol, w.Port}] = target{to: to, network: n.Network, aside: Beside(s, w.Protocol, w.Port, f.member)}
				}
			}
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, c := range f.checks {
		if t, ok := wanted[p]; !ok || t.to != c.to || t.aside != c.aside || !slices.EqualFunc(t.network.Services, c.network.Services, sameAddresses) {
			c.stop()
			delete(f.checks, p)
		}
	}
	for p, t := range wanted {
		if f.checks[p] != nil {
			continue
		}
		one, cancel := context.WithCancel(ctx)
		c := &check{Port: p, target: t, stop: cancel, doubt: make(chan struct{}, 1)}
		f.checks[p] = c
		running.Go(func() { f.watch(one, c, func() error { return c.try(one, &f.pace) }) })
	}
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
		case <-c.doubt:
			failed = max(failed, 1) // what a device saw counts like a check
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
		next := f.pace.healthy
		switch {
		case out && answered >= needed:
			c.failure.Store(nil)
			back = time.Now()
			if !c.aside {
				f.log.Info("the target of a service answers again", "to", c.to)
			}
		case out && err == nil:
			next = f.pace.out
		case out:
			c.failure.Store(new(reason(err)))
			next = min(f.pace.out*time.Duration(failed), f.pace.healthy)
		case failed == 1:
			next = f.pace.doubt
		case failed > 1:
			if needed = min(needed*2, returnMost); back.IsZero() || time.Since(back) > time.Minute {
				needed = returnAfter
			}
			c.failure.Store(new(reason(err)))
			next = f.pace.out
			if !c.aside {
				f.log.Warn("the target of a service does not answer", "to", c.to, "error", err)
			}
		}
		wait.Reset(next*9/10 + rand.N(next/5)) // members do not check in step
	}
}

// try finds out whether the target answers.
func (c *check) try(ctx context.Context, p *pace) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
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
	at, err := 0, error(nil)
	if c.Protocol == network.TCP {
		at, err = answersTCP(ctx, *all, p.timeout)
	} else {
		at, err = answersUDP(*all, p.refusal)
	}
	if err != nil {
		c.looked = time.Time{} // it may have moved
		return err
	}
	if at > 0 {
		next := slices.Clone(*all)
		next[0], next[at] = next[at], next[0]
		c.addresses.Store(&next)
	}
	return nil
}

// answersTCP connects and sends nothing. On Linux, the listening program does not notice it.
func answersTCP(ctx context.Context, all []netip.AddrPort, timeout time.Duration) (at int, err error) {
	c, at, err := dial(ctx, &net.Dialer{Timeout: timeout, Control: holdBack, KeepAlive: -1}, all)
	if err == nil {
		reset(c.(*net.TCPConn))
	}
	return at, err
}

// answersUDP sends an empty packet. Silence is an answer: only a machine without a program on the port refuses.
func answersUDP(all []netip.AddrPort, wait time.Duration) (at int, err error) {
	for i, addr := range all {
		if err = refused(addr, wait); err == nil {
			return i, nil
		}
	}
	return 0, err
}

func refused(addr netip.AddrPort, wait time.Duration) error {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(addr))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	if _, err = c.Write(nil); err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// reason is the error without the addresses that the operator has set.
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

// Problems returns the targets that do not answer, one sentence each.
func (f *Forwarder) Problems() (all []string) {
	const most = 3
	f.mu.Lock()
	for _, c := range f.checks {
		if why := c.failure.Load(); why != nil && !c.aside {
			all = append(all, fmt.Sprintf("network %s: service %s, port %d: this member does not reach the target %s: %s", c.Network, c.Service, c.Port.Port, c.to, *why))
		}
	}
	f.mu.Unlock()
	slices.SortFunc(all, strings.Compare)
	if more := len(all) - most; more > 0 {
		all = append(all[:most], fmt.Sprintf("more targets of services that this member does not reach: %d", more))
	}
	return all
}
