package packetpath

import "testing"

func TestOnlyAFloodMakesIdentitiesStale(t *testing.T) {
	const now = 100_000
	for name, c := range map[string]struct {
		arrived, overflowed int64
		want                bool
	}{
		"a burst that fits":      {now - 9000, 0, false},
		"fresh in a flood":       {now - 900, now, false},
		"old in a flood":         {now - 1100, now, true},
		"old after a past flood": {now - 9000, now - 1100, false},
	} {
		var q queues
		q.noteOverflow(c.overflowed)
		if got := q.isStale(&job{atMs: c.arrived}, now); got != c.want {
			t.Errorf("%s: stale is %v", name, got)
		}
	}
}
