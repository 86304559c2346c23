package packetpath

import (
	"context"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/wait"
)

const (
	sessionExpiry   = 3_600_000
	contactCleaning = 10_000
)

// maintenance is the state of the maintenance loop. It visits some shards of the sessions per tick, so the load is even, and no peer needs
// a timer. A member with few sessions rests: it leaves out the ticks in which nothing is due, up to the next whole second.
type maintenance struct {
	*worker
	lookout lookout
	load    loadMeter
	census  standby.Census // of the present round

	clientSeenMs int64 // last visit of a client
	drains       bool  // this member

	shard                  int // to visit next
	owedShards             int // of the ticks that were left out
	cleanedMs, announcedMs int64
	groupsSecond           int64 // in which subscriptions were last expired and sent

	overdueMs int64 // when a member was last overdue

	tick      <-chan time.Time
	changed   <-chan struct{} // ends the rest; nil: the loop does not rest
	restMs    int64           // when the rest began
	restTicks int             // that it leaves out
}

func newMaintenance(w *worker) *maintenance {
	return &maintenance{worker: w, lookout: lookout{silentTicks: map[table.MemberID]int{}}}
}

// maintain runs the maintenance loop.
func (w *worker) maintain(ctx context.Context) {
	m := newMaintenance(w)
	m.tick = wait.NextTick(core.MaintainTick)
	var overdue <-chan struct{}
	if w.root.hearing != nil {
		overdue = w.root.hearing.Overdue()
	}
	for {
		select {
		case <-ctx.Done():
			return
		case message := <-w.roots.Messages:
			m.wake()
			w.roots.HandleMessage(&m.lookout.roots, message)
		case <-overdue:
			m.wake()
			m.overdueMs = m.Now
		case <-m.changed:
			m.wake()
		case <-m.tick:
			m.runTick()
		}
		w.end()
	}
}

// wake begins a batch between two ticks, and ends the rest.
func (m *maintenance) wake() {
	m.begin()
	if m.changed != nil {
		m.endRest(min(m.restTicks, int((m.Now-m.restMs)/core.MaintainTick.Milliseconds())))
	}
}

// endRest accounts for the ticks that were left out, and waits for the next one.
func (m *maintenance) endRest(leftOut int) {
	m.owedShards += leftOut * core.ShardsPerTick
	m.tick, m.changed, m.restTicks = wait.NextTick(core.MaintainTick), nil, 0
}

func (m *maintenance) runTick() {
	seen := m.View.State()
	m.endRest(m.restTicks)
	m.begin()
	m.adjustPace(&m.load)
	m.lookAround(&m.lookout, m.Now-m.clientSeenMs <= 2*core.VisitEvery)
	m.standbys.WatchMembers()
	m.drains = placement.Drains(seen, m.Member)
	m.keepLane()
	m.readmit()
	m.visitShards(core.ShardsPerTick + m.owedShards)
	m.owedShards = 0
	m.handoffs.OfferRoundTrips()
	if second := m.Now / 1000; second != m.groupsSecond {
		m.groupsSecond = second
		m.groups.Maintain()
	}
	if m.Now-m.cleanedMs > contactCleaning {
		m.cleanedMs = m.Now
		m.forgetContacts()
	}
	if m.Now-m.announcedMs > announceEvery {
		m.announcedMs = m.Now
		m.announceToRoots()
	}
	if m.mayRest() {
		m.rest(seen)
	}
}

// rest leaves out the ticks before the next probe of another root, or the next whole second.
func (m *maintenance) rest(seen *fsm.State) {
	nextTick := wait.UntilTick(core.MaintainTick)
	rootsDue := time.Duration(m.lookout.roots.NextDue(m.Now)) * time.Millisecond
	pause := min(wait.UntilTick(wait.Rest)-core.MaintainTick/2, rootsDue) - nextTick
	if ticks := int((pause + core.MaintainTick - 1) / core.MaintainTick); ticks > 0 {
		m.restMs, m.restTicks = m.Now, ticks
		m.tick, m.changed = time.After(nextTick+time.Duration(ticks)*core.MaintainTick), m.View.Changed(seen)
	}
}

func (m *maintenance) visitShards(n int) {
	for range n {
		m.standbys.KeepAllParkedOpen(m.shard) // first, because it may make sessions
		m.Sessions.Each(m.shard, func(s *session.Session) {
			m.visit(s)
			m.census.Count(s, m.Now)
		})
		m.repairs.ExpirePrepared(m.shard)
		m.shard = (m.shard + 1) % session.Shards
		if m.shard == 0 {
			m.standbys.EndCensus(m.census)
			m.census = standby.Census{}
		}
		m.Flush() // a delay until the end of the tick would add to the measured round trips
		m.begin()
	}
}

// mayRest reports whether nothing depends on the single ticks. The express lane takes them as a sign of life.
func (m *maintenance) mayRest() bool {
	missesMember := len(m.Around.Silent) > 0 || m.Now-m.overdueMs < wait.Rest.Milliseconds()
	return m.standbys.PeersHere() <= core.RestingSessions && !missesMember && m.Lane == nil
}

// visit does what is due for one session.
func (m *maintenance) visit(s *session.Session) {
	route := s.Best.Load()
	m.Add(PathsEvicted, s.Expire(m.Now))
	m.dropClosed(s)
	m.Rerouted(s, route)
	if handoff.EndProbes(s, m.Now) || m.hasExpired(s) || !m.checkRecord(s) {
		m.endSession(s)
		return
	}
	m.checkLane(s)
	if m.IsUpstreamRoot(s.ID.Address) {
		return // only one member speaks to it
	}
	if m.Refuses(s.ID.Address) {
		if m.Guard.MayAskController(s.ID.Address) {
			m.keepWarm(s) // it may be authorized at any time, and is reachable then
		}
		return
	}
	if s.Route(m.Now) != nil && m.IsClient(s) {
		m.clientSeenMs = m.Now
	}
	m.recordIfOwn(s)
	s.ForgetCorrection()
	m.keepWarm(s)
	m.repairs.Visit(s)
	m.standbys.KeepOpen(s)
	m.standbys.Ask(s)
	m.standbys.ShareNews(s)
	m.handoffs.RefreshRoundTrip(s)
	m.updatePlanet(s)
	if m.drains && !s.Recovery.IsAwaited() {
		s.Considered.Set(m.Now) // a member that stops may not make another visit
	}
	m.handoffs.Consider(s)
	if m.Now-m.standbys.MembersChangedMs < handoff.FollowMembersFor {
		s.ConsiderSoon(m.Now)
	}
}

// hasExpired reports whether a session is no longer needed. That of a peer which another member serves ends with its paths: a client
// leaves one at each member that it has tried at its start.
func (w *worker) hasExpired(s *session.Session) bool {
	silence := w.Now - s.Heard.Load()
	if silence <= session.PathExpiry {
		return false
	}
	_, isElsewhere := w.Elsewhere(s.ID.Address, s)
	return silence > sessionExpiry || (isElsewhere && s.Standby.Load() == nil && !s.Marks.Has(session.MarkProbed))
}

func (w *worker) endSession(s *session.Session) {
	w.standbys.Resign(s)
	w.RemoveSession(s)
}

// keepWarm sends an ECHO if the relay path has been silent for long. Clients since 1.10.3 send something every 225 s, but many NATs close
// after 30 s. The client must answer, because a NAT may count only outgoing packets. The ECHO is sent one visit early, and again at the
// next visit, so that one lost packet does not close the NAT. A peer that does not answer gets no more ECHOs until it sends something. If
// the other address family is attached here, its path is kept open too, for introductions and handoffs.
func (w *worker) keepWarm(s *session.Session) {
	best := s.Route(w.Now)
	if best == nil || w.KeepWarm == 0 {
		return
	}
	w.ExcuseMissedEcho(best)
	if w.Cold(s, best) && !w.keepsItselfWarm(s, best) {
		if _, ok := w.Elsewhere(s.ID.Address, s); !ok && !w.lostToOtherMember(s, best) {
			w.warm(s, best)
		}
	}
	v6 := best.Addr.Addr().Is4() // the other family
	at := session.Live(s.Family(v6), w.Now)
	if at == nil {
		return
	}
	w.ExcuseMissedEcho(at)
	if w.Cold(s, at) && w.AttachedHere(s, v6) {
		w.warm(s, at)
	}
}

// keepsItselfWarm reports whether a client in low-bandwidth mode will send on a path about as soon as an ECHO would be due.
func (w *worker) keepsItselfWarm(s *session.Session, at *session.Path) bool {
	isOftenEnough := w.KeepWarm.Milliseconds() >= timing.SlowTick && !s.IsHurried(w.Now)
	isDue := s.Recovery.IsSlow() && s.Recovery.KeepaliveIsIPv6() == at.IsIPv6() && w.Now-at.Heard.Load() <= timing.SlowTick+timing.SameKeepalive
	return isOftenEnough && isDue && at.Missed.Load() == 0
}

// lostToOtherMember reports whether the log has kept a client at another member, which works, although this one has reported it too.
// A new client may send HELLO to both. It keeps both paths, and would turn to this one whenever a keep-alive from here is the more recent.
func (w *worker) lostToOtherMember(s *session.Session, at *session.Path) bool {
	if w.Link == nil || !s.Settled() || s.Observed.Since(w.Now) <= recovery.SettleFor || s.RelaysHere(w.Now) {
		return false
	}
	member := w.MemberOf(s.ID.Address, at.IsIPv6())
	return member != 0 && member != w.Member && w.Around.Hears(member)
}

func (w *worker) warm(s *session.Session, at *session.Path) {
	if s.Away(at.Addr.Addr(), w.Now) {
		return // the peer would learn this path again
	}
	if at.Missed.Load() == 1 && w.repairs.MayDoubt(s, at) {
		w.repairs.Doubt(s, at)
		return
	}
	// This member may be unable to receive. Then the peer must not return to a path that it has dropped.
	inDoubt := at.Missed.Add(1) > 1 || (w.Link != nil && !w.AttachedHere(s, at.IsIPv6()))
	if inDoubt {
		w.Inc(KeepWarmSent)
		w.EchoAsRelayed(s, at)
		return
	}
	if w.planetUnconfirmed(s) {
		w.askPlanet(s, at)
		return
	}
	w.Inc(KeepWarmSent)
	at.Echoed.Store(w.Now)
	at.EchoID.Store(w.Seal(at.Origin, s, w.ChallengePacket(s)))
}
