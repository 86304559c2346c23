package packetpath

import "github.com/rootd/rootd/packetpath/internal/reset"

// A path is tested when there is a reason to doubt it:
//
//   - the keepalives on it have stopped (keepalive.go);
//   - packets are relayed on it while the client sends nothing there, as at a root that the client does not prefer;
//   - a keep-alive got no answer.
//
// If two ECHOs get no answer, packets take another path or a detour (detour.go), and the client is reset in its other family, or by its
// standby and another root. It takes more ECHOs if the client has lately missed some, and answered later ones, or if many clients are
// silent at once.
const (
	doubtEvery   = 1_000                  // ms after an ECHO in which relays ask for no test
	leastPatient = 300                    // ms for the answer to an ECHO, at least
	relayUnheard = reset.KeepaliveOverdue // ms of silence after which a path that relays use is tested; one with keepalives never is

	mostEchoes = 6 // of one check, however many packets the client loses

	checkSlots = 64 // ticks of the maintenance loop; more than a keepalive takes
)

// check is a step that is due for one client.
type check struct {
	s          *session
	doubted    *path // the path that gets ECHOs
	stopped    *path // the path on which the keepalives have stopped
	sinceMs    int64 // of the last keepalive, or of the first ECHO
	echoes     int
	hasArrived bool // its first keepalive is due. A check that has none of these and no path waits for a later one
	lostRoot   bool // the same, because the other root has failed
}

// checks is a timing wheel with a slot for each tick of the maintenance loop, which owns it.
type checks struct {
	slots   [checkSlots][]check
	next    int
	silence reset.Silence
}

// add schedules a check for the first tick after a delay in ms.
func (c *checks) add(delay int64, e check) {
	ticks := min(max(0, delay)/maintainTick.Milliseconds(), checkSlots-2)
	slot := &c.slots[(c.next+int(ticks))%checkSlots]
	*slot = append(*slot, e)
}

// emptyTicks returns how many ticks have no check, up to a limit.
func (c *checks) emptyTicks(most int) (n int) {
	for n < most && len(c.slots[(c.next+n)%checkSlots]) == 0 {
		n++
	}
	return n
}

// skip passes over ticks that have no check.
func (c *checks) skip(ticks int) { c.next = (c.next + ticks) % checkSlots }

// runChecks runs the checks of one tick.
func (w *worker) runChecks(c *checks) {
	slot := &c.slots[c.next]
	c.next = (c.next + 1) % checkSlots
	for i, e := range *slot {
		if i%batchSize == 0 {
			w.prefetchChecks((*slot)[i:min(i+batchSize, len(*slot))])
		}
		switch {
		case e.doubted != nil:
			w.checkPath(c, e)
		case e.stopped != nil:
			w.followKeepalive(e.s, e.stopped)
		case e.lostRoot:
			w.checkLatency(c, e)
		case e.hasArrived && w.isBehind():
			c.add(reset.KeepaliveOverdue, e)
		case e.hasArrived:
			w.root.reportSign(reset.ArrivalUnconfirmed, e.s, nil)
		default:
			w.checkKeepalive(c, e)
		}
	}
	clear(*slot)
	*slot = (*slot)[:0]
}

// testsPaths reports whether this member tests the paths of its clients.
func (w *worker) testsPaths() bool {
	return !w.root.fenced.Load() && w.root.keepWarm != 0 && w.root.view.State().Settings.RescueRate != 0
}

// watchRelay has a path tested on which a packet is about to be relayed, if the client has long been silent there.
func (w *worker) watchRelay(s *session, at *path) {
	if w.now-at.heard.Load() > relayUnheard {
		w.requestDoubt(s, at)
	}
}

func (w *worker) requestDoubt(s *session, at *path) {
	last := at.echoed.Load()
	if w.now-last > doubtEvery && w.mayDoubt(s, at) && at.echoed.CompareAndSwap(last, w.now) {
		w.request(request{s: s, at: at})
	}
}

// mayDoubt reports whether a path can be tested, and has not failed already. Clients before 1.10.3 test their paths by themselves.
func (w *worker) mayDoubt(s *session, at *path) bool {
	usable := at.confirmed.Load() && !at.tcp && !at.unanswered() && !s.leaves(at, w.now)
	return usable && s.settled() && w.testsPaths() && w.isClient(s) && !w.isBehind()
}

// doubt begins to test a path.
func (w *worker) doubt(c *checks, s *session, at *path) {
	if w.mayDoubt(s, at) {
		w.echoDoubted(c, check{s: s, doubted: at, sinceMs: w.now})
	}
}

func (w *worker) echoDoubted(c *checks, e check) {
	e.echoes++
	w.inc(PathChecks)
	w.echoAsRelayed(e.s, e.doubted)
	patience := max(leastPatient, 2*int64(e.doubted.rtt.Load()))
	if e.echoes >= doubtAfter && c.silence.IsWidespread(w.now) { // a member that is short of CPU must not add to its load
		patience = max(patience, doubtEvery)
	}
	c.add(patience, e)
}

func (w *worker) checkPath(c *checks, e check) {
	s, at := e.s, e.doubted
	present := s.bestFor(at.addr.Addr()).Load()
	heard := at.heard.Load() >= e.sinceMs || present != nil && present.heard.Load() >= e.sinceMs
	isWidespread := c.silence.IsWidespread(w.now)
	switch {
	case heard && (isWidespread || w.isBehind()): // the loss was not on the client's line
	case heard:
		s.noteEchoes(e.echoes)
	case at.unanswered() || w.root.fenced.Load() || s.leaves(at, w.now): // the answer no longer matters
	case w.isBehind(): // it may have been lost here. The cause of the test recurs
	case e.echoes < s.echoesNeeded(), isWidespread && w.now-e.sinceMs < reset.Patience:
		w.echoDoubted(c, e)
	default:
		w.inc(PathsBroken)
		at.missed.Store(doubtAfter)
		w.revoke(s.id.Address)
		if !w.trySibling(c, s, at) {
			w.askPastRelay(s, at)
			w.resetElsewhere(s, at)
		}
	}
}

// noteEchoes records that a client has answered the last of n ECHOs. Only a client with partners has direct paths that a reset disturbs.
func (s *session) noteEchoes(n int) {
	p := s.partners.Load()
	for echo := 1; p != nil && echo <= n; echo++ {
		p.echoLoss = p.echoLoss.Add(echo == n)
	}
}

// echoesNeeded returns how many unanswered ECHOs show that a path of the client is broken.
func (s *session) echoesNeeded() int {
	if p := s.partners.Load(); p != nil {
		return p.echoLoss.Needed(doubtAfter, mostEchoes)
	}
	return doubtAfter
}

// trySibling moves relays to a path of the same family that was heard later than a broken one, and tests it. A client that has restarted
// has such a path. trySibling reports whether there was one.
func (w *worker) trySibling(c *checks, s *session, broken *path) bool {
	sibling := s.heardSince(!broken.addr.Addr().Is4(), broken.heard.Load()+1)
	if sibling == nil || sibling.unanswered() {
		return false
	}
	w.switchTo(s, sibling)
	w.doubt(c, s, sibling)
	return true
}

// resetElsewhere has a client reset on another path, because it no longer answers on at. Its partners are reset, too: nothing else
// would take them off their direct paths if it has lost a family, or comes back with other ports.
func (w *worker) resetElsewhere(s *session, at *path) {
	peer, v6 := s.id.Address, !at.addr.Addr().Is4()
	switch member := w.memberOf(peer, !v6); {
	case member == 0:
		if standby := w.chooseStandby(s, at); standby != 0 {
			w.sendSign(standby, reset.Sign{Device: peer, Reason: reset.PathBroken, IsIPv6: v6})
			w.sendPartners(standby, s)
		}
		w.askOtherRootToReset(peer)
	case member != w.root.member:
		w.sendSign(member, reset.Sign{Device: peer, Reason: reset.PathBroken, IsIPv6: !v6})
	default:
		if other := live(s.family(!v6), w.now); other != nil {
			w.root.reportSign(reset.FamilyBroken, s, other)
		}
	}
	w.reportToPartners(reset.PeerSilent, s)
}
