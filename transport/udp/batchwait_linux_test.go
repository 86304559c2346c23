package udp

import (
	"testing"
	"time"
)

// A reader sleeps only if datagrams arrive often enough to save work, and no longer than needed.
func TestPatience(t *testing.T) {
	const limit = 200 * time.Microsecond
	for _, tc := range []struct {
		perSecond    float64
		asleep       [2]float64 // share of the waits that are sleeps
		sleep        time.Duration
		fewest, most float64 // datagrams per sleep
	}{
		{perSecond: 0, asleep: [2]float64{0, 0.03}, sleep: limit},
		{perSecond: 1000, asleep: [2]float64{0, 0.03}, sleep: limit},
		{perSecond: 8000, asleep: [2]float64{0, 0.03}, sleep: limit},
		{perSecond: 15_000, asleep: [2]float64{0.9, 1}, sleep: limit, fewest: 2.5, most: 3.5},
		{perSecond: 50_000, asleep: [2]float64{0.9, 1}, sleep: limit, fewest: 8, most: 16},
		{perSecond: 100_000, asleep: [2]float64{0.9, 1}, sleep: limit / 2, fewest: 8, most: 16},
		{perSecond: 300_000, asleep: [2]float64{0.9, 1}, sleep: limit / 4, fewest: 8, most: 16},
	} {
		p := newBatchWaiter(limit)
		waits, sleeps, came, due := 100_000, 0, 0, 0.0
		for range waits {
			d := p.next()
			if d == 0 {
				continue
			}
			sleeps++
			due += tc.perSecond * d.Seconds()
			n := int(due)
			due -= float64(n)
			came += n
			p.observe(n)
		}
		if share := float64(sleeps) / float64(waits); share < tc.asleep[0] || share > tc.asleep[1] || p.sleep != tc.sleep {
			t.Errorf("%v/s: asleep in %.3f of the waits, at last for %v; want %v, %v", tc.perSecond, share, p.sleep, tc.asleep, tc.sleep)
		}
		if mean := float64(came) / float64(sleeps); tc.most > 0 && (mean < tc.fewest || mean > tc.most) {
			t.Errorf("%v/s: a sleep brings %.1f, want %v to %v", tc.perSecond, mean, tc.fewest, tc.most)
		}
	}
	if p := newBatchWaiter(0); p.next() != 0 {
		t.Error("slept without leave")
	}
}
