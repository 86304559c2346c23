package controller

import (
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath/internal/why"
)

func TestUnfinishedMeasurementEnds(t *testing.T) {
	const ms = time.Millisecond
	sampling := why.Report{Seen: why.HearsPeer, Readings: why.Readings{Sent: 1}}
	for _, c := range []struct {
		name       string
		began, now time.Duration
		goesOn     bool
	}{
		{"it has time left", 500 * ms, 2900 * ms, true},
		{"it has had its time", 500 * ms, 3000 * ms, false},
		{"it has begun late", 2600 * ms, 4100 * ms, true},
		{"the answer is due", 2600 * ms, 4200 * ms, false},
	} {
		p, o := &polling{inquiry: &inquiry{ctx: t.Context()}}, &why.Observation{Sender: sampling, Receiver: sampling}
		if !p.measure(o, c.began) {
			t.Fatalf("%s: the measurement does not begin", c.name)
		}
		if got := p.measure(o, c.now); got != c.goesOn {
			t.Errorf("%s: it goes on is %t, want %t", c.name, got, c.goesOn)
		}
	}
}
