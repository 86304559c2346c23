package wait_test

import (
	"math"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

func TestBackoff(t *testing.T) {
	b := wait.Backoff{First: time.Second, Max: 5 * time.Second}
	var pause time.Duration
	for failures, want := range []time.Duration{0, time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second, 5 * time.Second} {
		if got := b.After(failures); got != want || pause != want {
			t.Errorf("after %d failures: After returns %s and Next %s, want %s", failures, got, pause, want)
		}
		pause = b.Next(pause)
	}
	if b.After(math.MaxInt) != b.Max || b.Next(math.MaxInt64) != b.Max {
		t.Error("a long outage overflows")
	}
}
