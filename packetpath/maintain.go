package packetpath

import (
	"context"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/transport/vl1"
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
	book     *rttBook
	lookout  lookout
	resets   *resetter
	roams    *roamBook
	hubUsers []vl1.Address // space for one tick
	load     loadMeter
	census   standby.Census // of the present round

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

// rttBook holds the work in progress. The maintenance loop owns it.
type rttBook struct {
	checks checks

	clientSeenMs int64 // last visit of a client
	drains       bool  // this member
}

func newMaintenance(w *worker) *maintenance {
	m := &maintenance{worker: w, book: &rttBook{}, lookout: lookout{silentTicks: map[table.MemberID]int{}}}
	m.resets = newResetter(w, &m.book.checks)
	m.roams = &roamBook{roams: map[roamKey]*roam{}, resets: m.resets}
	m.hubUsers = make([]vl1.Address, 0, hubUsersPerTick)
	return m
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
		case r := <-w.root.roams:
			m.wake()
			w.beginRoam(m.roams, r)
		case e := <-w.root.roamedPartners:
			m.wake()
			w.partnerRoamed(m.resets, e)
		case q := <-w.root.requests:
			m.wake()
			w.handleRequest(&m.book.checks, q)
		case <-w.Resets.Ready():
			m.wake()
			m.resets.drain()
			m.resets.sendMessages()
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
	m.book.checks.skip(leftOut)
	m.owedShards += leftOut * core.ShardsPerTick
	m.tick, m.changed, m.restTicks = wait.NextTick(core.MaintainTick), nil, 0
}

func (m *maintenance) runTick() {
	book, seen := m.book, m.View.State()
	m.endRest(m.restTicks)
	m.begin()
	m.adjustPace(&m.load)
	m.lookAround(&m.lookout, m.Now-book.clientSeenMs <= 2*core.VisitEvery)
	m.runChecks(&book.checks)
	m.advanceHubs()
	m.resets.tick()
	m.advanceRoams(m.roams)
	m.standbys.WatchMembers()
	book.drains = placement.Drains(seen, m.Member)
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

// rest leaves out the ticks before the next check, the next probe of another root, or the next whole second.
func (m *maintenance) rest(seen *fsm.State) {
	nextTick := wait.UntilTick(core.MaintainTick)
	rootsDue := time.Duration(m.lookout.roots.NextDue(m.Now)) * time.Millisecond
	pause := min(wait.UntilTick(wait.Rest)-core.MaintainTick/2, rootsDue) - nextTick
	if ticks := m.book.checks.emptyTicks(int((pause + core.MaintainTick - 1) / core.MaintainTick)); ticks > 0 {
		m.restMs, m.restTicks = m.Now, ticks
		m.tick, m.changed = time.After(nextTick+time.Duration(ticks)*core.MaintainTick), m.View.Changed(seen)
	}
}

func (m *maintenance) visitShards(n int) {
	for range n {
		m.standbys.KeepAllParkedOpen(m.shard) // first, because it may make sessions
		m.Sessions.Each(m.shard, func(s *session.Session) {
			m.resets.visit(s)
			m.visit(s, m.book)
			m.census.Count(s, m.Now)
		})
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
	isResetting := len(m.roams.roams) > 0 || !m.resets.isIdle() || !m.root.hubs.isIdle()
	missesMember := len(m.Around.Silent) > 0 || m.Now-m.overdueMs < wait.Rest.Milliseconds()
	return m.standbys.PeersHere() <= core.RestingSessions && !isResetting && !missesMember && m.Lane == nil
}

// visit does what is due for one session.
func (w *worker) visit(s *session.Session, book *rttBook) {
	route := s.Best.Load()
	w.Add(PathsEvicted, s.Expire(w.Now))
	w.dropClosed(s)
	w.Rerouted(s, route)
	if handoff.EndProbes(s, w.Now) || w.hasExpired(s) || !w.checkRecord(s) {
		w.endSession(s)
		return
	}
	w.checkLane(s)
	if w.IsUpstreamRoot(s.ID.Address) {
		return // only one member speaks to it
	}
	if w.Refuses(s.ID.Address) {
		if w.Guard.MayAskController(s.ID.Address) {
			w.keepWarm(s) // it may be authorized at any time, and is reachable then
		}
		return
	}
	if s.Route(w.Now) != nil && w.IsClient(s) {
		book.clientSeenMs = w.Now
	}
	w.recordIfOwn(s)
	s.ForgetCorrection()
	book.checks.watchKeepalive(s, w.Now)
	w.keepWarm(s)
	w.reopenNAT(s)
	w.standbys.KeepOpen(s)
	w.standbys.Ask(s)
	w.handoffs.RefreshRoundTrip(s)
	w.updatePlanet(s)
	if book.drains && s.Reach.Owed(w.Now) == 0 {
		s.Considered.Set(w.Now) // a member that stops may not make another visit
	}
	w.handoffs.Consider(s)
	if w.Now-w.standbys.MembersChangedMs < handoff.FollowMembersFor {
		s.ConsiderSoon(w.Now)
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
	if w.Cold(s, best) {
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

// lostToOtherMember reports whether the log has kept a client at another member, which works, although this one has reported it too.
// A new client may send HELLO to both. It keeps both paths, and would turn to this one whenever a keep-alive from here is the more recent.
func (w *worker) lostToOtherMember(s *session.Session, at *session.Path) bool {
	if w.Link == nil || !s.Settled() || s.Observed.Since(w.Now) <= core.SettleFor || s.RelaysHere(w.Now) {
		return false
	}
	member := w.MemberOf(s.ID.Address, !at.Addr.Addr().Is4())
	return member != 0 && member != w.Member && w.Around.Hears(member)
}

func (w *worker) warm(s *session.Session, at *session.Path) {
	if s.Away(at.Addr.Addr(), w.Now) {
		return // the peer would learn this path again
	}
	if at.Missed.Load() == 1 && w.mayDoubt(s, at) {
		w.request(request{s: s, at: at})
		return
	}
	// This member may be unable to receive. Then the peer must not return to a path that it has dropped.
	inDoubt := at.Missed.Add(1) > 1 || w.Link != nil && !w.AttachedHere(s, !at.Addr.Addr().Is4())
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
