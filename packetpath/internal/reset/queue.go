package reset

import "sync"

// Entry is a sign that waits for its decision. T identifies the device and its path to the packet path.
type Entry[T any] struct {
	Target T
	Reason Reason
	record *Record
}

// Queue holds the signs and the sweeps that wait for the goroutine that sends resets. Any goroutine may add to it.
//
// It drops nothing. A device waits at most once for each reason, so the number of devices bounds its size.
type Queue[T any] struct {
	ready chan struct{}

	mu    sync.Mutex // guards the rest
	lanes [urgencyCount]lane[T]
	sweep Set
}

// lane has the entries of one urgency, the oldest first.
type lane[T any] struct {
	entries []Entry[T]
	taken   int
}

// laneSize is the room that each lane has from the start, so that the packet path allocates only when very many devices fail at once.
const laneSize = 2048

// NewQueue returns an empty queue.
func NewQueue[T any]() *Queue[T] {
	q := &Queue[T]{ready: make(chan struct{}, 1)}
	for i := range q.lanes {
		q.lanes[i].entries = make([]Entry[T], 0, laneSize)
	}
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

// Add adds a sign, unless the device with that record already waits for the same reason.
func (q *Queue[T]) Add(record *Record, target T, r Reason) {
	if Set(record.queued.Or(uint32(r.Set())))&r.Set() != 0 {
		return
	}
	q.mu.Lock()
	l := &q.lanes[r.Rule().Urgency]
	l.entries = append(l.entries, Entry[T]{Target: target, Reason: r, record: record})
	q.mu.Unlock()
	q.Wake()
}

// Take removes the oldest entry of the highest urgency, unless that is less urgent than least.
func (q *Queue[T]) Take(least Urgency) (e Entry[T], ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for urgency := range least + 1 {
		if l := &q.lanes[urgency]; l.taken < len(l.entries) {
			e = l.take()
			e.record.queued.And(^uint32(e.Reason.Set()))
			return e, true
		}
	}
	return e, false
}

func (l *lane[T]) take() Entry[T] {
	e := l.entries[l.taken]
	l.entries[l.taken] = Entry[T]{}
	l.taken++
	if 2*l.taken >= len(l.entries) {
		l.compact()
	}
	return e
}

// compact moves the entries to the start, and gives up the memory of a large backlog when that is over.
func (l *lane[T]) compact() {
	left := copy(l.entries, l.entries[l.taken:])
	clear(l.entries[left:])
	l.entries, l.taken = l.entries[:left], 0
	if left == 0 && cap(l.entries) > laneSize {
		l.entries = make([]Entry[T], 0, laneSize)
	}
}

// Len returns the number of entries.
func (q *Queue[T]) Len() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.lanes {
		n += len(q.lanes[i].entries) - q.lanes[i].taken
	}
	return n
}

// AddSweep asks for a sign for each device of the member.
func (q *Queue[T]) AddSweep(r Reason) {
	if isSwitchedOff(r) { // it would take the place of a lesser sweep
		return
	}
	q.mu.Lock()
	q.sweep |= r.Set()
	q.mu.Unlock()
	q.Wake()
}

// CancelSweeps removes the sweeps that wait.
func (q *Queue[T]) CancelSweeps() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sweep = 0
}

// HasSweep reports whether a sweep waits.
func (q *Queue[T]) HasSweep() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.sweep != 0
}

// TakeSweep removes the sweeps that wait, and returns the one that includes all of them and those in running. One must wait.
func (q *Queue[T]) TakeSweep(running Set) Reason {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.sweep | running
	q.sweep = 0
	widest := all.First()
	for r := range all.Each {
		if r.Rule().Scope > widest.Rule().Scope {
			widest = r
		}
	}
	return widest
}
