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
	every     time.Duration // between turns, unless all is calm
	nextProbe int64         // link's clock
	nextTurn  int64         // link's clock at the next probe of a member in turn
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
		if !u.pause(ctx, u.turn(ctx)) {
			return
		}
	}
}

// pause waits until the next turn is due. It returns false if ctx ended.
func (u *maintenance) pause(ctx context.Context, longest time.Duration) bool {
	timer := time.NewTimer(longest)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return true
		case <-u.link.wake:
			return true
		case d := <-u.link.doubts:
			if u.answerDoubt(d) {
				return true
			}
		}
	}
}

// turn does what is due, and returns the time until the next turn.
func (u *maintenance) turn(ctx context.Context) time.Duration {
	l := u.link
	hub, asks := l.o.Hub()
	now := l.now()
	due := now >= u.nextProbe
	if due {
		u.nextProbe = now + int64(wait.UntilTick(l.o.ProbeInterval))
	}
	members := l.members.Load().all
	if len(members) == 0 {
		return wait.UntilTick(wait.Rest)
	}
	u.decide(ctx, members, hub, now)
	for _, m := range members {
		u.probe(m, now, due)
		if asks && m.wantsWitnesses(now) {
			u.askWitnesses(m, members, now)
		}
		if silence := m.silence(now); silence >= l.overdueAfter() && silence < int64(l.deadAfter()) {
			signal(l.overdue)
		}
	}
	u.sender.Flush()
	return u.untilNextTurn(members, now)
}

// untilNextTurn lets the loop sleep until the next probes, unless an answer is awaited or a member may become overdue before.
func (u *maintenance) untilNextTurn(members []*member, now int64) time.Duration {
	l := u.link
	l.mu.Lock()
	defer l.mu.Unlock()
	next := u.nextProbe
	for _, m := range members {
		switch {
		case m.attention == probing && !m.settled(now):
			return wait.UntilTick(u.every)
		case m.attention == listening:
			next = min(next, m.heardUDP.Load()+l.overdueAfter())
		}
	}
	return time.Duration(next - l.now())
}

// decide updates attention, keys, streams and routes.
func (u *maintenance) decide(ctx context.Context, members []*member, hub uint16, now int64) {
	l := u.link
	l.mu.Lock()
	defer l.mu.Unlock()
	u.divideAttention(members, hub, now)
	for _, m := range members {
		l.dropSessions(m, func(s *session) bool { return now >= s.until.Load() })
		l.choose(m)
		if m.udpSilence(now) < int64(l.deadAfter()) {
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

// divideAttention decides which members are probed. The link is locked.
func (u *maintenance) divideAttention(members []*member, hub uint16, now int64) {
	l := u.link
	other := l.members.Load().get(hub)
	hubMissed := other != nil && other.silence(now) >= l.doubtAfter()
	inTurn := u.takeTurn(members, now)
	for _, m := range members {
		if m.relayed.Swap(false) {
			m.relayedUntil = now + l.intervals(watchFor)
		}
		doubted := now < m.doubtedUntil
		s := signs{
			hubHeard: hub == l.o.Self || other != nil && !hubMissed,
			hubPair:  hub == l.o.Self || m == other,
			settled:  m.settled(now),
			watched:  doubted || now < m.relayedUntil,
			inTurn:   m == inTurn,
			overdue:  now-m.heardUDP.Load() >= l.overdueAfter(),
		}
		m.probesBegin = m.attend(s.attention(), doubted || hubMissed, now)
		m.inUse = !s.hubHeard || s.watched
	}
}

// takeTurn returns the member that was not probed for the longest time, or nil if it is too early for the next one.
func (u *maintenance) takeTurn(members []*member, now int64) (oldest *member) {
	if now < u.nextTurn {
		return nil
	}
	u.nextTurn = now + int64(wait.UntilTick(turnEvery*u.link.o.ProbeInterval))
	for _, m := range members {
		if m.attention != probing && (oldest == nil || m.probedAt < oldest.probedAt) {
			oldest = m
		}
	}
	return oldest
}

// probe probes all paths of a member if due is set, and otherwise those whose state is uncertain. It also probes while a
// session is new, because the other side may use a session only after it has received a datagram of it.
func (u *maintenance) probe(m *member, now int64, due bool) {
	k := m.sending.Load()
	if k == nil || m.attention != probing {
		return
	}
	for _, p := range *m.paths.Load() {
		if hurry := p.judge(now, u.link.o.ProbeInterval); hurry || due || m.probesBegin || !k.heard.Load() {
			m.probedAt = now
			u.sender.datagram(k, p, probeHead(p.number, p.probe(), now), probeLen, nil) //nolint:errcheck // counted
		}
		u.sizes = p.sizeProbes(now, u.link.o.ProbeInterval, u.sizes[:0])
		for _, size := range u.sizes {
			u.sender.probeSize(k, p, size)
		}
	}
}
