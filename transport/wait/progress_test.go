package wait_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

func TestAwaitLastsAsLongAsTheProgress(t *testing.T) {
	for name, c := range map[string]struct {
		leftAt  func(second int) int
		seconds int
	}{
		"millions at 2000 a second": {func(s int) int { return 2_500_000 - 2000*s }, 1250},
		"one in nine seconds":       {func(s int) int { return 5 - s/9 }, 45},
		"stuck at once":             {func(int) int { return 5 }, 10},
		"stuck later":               {func(s int) int { return max(100-s, 70) }, 40},
		"devices only go offline":   {func(s int) int { return 2_500_000 - 60*s }, 10},
		"it goes up and down":       {func(s int) int { return 5 + s%2 }, 10},
		"the count is unknown":      {func(int) int { return -1 }, 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, began := wait.Progress{Patience: 10 * time.Second}, time.Now()
			seconds := func() int { return int(time.Since(began) / time.Second) }
			left := p.Await(t.Context(), time.Second, func() (int, bool) { return c.leftAt(seconds()), true })
			if seconds() != c.seconds || left != c.leftAt(c.seconds) {
				t.Errorf("%s: %d are left after %d s, want %d s", name, left, seconds(), c.seconds)
			}
		})
	}
}
