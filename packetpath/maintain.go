package packetpath

import (
	"context"
	"time"

	"github.com/rootd/rootd/fsm/table"
)

const (
	maintainTick   = 100 * time.Millisecond
	shardsPerTick  = 5                                     // each session is visited every 256/5 ticks, about 5 s
	visitEvery     = sessionShards*100/shardsPerTick + 100 // ms
	sessionExpiry  = 3_600_000
	gatherCleaning = 10_000
	disownedEvery  = 60_000
)

// maintain runs the maintenance loop. It visits some shards of the sessions per tick, so the load is even, and no peer needs a timer.
func (w *worker) maintain(ctx context.Context) {
	tick := time.NewTicker(maintainTick)
	defer tick.Stop()
	shard, cleaned, announced := 0, int64(0), int64(0)
	book := newRTTBook()
	lookout := &lookout{silentTicks: map[table.MemberID]int{}}
	var sweep sweep
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-w.root.roams:
			w.begin()
			w.beginRoam(book.roams, r)
			w.end()
			continue
		case e := <-w.root.roamedPartners:
			w.begin()
			w.partnerRoamed(book.roams, e)
			w.end()
			continue
		case q := <-w.root.requests:
			w.begin()
			w.handleRequest(book, q)
			w.end()
			continue
		case <-tick.C:
		}
		w.begin()
		if w.lookAround(lookout, w.now-book.clientSeenMs <= 2*visitEvery) {
			sweep.wanted = true
		}
		w.advanceSweep(&sweep, book.roams)
		w.runChecks(&book.checks, book.roams)
		w.advanceRoams(book.roams)
		w.watchMembers(book)
		w.keepLane()
		w.readmit()
		w.collectRTTs(book)
		for range shardsPerTick {
			w.root.sessions.each(shard, func(s *session) { w.visit(s, book) })
			shard = (shard + 1) % sessionShards
			w.flush() // a delay until the end of the tick would add to the measured round trips
			w.begin()
		}
		w.offerRTTs(book)
		if w.now-cleaned > gatherCleaning {
			cleaned = w.now
			w.root.groups.Expire(w.now)
			w.forgetExpected()
			w.forgetContacts()
		}
		if w.now-announced > announceEvery {
			announced = w.now
			w.announceToRoots()
		}
		w.end()
	}
}

// visit does what is due for one session.
func (w *worker) visit(s *session, book *rttBook) {
	route := s.best.Load()
	w.add(PathsEvicted, s.expire(w.now))
	w.dropClosed(s)
	w.rerouted(s, route)
	if w.now-s.heard.Load() > sessionExpiry || w.addressTaken(s) {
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
	s.forgetCorrection()
	w.finishSweep(book.roams, s)
	w.watchPulse(&book.checks, s)
	w.keepWarm(s)
	w.reopenNAT(s)
	w.keepStandbyOpen(s)
	w.askStandby(s, book)
	w.measure(s, book)
	w.askProbe(s, book)
	w.updatePlanet(s, book)
	w.consider(s)
}

func (w *worker) endSession(s *session) {
	w.root.sessions.remove(s)
	w.root.access.forget(s)
	w.revoke(s.id.Address)
}

// addressTaken reports whether the log gave the address to another identity. The first validated identity wins on all members.
func (w *worker) addressTaken(s *session) bool {
	if s.checked.since(w.now) < disownedEvery {
		return false
	}
	s.checked.set(w.now)
	var rec table.Record
	return w.root.view.Peer(s.id.Address, &rec) && rec.Key != s.id.Key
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
	if w.cold(s, best) {
		if _, ok := w.elsewhere(s.id.Address, s); !ok {
			w.warm(s, best)
		}
	}
	v6 := best.addr.Addr().Is4() // the other family
	if at := live(s.family(v6), w.now); at != nil && w.cold(s, at) && w.attachedHere(s, v6) {
		w.warm(s, at)
	}
}

// cold reports whether a path needs an ECHO.
func (w *worker) cold(s *session, at *path) bool {
	every, missed := w.root.keepWarm.Milliseconds(), at.missed.Load()
	pause := max(every-visitEvery, every/2)
	switch {
	case missed == 1:
		pause = 0
	case missed == 0 && s.marks.has(markHurried) && s.invited.since(w.now) < hurryFor:
		pause = min(pause, hurriedPause)
	}
	return missed < maxMissed && w.now-max(at.heard.Load(), at.echoed.Load()) >= pause
}

func (w *worker) warm(s *session, at *path) {
	if s.away(at.addr.Addr(), w.now) {
		return // the peer would learn this path again
	}
	if at.missed.Load() == 1 && w.mayDoubt(s, at) {
		w.request(request{kind: kindCheck, s: s, at: at})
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
