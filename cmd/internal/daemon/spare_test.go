package daemon

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestSpareProcessors: the first identity validation adds the extra processors. They stay while validations continue, and are removed
// some time after the last one.
func TestSpareProcessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var all []int
		s := newSpare(2)
		s.base, s.set = 1, func(n int) int {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, n)
			return 0
		}
		check := func(when string, want ...int) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(all, want) {
				t.Errorf("%s: set to %v, want %v", when, all, want)
			}
		}
		s.readers(3)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.run(ctx) }()
		time.Sleep(time.Hour)
		check("before the first validation", 4)
		for range 100 {
			s.want()
			time.Sleep(10 * time.Second)
		}
		check("during validations", 4, 6)
		time.Sleep(2 * spareFor)
		check("after the last validation", 4, 6, 4)
		s.want()
		check("at the next validation", 4, 6, 4, 6)
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
