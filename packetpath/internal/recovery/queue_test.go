package recovery

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// The model of a lane is a list in the order of arrival. The values are the times at which they were added.
func TestQueueAgainstModel(t *testing.T) {
	for seed := range uint64(20) {
		random, q := rand.New(rand.NewPCG(seed, 0)), NewQueue[int64]()
		var model [LaneCount][]int64
		for now := int64(start); now < start+20*Promise; now += 100 {
			l := Lane(random.IntN(int(LaneCount)))
			if isFilling := now/(2*Promise)%2 == 0; (random.IntN(4) > 0) == isFilling {
				q.Add(l, now, now)
				model[l] = append(model[l], now)
			} else if len(model[l]) > 0 {
				if got := q.Take(l); got != model[l][0] {
					t.Fatalf("seed %d: took %d from lane %d, want %d", seed, got, l, model[l][0])
				}
				model[l] = model[l][1:]
			}

			overdue, longest := overdueIn(model[:], now)
			if n, ms := q.Overdue(now); n != overdue || ms != longest || q.Len(l) != len(model[l]) {
				t.Fatalf("seed %d: %d are overdue, for up to %d ms, and lane %d has %d; want %d, %d and %d",
					seed, n, ms, l, q.Len(l), overdue, longest, len(model[l]))
			}
		}
	}
}

func overdueIn(lanes [][]int64, now int64) (n int, longest int64) {
	for _, lane := range lanes {
		for _, added := range lane {
			if now-added > Promise {
				n, longest = n+1, max(longest, now-added)
			}
		}
	}
	return n, longest
}

func TestQueueDropsNothing(t *testing.T) {
	const values = 50 * laneSize
	q := NewQueue[int]()
	for i := range values {
		q.Add(Unserved, i, start)
	}
	for i := range values {
		if got := q.Take(Unserved); got != i {
			t.Fatalf("value %d is %d", i, got)
		}
	}
	if size := cap(q.lanes[Unserved].entries); size > laneSize {
		t.Errorf("the empty lane keeps room for %d entries", size)
	}
}

func TestQueueAllocatesNothing(t *testing.T) {
	q := NewQueue[int]()
	addAndTake := func() {
		q.Add(DirectPath, 0, start)
		q.AddToBatch(DirectPath, 0, start)
		q.Take(DirectPath)
		q.Take(DirectPath)
	}
	if n := testing.AllocsPerRun(2*laneSize, addAndTake); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestABatchWakesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue[int]()
		for batch := range 3 {
			opened := time.Now()
			q.AddToBatch(Prompt, 0, start)
			time.Sleep(batchFor / 2)
			q.AddToBatch(Prompt, 0, start)
			<-q.Ready()
			if waited := time.Since(opened); waited != batchFor {
				t.Errorf("batch %d is ready after %v, want %v", batch, waited, batchFor)
			}
			select {
			case <-q.Ready():
				t.Errorf("batch %d wakes twice", batch)
			case <-time.After(time.Second):
			}
		}
	})
}

func TestOtherValuesDoNotWaitForABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, opened := NewQueue[int](), time.Now()
		q.AddToBatch(Prompt, 0, start)
		q.Add(Calls, 0, start)
		<-q.Ready()
		if waited := time.Since(opened); waited != 0 {
			t.Errorf("the queue is ready after %v, want at once", waited)
		}
	})
}
