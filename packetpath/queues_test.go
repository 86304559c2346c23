package packetpath_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
)

// A member that can admit 100 devices a second gets 400. Those that it admits must be answered before they ask elsewhere, and the others
// must cost it no session.
func TestAFloodOfKnownDevicesIsAnsweredSoonOrNotAtAll(t *testing.T) {
	const capacity, offered, seconds = 100, 400, 12
	roomy := func(o *packetpath.Options) { o.Limits.MaxSessions = 2 * offered * seconds }
	inLab(t, roomy, func(l *lab) {
		l.root.LimitAdmissions(capacity)
		var crowd []*client
		for i := range offered * seconds {
			crowd = append(crowd, l.syntheticClient(i, fmt.Sprintf("10.%d.%d.1:40000", 50+i/250, i%250)))
		}
		answeredBefore := 0
		for i, c := range crowd {
			if i == offered*(seconds-2) {
				answeredBefore = l.count(packetpath.HelloAnswered)
			}
			c.hello(nil)
			time.Sleep(time.Second / offered)
		}
		if n := l.count(packetpath.HelloAnswered) - answeredBefore; n < 2*capacity*9/10 || n > 2*capacity*11/10 {
			t.Errorf("%d devices were answered in the last two seconds, want about %d", n, 2*capacity)
		}

		time.Sleep(1100 * time.Millisecond)
		answered, dropped, stats := l.count(packetpath.HelloAnswered), l.count(packetpath.KnownDropped), l.root.Stats()
		if answered+dropped != len(crowd) || stats.Sessions != answered {
			t.Errorf("a second after the last of %d devices, %d are answered, %d are refused, and %d have a session",
				len(crowd), answered, dropped, stats.Sessions)
		}
		for _, c := range crowd[len(crowd)-offered:] {
			if _, isAdmitted := l.root.Peer(c.ID.Address); !isAdmitted {
				c.attach()
				return
			}
		}
		t.Error("none of the last devices was refused")
	})
}
