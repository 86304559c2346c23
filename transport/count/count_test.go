package count_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/transport/count"
)

func TestCount(t *testing.T) {
	type counters struct{ First, Second uint64 }
	var c counters
	var adding sync.WaitGroup
	for range 4 {
		adding.Go(func() {
			for range 1000 {
				atomic.AddUint64(&c.First, 1)
				atomic.AddUint64(&c.Second, 2)
				count.Load(&c)
			}
		})
	}
	adding.Wait()
	sum := counters{1, 1}
	count.Sum(&sum, &c)
	if now := count.Load(&c); now != (counters{4000, 8000}) || sum != (counters{4001, 8001}) {
		t.Errorf("%v, in all %v", now, sum)
	}
}
