package recovery

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath/internal/timing"
)

// Lane orders the devices in the [Queue].
type Lane uint8

// The lanes, the most urgent first.
const (
	Prompt     Lane = iota // steps that the pacer does not limit
	Unserved               // resets of devices that probably reach no member
	Pins                   // of stranded devices that have arrived. Without them, a device turns between two members, and each reports it
	Calls                  // of stranded devices
	Greetings              // of the devices that this member had before its start
	DirectPath             // resets of devices that probably have a dead direct path
	Network                // resets of the other devices of a network
	Precaution             // resets of devices of which most are well
	LaneCount
)

// Promise is the time within which a device should have had its turn.
const Promise = 10 * timing.Second

// batchFor is how long [Queue.AddToBatch] collects values.
const batchFor = 5 * time.Millisecond

// Queue holds what waits for the goroutine that takes the steps. It drops nothing. Any goroutine may use it.
type Queue[T any] struct {
	ready chan struct{}

	isBatchOpen atomic.Bool
	batchEnd    *time.Timer // runs while a batch is open

	mu    sync.Mutex // guards lanes
	lanes [LaneCount]lane[T]
}

// lane has its entries from the index taken on, the oldest first.
type lane[T any] struct {
	entries []entry[T]
	taken   int
}

type entry[T any] struct {
	value   T
	addedMs int64
}

// laneSize is the room that each lane has from the start, so that the packet path allocates only when very many devices fail at once.
const laneSize = 1024

// NewQueue returns an empty queue.
func NewQueue[T any]() *Queue[T] {
	q := &Queue[T]{ready: make(chan struct{}, 1)}
	for i := range q.lanes {
		q.lanes[i].entries = make([]entry[T], 0, laneSize)
	}
	q.batchEnd = time.AfterFunc(batchFor, q.closeBatch)
	q.batchEnd.Stop()
	return q
}

// Ready receives a value after something was added.
func (q *Queue[T]) Ready() <-chan struct{} { return q.ready }

// Wake makes [Queue.Ready] receive a value.
func (q *Queue[T]) Wake() {
	select {
	case q.ready <- struct{}{}:
	default: // it has one already
	}
}

// Add adds a value at the end of a lane.
func (q *Queue[T]) Add(l Lane, value T, now int64) {
	q.put(l, value, now)
	q.Wake()
}

// AddToBatch is [Queue.Add] for values that may come by the thousand in each second, and may wait for some milliseconds. All that come in
// that time wake the goroutine once, because a wake-up costs more than a step.
func (q *Queue[T]) AddToBatch(l Lane, value T, now int64) {
	q.put(l, value, now)
	if !q.isBatchOpen.Swap(true) {
		q.batchEnd.Reset(batchFor)
	}
}

func (q *Queue[T]) closeBatch() {
	q.isBatchOpen.Store(false) // first, or a value that comes in between would wake nobody
	q.Wake()
}

func (q *Queue[T]) put(l Lane, value T, now int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lanes[l].entries = append(q.lanes[l].entries, entry[T]{value, now})
}

// Len returns the number of values in a lane.
func (q *Queue[T]) Len(l Lane) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.lanes[l].entries) - q.lanes[l].taken
}

// Take removes the oldest value of a lane, which must have one.
func (q *Queue[T]) Take(from Lane) T {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := &q.lanes[from]
	value := l.entries[l.taken].value
	l.taken++
	if 2*l.taken >= len(l.entries) {
		l.entries, l.taken = slices.Delete(l.entries, 0, l.taken), 0
	}
	if len(l.entries) == 0 && cap(l.entries) > laneSize { // a backlog is over
		l.entries = make([]entry[T], 0, laneSize)
	}
	return value
}

// Overdue returns how many values have waited for longer than the [Promise], and the time of the one that has waited longest.
func (q *Queue[T]) Overdue(now int64) (n int, longest int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.lanes {
		waiting := q.lanes[i].entries[q.lanes[i].taken:]
		if late := sort.Search(len(waiting), func(i int) bool { return now-waiting[i].addedMs <= Promise }); late > 0 {
			n, longest = n+late, max(longest, now-waiting[0].addedMs)
		}
	}
	return n, longest
}
