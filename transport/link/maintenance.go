package link

import (
	"context"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// maintenance is the periodic work of a link: it agrees on keys, opens streams, probes paths and chooses between
// them.
type maintenance struct {
	link      *Link
	sender    *Sender
	every     time.Duration // between turns
	nextProbe int64         // link's clock
	sizes     []int         // scratch
	tasks     sync.WaitGroup
}

func newMaintenance(l *Link) *maintenance {
	return &maintenance{link: l, sender: l.NewSender(), every: min(l.o.ProbeInterval/4, 250*time.Millisecond)}
}

// run works until ctx ends, and waits for the exchanges and streams that it has started.
func (u *maintenance) run(ctx context.Context) {
	defer u.tasks.Wait()
	for {
		u.turn(ctx)
		period := u.every
		if len(u.link.members.Load().all) == 0 {
			period = wait.Rest
		}
		select {
		case <-ctx.Done():
			return
		case <-wait.NextTick(period):
		case <-u.link.wake:
		}
	}
}

func (u *maintenance) turn(ctx context.Context) {
	l := u.link
	now := l.now()
	due := now >= u.nextProbe
	if due {
		u.nextProbe = now + int64(l.o.ProbeInterval-u.every/2) // a ticker may be a little early
	}
	members := l.members.Load().all
	u.decide(ctx, members, now)
	for _, m := range members {
		u.probe(m, now, due)
	}
	u.sender.Flush()
}

// decide updates keys, streams and routes.
func (u *maintenance) decide(ctx context.Context, members []*member, now int64) {
	l := u.link
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range members {
		l.dropSessions(m, func(s *session) bool { return now >= s.until.Load() })
		l.choose(m)
		if now-m.heardUDP.Load() < int64(l.deadAfter()) {
			m.silentExchanges = 0
		}
		if l.wantsExchange(m, now) {
			m.exchanging = true
			u.tasks.Go(func() { l.exchange(ctx, m) })
		}
		if l.wantsStream(m, now) {
			m.dialing = true
			u.tasks.Go(func() { l.connect(ctx, m) })
		}
		m.steer(now)
		m.beat(now)
	}
}

// probe probes all paths of a member if due is set, and otherwise those whose state is uncertain. It also probes while a
// session is new, because the other side may use a session only after it has received a datagram of it.
func (u *maintenance) probe(m *member, now int64, due bool) {
	k := m.sending.Load()
	if k == nil {
		return
	}
	for _, p := range *m.paths.Load() {
		if hurry := p.judge(now, u.link.o.ProbeInterval); hurry || due || !k.heard.Load() {
			u.sender.datagram(k, p, probeHead(p.number, p.probe(), now), probeLen, nil) //nolint:errcheck // counted
		}
		u.sizes = p.sizeProbes(now, u.link.o.ProbeInterval, u.sizes[:0])
		for _, size := range u.sizes {
			u.sender.probeSize(k, p, size)
		}
	}
}
