package packetpath

import (
	"context"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	maintainTick    = 100 * time.Millisecond
	shardsPerTick   = 5                                     // each session is visited every 256/5 ticks, about 5 s
	visitEvery      = sessionShards*100/shardsPerTick + 100 // ms
	sessionExpiry   = 3_600_000
	contactCleaning = 10_000
	// restingSessions is so small that the limits of one tick are enough for the visits of a second.
	restingSessions = 128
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
	census   census // of the present round

	shard                  int // to visit next
	owedShards             int // of the ticks that were left out
	cleanedMs, announcedMs int64
	groupsSecond           int64 // in which subscriptions were last expired and sent
	offeredMs              int64 // of the last round trips for the log
	overdueMs              int64 // when a member was last overdue

	tick      <-chan time.Time
	changed   <-chan struct{} // ends the rest; nil: the loop does not rest
	restMs    int64           // when the rest began
	restTicks int             // that it leaves out
}

// rttBook holds the work in progress. The maintenance loop owns it.
type rttBook struct {
	checks           checks
	reminders        Bucket // see mayAskStandby
	membersHash      uint64 // see watchMembers
	membersChangedMs int64
	clientSeenMs     int64 // last visit of a client
	drains           bool  // this member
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
	m.tick = wait.NextTick(maintainTick)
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
		case <-w.root.resets.Ready():
			m.wake()
			m.resets.drain()
			m.resets.sendMessages()
		case message := <-w.root.rootMessages:
			m.wake()
			w.handleRootMessage(&m.lookout.roots, message)
		case <-overdue:
			m.wake()
			m.overdueMs = m.now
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
		m.endRest(min(m.restTicks, int((m.now-m.restMs)/maintainTick.Milliseconds())))
	}
}

// endRest accounts for the ticks that were left out, and waits for the next one.
func (m *maintenance) endRest(leftOut int) {
	m.book.checks.skip(leftOut)
	m.owedShards += leftOut * shardsPerTick
	m.tick, m.changed, m.restTicks = wait.NextTick(maintainTick), nil, 0
}

func (m *maintenance) runTick() {
	book, seen := m.book, m.root.view.State()
	m.endRest(m.restTicks)
	m.begin()
	m.adjustPace(&m.load)
	m.lookAround(&m.lookout, m.now-book.clientSeenMs <= 2*visitEvery)
	m.runChecks(&book.checks)
	m.advanceHubs()
	m.resets.tick()
	m.advanceRoams(m.roams)
	m.watchMembers(book)
	book.drains = drains(seen, m.root.member)
	m.keepLane()
	m.readmit()
	m.visitShards(shardsPerTick + m.owedShards)
	m.owedShards = 0
	m.offerRoundTrips()
	if second := m.now / 1000; second != m.groupsSecond { // one shard a second, so that no tick is late
		m.groupsSecond = second
		m.root.groups.expireShard(int(second%groupShards), m.now)
		m.sendLikes()
	}
	if m.now-m.cleanedMs > contactCleaning {
		m.cleanedMs = m.now
		m.forgetContacts()
	}
	if m.now-m.announcedMs > announceEvery {
		m.announcedMs = m.now
		m.announceToRoots()
	}
	if m.mayRest() {
		m.rest(seen)
	}
}

// rest leaves out the ticks before the next check, the next probe of another root, or the next whole second.
func (m *maintenance) rest(seen *fsm.State) {
	nextTick := wait.UntilTick(maintainTick)
	rootsDue := time.Duration(m.lookout.roots.nextDue(m.now)) * time.Millisecond
	pause := min(wait.UntilTick(wait.Rest)-maintainTick/2, rootsDue) - nextTick
	if ticks := m.book.checks.emptyTicks(int((pause + maintainTick - 1) / maintainTick)); ticks > 0 {
		m.restMs, m.restTicks = m.now, ticks
		m.tick, m.changed = time.After(nextTick+time.Duration(ticks)*maintainTick), m.root.view.Changed(seen)
	}
}

func (m *maintenance) visitShards(n int) {
	for range n {
		m.root.parked.each(m.shard, m.keepParkedOpen) // first, because it may make sessions
		m.root.sessions.each(m.shard, func(s *session) {
			m.resets.visit(s)
			m.visit(s, m.book)
			m.census.count(s, m.now)
		})
		m.shard = (m.shard + 1) % sessionShards
		if m.shard == 0 {
			m.endCensus(m.census)
			m.census = census{}
		}
		m.flush() // a delay until the end of the tick would add to the measured round trips
		m.begin()
	}
}

// mayRest reports whether nothing depends on the single ticks. The express lane takes them as a sign of life.
func (m *maintenance) mayRest() bool {
	isResetting := len(m.roams.roams) > 0 || !m.resets.isIdle() || !m.root.hubs.isIdle()
	missesMember := len(m.around.silent) > 0 || m.now-m.overdueMs < wait.Rest.Milliseconds()
	return m.root.peersHere() <= restingSessions && !isResetting && !missesMember && m.root.lane == nil
}

// visit does what is due for one session.
func (w *worker) visit(s *session, book *rttBook) {
	route := s.best.Load()
	w.add(PathsEvicted, s.expire(w.now))
	w.dropClosed(s)
	w.rerouted(s, route)
	if s.endProbes(w.now) || w.hasExpired(s) || !w.checkRecord(s) {
		w.endSession(s)
		return
	}
	w.checkLane(s)
	if w.root.isUpstreamRoot(s.id.Address) {
		return // only one member speaks to it
	}
	if w.refuses(s.id.Address) {
		if w.guard.MayAskController(s.id.Address) {
			w.keepWarm(s) // it may be authorized at any time, and is reachable then
		}
		return
	}
	if s.route(w.now) != nil && w.isClient(s) {
		book.clientSeenMs = w.now
	}
	w.recordIfOwn(s)
	s.forgetCorrection()
	book.checks.watchKeepalive(s, w.now)
	w.keepWarm(s)
	w.reopenNAT(s)
	w.keepStandbyOpen(s)
	w.askStandby(s, book)
	w.refreshRoundTrip(s)
	w.updatePlanet(s)
	if book.drains && s.reach.Owed(w.now) == 0 {
		s.considered.set(w.now) // a member that stops may not make another visit
	}
	w.consider(s)
	if w.now-book.membersChangedMs < followMembersFor {
		s.considerSoon(w.now)
	}
}

// hasExpired reports whether a session is no longer needed. That of a peer which another member serves ends with its paths: a client
// leaves one at each member that it has tried at its start.
func (w *worker) hasExpired(s *session) bool {
	silence := w.now - s.heard.Load()
	if silence <= pathExpiry {
		return false
	}
	_, isElsewhere := w.elsewhere(s.id.Address, s)
	return silence > sessionExpiry || (isElsewhere && s.standby.Load() == nil && !s.marks.has(markProbed))
}

func (w *worker) endSession(s *session) {
	w.endStandby(s)
	w.root.sessions.remove(s)
	w.root.access.forget(s)
	w.revoke(s.id.Address)
}

// keepWarm sends an ECHO if the relay path has been silent for long. Clients since 1.10.3 send something every 225 s, but many NATs close
// after 30 s. The client must answer, because a NAT may count only outgoing packets. The ECHO is sent one visit early, and again at the
// next visit, so that one lost packet does not close the NAT. A peer that does not answer gets no more ECHOs until it sends something. If
// the other address family is attached here, its path is kept open too, for introductions and handoffs.
func (w *worker) keepWarm(s *session) {
	best := s.route(w.now)
	if best == nil || w.root.keepWarm == 0 {
		return
	}
	w.excuseMissedEcho(best)
	if w.cold(s, best) {
		if _, ok := w.elsewhere(s.id.Address, s); !ok && !w.lostToOtherMember(s, best) {
			w.warm(s, best)
		}
	}
	v6 := best.addr.Addr().Is4() // the other family
	at := live(s.family(v6), w.now)
	if at == nil {
		return
	}
	w.excuseMissedEcho(at)
	if w.cold(s, at) && w.attachedHere(s, v6) {
		w.warm(s, at)
	}
}

// lostToOtherMember reports whether the log has kept a client at another member, which works, although this one has reported it too.
// A new client may send HELLO to both. It keeps both paths, and would turn to this one whenever a keep-alive from here is the more recent.
func (w *worker) lostToOtherMember(s *session, at *path) bool {
	if w.link == nil || !s.settled() || s.observed.since(w.now) <= settleFor || s.relaysHere(w.now) {
		return false
	}
	member := w.memberOf(s.id.Address, !at.addr.Addr().Is4())
	return member != 0 && member != w.root.member && w.around.hears(member)
}

// warmPause returns the silence, in ms, from which the next visit sends an ECHO.
func (r *Root) warmPause() int64 {
	every := r.keepWarm.Milliseconds()
	return max(every-visitEvery, every/2)
}

// cold reports whether a path needs an ECHO.
func (w *worker) cold(s *session, at *path) bool {
	pause, missed := w.root.warmPause(), at.missed.Load()
	switch {
	case missed == 1:
		pause = 0
	case missed == 0 && s.isHurried(w.now):
		pause = min(pause, hurriedPause)
	}
	return missed < maxMissed && w.now-max(at.heard.Load(), at.echoed.Load()) >= pause
}

func (w *worker) warm(s *session, at *path) {
	if s.away(at.addr.Addr(), w.now) {
		return // the peer would learn this path again
	}
	if at.missed.Load() == 1 && w.mayDoubt(s, at) {
		w.request(request{s: s, at: at})
		return
	}
	// This member may be unable to receive. Then the peer must not return to a path that it has dropped.
	inDoubt := at.missed.Add(1) > 1 || w.link != nil && !w.attachedHere(s, !at.addr.Addr().Is4())
	if inDoubt {
		w.inc(KeepWarmSent)
		w.echoAsRelayed(s, at)
		return
	}
	if w.planetUnconfirmed(s) {
		w.askPlanet(s, at)
		return
	}
	w.inc(KeepWarmSent)
	at.echoed.Store(w.now)
	at.echoID.Store(w.seal(at.origin, s, w.challengePacket(s)))
}

// attachedHere reports whether a family of the peer is attached to this member in the log.
func (w *worker) attachedHere(s *session, v6 bool) bool {
	member := w.memberOf(s.id.Address, v6)
	return member != 0 && member == w.root.member
}
