package packetpath

import "testing"

func TestWhichJobIsStale(t *testing.T) {
	const now = 100_000
	for name, c := range map[string]struct {
		arrived, flooded int64
		known, unknown   bool
	}{
		"a burst that fits":         {now - 4000, 0, false, false},
		"its client has asked anew": {now - 9000, 0, true, false},
		"fresh in a flood":          {now - 900, now, false, false},
		"old in a flood":            {now - 1100, now, true, true},
		"old after a past flood":    {now - 4000, now - 1100, false, false},
	} {
		for q, want := range map[*queue]bool{newKnownQueue(): c.known, newUnknownQueue(1): c.unknown} {
			q.floodedMs.Store(c.flooded)
			if got := q.isStale(&job{atMs: c.arrived}, now); got != want {
				t.Errorf("%s, paced is %t: stale is %t", name, q.isPaced, got)
			}
		}
	}
}
