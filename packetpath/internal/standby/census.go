package standby

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// The maintenance loop visits each session every five seconds, and counts them on its way. So no status has to walk them.

// Census has the counts of one round of visits.
type Census struct {
	forOthers      int // sessions that exist only because of another member
	relaying       int // devices whose keepalives come here
	withoutStandby int // those of them for which no standby has confirmed that it reaches them
}

// Count adds a session.
func (c *Census) Count(s *session.Session, now int64) {
	switch at := s.Best.Load(); {
	case s.IsForOther():
		c.forOthers++
	case at != nil && !at.TCP && s.RelaysHere(now):
		c.relaying++
		if s.ReadyStandby.Load() == 0 {
			c.withoutStandby++
		}
	}
}

// lacksStandbys reports whether more devices lack a standby than those that have just come, or whose NAT admits none.
func (c *Census) lacksStandbys() bool {
	const leastDevices, leastOneIn = 50, 10
	return c.withoutStandby >= leastDevices && c.withoutStandby*leastOneIn >= c.relaying
}

// standbyLack is a time in which many devices of this member have no standby.
type standbyLack struct {
	Census
	sinceMs int64
}

// lackReportedAfter is the time, in ms, after which a lack of standbys is no longer the normal state after a start or a failover.
const lackReportedAfter = 120_000

// EndCensus publishes the counts of a round.
func (w *Worker) EndCensus(c Census) {
	w.Sessions.ForOthers.Store(int64(c.forOthers))
	if !c.lacksStandbys() || !w.needsStandbys(w.View.State()) {
		w.lack.Store(nil)
		return
	}
	lack := &standbyLack{c, w.Now}
	if before := w.lack.Load(); before != nil {
		lack.sinceMs = before.sinceMs
	}
	w.lack.Store(lack)
}

// needsStandbys reports whether only standbys could bring the devices of this member to another one, and would confirm that they can.
func (w *Worker) needsStandbys(state *fsm.State) bool {
	hasStandbys := w.TestsPaths() && placement.OthersUp(state, w.Member) > 0 && state.Feature() >= readyStandbyLevel
	return hasStandbys && !w.Around.HasOtherRoot()
}

// SlowToFailOver returns how many devices of this member would need minutes to fail over, and how many it serves. Both are 0 unless that
// has concerned many devices for some time.
func (r *Standbys) SlowToFailOver() (slow, all int) {
	lack := r.lack.Load()
	if lack == nil || r.shared.Clock()-lack.sinceMs < lackReportedAfter {
		return 0, 0
	}
	return lack.withoutStandby, lack.relaying
}
