package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
)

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

	checkSlots = 64 // ticks of the maintenance loop; more than a keepalive takes
)

// check is a step that is due for one client.
type check struct {
	s          *session.Session
	doubted    *session.Path // the path that gets ECHOs
	stopped    *session.Path // the path on which the keepalives have stopped
	sinceMs    int64         // of the last keepalive, or of the first ECHO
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
	ticks := min(max(0, delay)/core.MaintainTick.Milliseconds(), checkSlots-2)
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
		if i%core.BatchSize == 0 {
			w.prefetchChecks((*slot)[i:min(i+core.BatchSize, len(*slot))])
		}
		switch {
		case e.doubted != nil:
			w.checkPath(c, e)
		case e.stopped != nil:
			w.followKeepalive(e.s, e.stopped)
		case e.lostRoot:
			w.checkLatency(c, e)
		case e.hasArrived && w.IsBehind():
			c.add(reset.KeepaliveOverdue, e)
		case e.hasArrived:
			w.ReportSign(reset.ArrivalUnconfirmed, e.s, nil)
		default:
			w.checkKeepalive(c, e)
		}
	}
	clear(*slot)
	*slot = (*slot)[:0]
}

// watchRelay has a path tested on which a packet is about to be relayed, if the client has long been silent there.
func (w *worker) watchRelay(s *session.Session, at *session.Path) {
	if w.Now-at.Heard.Load() > relayUnheard {
		w.requestDoubt(s, at)
	}
}

func (w *worker) requestDoubt(s *session.Session, at *session.Path) {
	last := at.Echoed.Load()
	if w.Now-last > doubtEvery && w.mayDoubt(s, at) && at.Echoed.CompareAndSwap(last, w.Now) {
		w.request(request{s: s, at: at})
	}
}

// mayDoubt reports whether a path can be tested, and has not failed already. Clients before 1.10.3 test their paths by themselves.
func (w *worker) mayDoubt(s *session.Session, at *session.Path) bool {
	usable := at.Confirmed.Load() && !at.TCP && !at.Unanswered() && !s.Leaves(at, w.Now)
	return usable && s.Settled() && w.TestsPaths() && w.IsClient(s) && !w.IsBehind()
}

// doubt begins to test a path.
func (w *worker) doubt(c *checks, s *session.Session, at *session.Path) {
	if w.mayDoubt(s, at) {
		w.echoDoubted(c, check{s: s, doubted: at, sinceMs: w.Now})
	}
}

func (w *worker) echoDoubted(c *checks, e check) {
	e.echoes++
	w.Inc(PathChecks)
	w.EchoAsRelayed(e.s, e.doubted)
	patience := max(leastPatient, 2*int64(e.doubted.RTT.Load()))
	if e.echoes >= session.DoubtAfter && c.silence.IsWidespread(w.Now) { // a member that is short of CPU must not add to its load
		patience = max(patience, doubtEvery)
	}
	c.add(patience, e)
}

func (w *worker) checkPath(c *checks, e check) {
	s, at := e.s, e.doubted
	present := s.BestFor(at.Addr.Addr()).Load()
	heard := at.Heard.Load() >= e.sinceMs || present != nil && present.Heard.Load() >= e.sinceMs
	isWidespread := c.silence.IsWidespread(w.Now)
	switch {
	case heard && (isWidespread || w.IsBehind()): // the loss was not on the client's line
	case heard:
		s.NoteEchoes(e.echoes)
	case at.Unanswered() || w.Fenced.Load() || s.Leaves(at, w.Now): // the answer no longer matters
	case w.IsBehind(): // it may have been lost here. The cause of the test recurs
	case e.echoes < s.EchoesNeeded(), isWidespread && w.Now-e.sinceMs < reset.Patience:
		w.echoDoubted(c, e)
	default:
		w.Inc(PathsBroken)
		at.Missed.Store(session.DoubtAfter)
		w.Revoke(s.ID.Address)
		if !w.trySibling(c, s, at) {
			w.askPastRelay(s, at)
			w.resetElsewhere(s, at)
		}
	}
}

// trySibling moves relays to a path of the same family that was heard later than a broken one, and tests it. A client that has restarted
// has such a path. trySibling reports whether there was one.
func (w *worker) trySibling(c *checks, s *session.Session, broken *session.Path) bool {
	sibling := s.HeardSince(!broken.Addr.Addr().Is4(), broken.Heard.Load()+1)
	if sibling == nil || sibling.Unanswered() {
		return false
	}
	w.SwitchTo(s, sibling)
	w.doubt(c, s, sibling)
	return true
}

// resetElsewhere has a client reset on another path, because it no longer answers on at. Its partners are reset, too: nothing else
// would take them off their direct paths if it has lost a family, or comes back with other ports.
func (w *worker) resetElsewhere(s *session.Session, at *session.Path) {
	peer, v6 := s.ID.Address, !at.Addr.Addr().Is4()
	switch member := w.MemberOf(peer, !v6); {
	case member == 0:
		if standby := w.standbys.Choose(s, at); standby != 0 {
			w.SendSign(standby, reset.Sign{Device: peer, Reason: reset.PathBroken, IsIPv6: v6})
			w.SendPartners(standby, s)
		}
		w.roots.AskToReset(peer)
	case member != w.Member:
		w.SendSign(member, reset.Sign{Device: peer, Reason: reset.PathBroken, IsIPv6: !v6})
	default:
		if other := session.Live(s.Family(!v6), w.Now); other != nil {
			w.ReportSign(reset.FamilyBroken, s, other)
		}
	}
	w.reportToPartners(reset.PeerSilent, s)
}
