package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// Clients since 1.10.3 ask for the identities of their roots every five seconds, although they have them. This pulse goes to the root, the
// member and the address family that the client relays through. It shows two things that the client does not tell:
//
//   - A member that gets it serves the client, whatever the log says. So the log follows.
//   - When it stops, the client has chosen another way, or its way is broken. ECHOs tell which. If they get no answer, the client is reset
//     on another path: in its other family, or from its standby.
//
// A client with both families sends nothing in the other one for minutes, while its partners may use just that. So if it has partners, that
// family gets an ECHO with each pulse.
const (
	pulseEvery   = 5_000
	pulseOverdue = pulseEvery + 500
	samePulse    = 1_000 // ms within which the requests of one pulse arrive
	leastPatient = 300   // ms for the answer to an ECHO, at least

	checkSlots = 64 // ticks of the maintenance loop; more than pulseOverdue
)

// sincePulse returns the ms since the last pulse.
func (s *session) sincePulse(now int64) int64 {
	since := uint32(now) - s.pulsed.Load()
	if -since < samePulse { // the worker that noted it has read the clock later
		return 0
	}
	return int64(since)
}

// notePulse handles a direct request for the identity of a root. It reports whether the request belongs to a pulse that has had its answer.
func (w *worker) notePulse(s *session, at *path) (answered bool) {
	since, v6 := s.sincePulse(w.now), !at.addr.Addr().Is4()
	if since < samePulse {
		return true
	}
	s.pulsed.Store(uint32(w.now))
	s.marks.set(markPulseV6, v6)
	s.marks.set(markSteady, since <= pulseOverdue)
	if at.confirmed.Load() && s.settled() && !s.probe.Load() && !w.attachedHere(s, v6) {
		w.steerLater(s, at, true)
	}
	return false
}

// check is a step that is due for one client.
type check struct {
	s       *session
	doubted *path // the path that gets ECHOs; nil: the check waits for the next pulse
	sinceMs int64 // of the last pulse, or of the first ECHO
	echoes  int
}

// checks is a timing wheel with a slot for each tick of the maintenance loop, which owns it.
type checks struct {
	slots [checkSlots][]check
	next  int
}

// add schedules a check for the first tick after a delay in ms.
func (c *checks) add(delay int64, e check) {
	ticks := min(max(0, delay)/maintainTick.Milliseconds(), checkSlots-2)
	slot := &c.slots[(c.next+int(ticks))%checkSlots]
	*slot = append(*slot, e)
}

// watchPulse begins to watch a client whose pulse is steady.
func (w *worker) watchPulse(c *checks, s *session) {
	since := s.sincePulse(w.now)
	if !s.marks.has(markWatched) && s.marks.has(markSteady) && since <= pulseOverdue && s.settled() {
		s.marks.set(markWatched, true)
		c.add(pulseOverdue-since, check{s: s, sinceMs: w.now - since})
	}
}

// runChecks runs the checks of one tick.
func (w *worker) runChecks(c *checks, b *roamBook) {
	slot := &c.slots[c.next]
	c.next = (c.next + 1) % checkSlots
	for _, e := range *slot {
		if e.doubted == nil {
			w.checkPulse(c, e)
		} else {
			w.checkPath(c, b, e)
		}
	}
	clear(*slot)
	*slot = (*slot)[:0]
}

func (w *worker) checkPulse(c *checks, e check) {
	s := e.s
	s.marks.set(markWatched, false)
	if w.root.fenced.Load() || w.root.keepWarm == 0 || w.root.view.State().Settings.RescueRate == 0 {
		return
	}
	at := live(s.family(s.marks.has(markPulseV6)), w.now)
	switch {
	case at == nil:
		return
	case w.now-s.sincePulse(w.now) != e.sinceMs:
	case w.now-at.answered.Load() < samePulse: // every 225 s a HELLO takes the place of the pulse
		s.pulsed.Store(uint32(at.answered.Load()))
	default:
		w.doubt(c, s, at)
		return
	}
	w.watchPulse(c, s)
	v6 := !s.marks.has(markPulseV6) // the other family
	switch {
	case s.partners.Load() == nil:
	case w.attachedHere(s, v6):
		w.checkIdleFamily(c, s, v6)
	default:
		w.checkFamily(s, v6)
	}
}

// noteEcho handles an ECHO. These clients send one only after a reset or a RENDEZVOUS, so their other family may have broken. A root that
// gets no pulse has no other sign of that.
func (w *worker) noteEcho(s *session, at *path) {
	if at != nil && s.settled() && w.root.keepWarm != 0 && w.isClient(s) {
		w.checkFamily(s, at.addr.Addr().Is4())
	}
}

// checkFamily has a family of a client tested by the member that has it.
func (w *worker) checkFamily(s *session, v6 bool) {
	switch member := w.memberOf(s.id.Address, v6); {
	case member == w.root.member:
		w.request(request{kind: kindCheck, s: s, v6: v6})
	case member != 0 && w.link != nil:
		w.sendPartners(member, s)
		w.notifyAbout(member, kindCheck, peerFamily{s.id.Address, v6})
	}
}

// memberOf returns the member that has a family of a peer in the log, 0: none.
func (w *worker) memberOf(peer vl1.Address, v6 bool) table.MemberID {
	var words table.Words
	if !w.root.view.PeerHot(peer, &words) {
		return 0
	}
	if member, ok := w.root.view.State().AttachedIn(&words, v6); ok {
		return member
	}
	return 0
}

// checkIdleFamily tests the family in which a client sends no pulse.
func (w *worker) checkIdleFamily(c *checks, s *session, v6 bool) {
	at := live(s.family(v6), w.now)
	if at != nil && w.now-max(at.heard.Load(), at.echoed.Load()) > samePulse {
		w.doubt(c, s, at)
	}
}

// doubt begins to test a path, unless it has failed already.
func (w *worker) doubt(c *checks, s *session, at *path) {
	if at.confirmed.Load() && !at.tcp && !at.unanswered() && !s.leaves(at, w.now) {
		w.echoDoubted(c, check{s: s, doubted: at, sinceMs: w.now})
	}
}

func (w *worker) echoDoubted(c *checks, e check) {
	e.echoes++
	w.inc(PathChecks)
	w.echoAsRelayed(e.s, e.doubted)
	c.add(max(leastPatient, 2*e.doubted.rtt.Load()), e)
}

func (w *worker) checkPath(c *checks, b *roamBook, e check) {
	s, at := e.s, e.doubted
	present := s.bestFor(at.addr.Addr()).Load()
	heard := at.heard.Load() >= e.sinceMs || present != nil && present.heard.Load() >= e.sinceMs
	switch {
	case heard || w.root.fenced.Load() || s.leaves(at, w.now):
	case e.echoes < doubtAfter:
		w.echoDoubted(c, e)
	default:
		w.pathBroke(b, s, at)
	}
}

// pathBroke has a client reset on another path, because it no longer answers on at. If it has another family, its partners are reset, too:
// it will not roam in the broken one, so nothing else would take them off their direct paths.
func (w *worker) pathBroke(b *roamBook, s *session, at *path) {
	peer, v6 := s.id.Address, !at.addr.Addr().Is4()
	w.inc(PathsBroken)
	at.missed.Store(doubtAfter)
	w.revoke(peer)
	switch member := w.memberOf(peer, !v6); {
	case member == 0:
		w.notifyStandby(s, at, kindKnock)
		return
	case member != w.root.member:
		w.notifyAbout(member, kindKnock, peerFamily{peer, !v6})
	default:
		if other := live(s.family(!v6), w.now); other != nil {
			w.knock(b, s, other)
		}
	}
	w.retestPartners(b, s)
}
