package packetpath

import "github.com/rootd/rootd/fsm"

// The maintenance loop visits each session every five seconds, and counts them on its way. So no status has to walk them.

// census has the counts of one round of visits.
type census struct {
	forOthers      int // sessions that exist only because of another member
	relaying       int // devices whose keepalives come here
	withoutStandby int // those of them for which no standby has confirmed that it reaches them
}

func (c *census) count(s *session, now int64) {
	switch at := s.best.Load(); {
	case s.isForOther():
		c.forOthers++
	case at != nil && !at.tcp && s.relaysHere(now):
		c.relaying++
		if s.readyStandby.Load() == 0 {
			c.withoutStandby++
		}
	}
}

// lacksStandbys reports whether more devices lack a standby than those that have just come, or whose NAT admits none.
func (c *census) lacksStandbys() bool {
	const leastDevices, leastOneIn = 50, 10
	return c.withoutStandby >= leastDevices && c.withoutStandby*leastOneIn >= c.relaying
}

// standbyLack is a time in which many devices of this member have no standby.
type standbyLack struct {
	census
	sinceMs int64
}

// lackReportedAfter is the time, in ms, after which a lack of standbys is no longer the normal state after a start or a failover.
const lackReportedAfter = 120_000

// endCensus publishes the counts of a round.
func (w *worker) endCensus(c census) {
	r := w.root
	r.sessions.forOthers.Store(int64(c.forOthers))
	if !c.lacksStandbys() || !w.needsStandbys(r.view.State()) {
		r.standbyLack.Store(nil)
		return
	}
	lack := &standbyLack{c, w.now}
	if before := r.standbyLack.Load(); before != nil {
		lack.sinceMs = before.sinceMs
	}
	r.standbyLack.Store(lack)
}

// needsStandbys reports whether only standbys could bring the devices of this member to another one, and would confirm that they can.
func (w *worker) needsStandbys(state *fsm.State) bool {
	hasStandbys := w.testsPaths() && othersUp(state, w.root.member) > 0 && state.Feature() >= readyStandbyLevel
	return hasStandbys && !w.around.hasOtherRoot()
}

// SlowToFailOver returns how many devices of this member would need minutes to fail over, and how many it serves. Both are 0 unless that
// has concerned many devices for some time.
func (r *Root) SlowToFailOver() (slow, all int) {
	lack := r.standbyLack.Load()
	if lack == nil || r.clock()-lack.sinceMs < lackReportedAfter {
		return 0, 0
	}
	return lack.withoutStandby, lack.relaying
}
