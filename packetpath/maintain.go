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
		case <-tick.C:
		}
		w.begin()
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
	if u := w.root.upstream.Load(); u != nil && (*u).IsRoot(s.id.Address) {
		return // only one member speaks to it
	}
	if w.refuses(s.id.Address) {
		if w.guard.MayAskController(s.id.Address) {
			w.keepWarm(s) // it may be authorized at any time, and is reachable then
		}
		return
	}
	w.checkOtherFamily(book.roams, s)
	w.keepWarm(s)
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
	if w.now-s.checked.Load() < disownedEvery {
		return false
	}
	s.checked.Store(w.now)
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
	if w.cold(best) {
		if _, ok := w.elsewhere(s.id.Address, s); !ok {
			w.warm(s, best)
		}
	}
	v6 := best.addr.Addr().Is4() // the other family
	if at := live(s.family(v6), w.now); at != nil && w.cold(at) && w.attachedHere(s, v6) {
		w.warm(s, at)
	}
}

// cold reports whether a path needs an ECHO.
func (w *worker) cold(at *path) bool {
	every, missed := w.root.keepWarm.Milliseconds(), at.missed.Load()
	pause := max(every-visitEvery, every/2)
	if missed == 1 {
		pause = 0
	}
	return missed < maxMissed && w.now-max(at.heard.Load(), at.echoed.Load()) >= pause
}

func (w *worker) warm(s *session, at *path) {
	if s.away(at.addr.Addr(), w.now) {
		return // the peer would learn this path again
	}
	at.missed.Add(1)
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
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		return false
	}
	member, ok := w.root.view.State().AttachedIn(&words, v6)
	return ok && member == w.root.member
}
