package packetpath_test

import (
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
)

// The maintenance loop of a small member may visit a session less often than the client sends keepalives. So no visit is needed.
func TestTheSecondKeepaliveIsMissedAtAnyMoment(t *testing.T) {
	withStandbys(t, 100, func(l *lab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		for round := range 300 {
			next := time.Now().Add(13_130 * time.Millisecond) // so it meets each phase of the visits
			before := l.count(packetpath.PathChecks)
			c.sendPulse()
			c.live(6 * time.Second)
			time.Sleep(time.Until(next))
			if l.count(packetpath.PathChecks) == before {
				t.Fatalf("round %d: the path is not tested", round)
			}
		}
	})
}
