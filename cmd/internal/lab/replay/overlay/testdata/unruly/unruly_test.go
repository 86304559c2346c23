// Package unruly uses each part of Go that makes two runs differ, and prints a digest of the order in which things have happened.
package unruly

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

var garbage [64][]*int

func TestUnruly(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		order := sha256.New()
		note := func(values ...any) {
			mu.Lock()
			defer mu.Unlock()
			runtime.Gosched() // others must wait for the mutex
			fmt.Fprintln(order, values...)
		}
		pool := sync.Pool{New: func() any { return rand.Int() }}
		var cache weak.Pointer[[8]int]
		ctx, cancel := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		for worker := range 20 {
			child, stop := context.WithCancel(ctx)
			defer stop()
			workers.Go(func() {
				if worker%5 == 0 {
					runtime.LockOSThread()
				}
				for round := range 20 {
					time.Sleep(time.Second)
					if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(worker)), make([]byte, 1<<14), 0o600); err != nil {
						t.Error(err)
					}
					garbage[rand.IntN(len(garbage))] = make([]*int, 1<<14)
					pooled := pool.Get()
					note(worker, round, pooled, orderOfMaps(), choice(), pull(), cached(&cache))
					pool.Put(pooled)
				}
				awaitTimers(func(first bool) { note(worker, first) })
				<-child.Done()
				note(worker)
			})
		}
		time.Sleep(time.Hour)
		cancel()
		workers.Wait()
		fmt.Printf("%x\n", order.Sum(nil))
	})
}

func orderOfMaps() (order []int) {
	byKey := map[any]int{}
	byPointer := map[*[8]int]int{}
	for i := range 50 {
		byPointer[new([8]int)] = i
		byKey[new(int)] = i
		byKey[fmt.Sprint(i)] = i
		byKey[netip.AddrFrom4([4]byte{byte(i)})] = i
	}
	for _, i := range byKey {
		order = append(order, i)
	}
	for p, i := range byPointer {
		order = append(order, i, byPointer[p])
	}
	return order
}

func choice() bool {
	ready := make(chan struct{})
	close(ready)
	select {
	case <-ready:
		return true
	case <-ready:
		return false
	}
}

// awaitTimers waits for timers that are often due together. A select starts its timers in the order of their addresses.
func awaitTimers(note func(first bool)) {
	for range 20 {
		first := time.NewTicker(time.Second)
		garbage[rand.IntN(len(garbage))] = make([]*int, 1<<14)
		second, late := time.NewTicker(time.Duration(1+rand.IntN(3))*time.Second), time.NewTimer(time.Duration(rand.IntN(9000))*time.Millisecond)
		for range 5 {
			select {
			case <-first.C:
				note(true)
			case <-second.C:
				note(false)
			case <-late.C:
			}
		}
	}
}

func cached(cache *weak.Pointer[[8]int]) int {
	value := cache.Value()
	if value == nil {
		value = &[8]int{rand.Int()}
		*cache = weak.Make(value)
	}
	return value[0]
}

func pull() int {
	next, stop := iter.Pull(slices.Values(rand.Perm(3)))
	defer stop()
	first, _ := next()
	return first
}
