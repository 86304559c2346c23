package judge

import (
	"testing"
	"time"
)

func TestNear(t *testing.T) {
	for _, c := range []struct {
		after  time.Duration
		near   int
		exact  bool
		missed bool
	}{
		{10 * time.Second, 0, true, false},
		{30 * time.Second, 21, false, true},
		{30 * time.Second, 22, true, false},
		{time.Minute, 23, false, false},
		{time.Minute, 23, true, true},
		{2 * time.Minute, 23, false, true},
		{20 * time.Minute, 24, false, false},
	} {
		if got := Near("steering", c.after, c.near, 24, c.exact); got.Missed != c.missed {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestQuorumRoundTrip(t *testing.T) {
	fromNewYork := []time.Duration{77, 230, 127, 70, 243}
	for voters, want := range map[int]time.Duration{1: 0, 2: 70, 3: 70, 4: 77, 5: 77, 6: 127} {
		if got := QuorumRoundTrip(fromNewYork, voters); got != want {
			t.Errorf("%d voters: %d, want %d", voters, got, want)
		}
	}
}
