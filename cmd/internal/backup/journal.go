package backup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

// The journal keeps journalSize bytes. For a moment it keeps more, so that a large import reaches the copies, too.
const (
	journalSize  = 8 << 20
	journalBurst = 96 << 20
	burstFor     = 30 * time.Second
)

// gatherFor lets the answer to a change go first, and one wake-up serve several changes.
const gatherFor = 20 * time.Millisecond

// position is a state in the row of changes.
type position struct {
	index uint64
	mark  fsm.Mark
}

// change is a delta, and when this member got it.
type change struct {
	fsm.Delta
	arrived time.Time
}

// journal has the latest changes, in memory. Every member keeps one, so a new leader continues where the old one has ended.
type journal struct {
	feed   *fsm.Feed
	taking sync.Mutex // guards last; it comes before mu
	deltas *fsm.Deltas

	mu        sync.Mutex // guards the following fields
	start     position   // the state before the first change
	startTime int64      // of that state, in ms since 1970
	changes   []change
	size      int
	grown     chan struct{} // closed and replaced with each change
}

// newJournal returns a journal with the changes that the feed has.
func newJournal(feed *fsm.Feed) *journal {
	j := &journal{feed: feed, grown: make(chan struct{})}
	j.take()
	return j
}

// follow fills the journal until ctx ends.
func (j *journal) follow(ctx context.Context) {
	tick := time.NewTicker(burstFor)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			j.update(func() {})
		case <-j.feed.Ready():
			wait.For(ctx, gatherFor)
			j.take()
		}
	}
}

// take adds the changes that the feed has. Afterwards the journal has all that any earlier view has shown.
func (j *journal) take() {
	j.taking.Lock()
	defer j.taking.Unlock()
	states, missed := j.feed.Take()
	if missed {
		first := states[0]
		j.deltas, states = fsm.NewDeltas(first), states[1:]
		start := position{first.Index, first.Mark()}
		j.update(func() { j.start, j.startTime, j.changes, j.size = start, first.Time, nil, 0 })
	}
	var added []change
	size, now := 0, time.Now()
	for _, next := range states {
		if d := j.deltas.To(next); d.Before != d.After {
			added, size = append(added, change{d, now}), size+d.Size()
		}
	}
	if len(added) > 0 {
		j.update(func() { j.changes, j.size = append(j.changes, added...), j.size+size })
	}
}

// update changes the journal, drops what does not fit any more, and wakes the readers.
func (j *journal) update(edit func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	edit()
	dropped := 0
	for ; j.size > journalBurst || j.size > journalSize && time.Since(j.changes[dropped].arrived) > burstFor; dropped++ {
		old := &j.changes[dropped]
		j.start, j.startTime, j.size = position{old.Index, old.After}, old.Time, j.size-old.Size()
	}
	clear(j.changes[:dropped])
	j.changes = j.changes[dropped:]
	close(j.grown)
	j.grown = make(chan struct{})
}

// bounds returns the states before the first change and after the last.
func (j *journal) bounds() (start, end position) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := len(j.changes); n > 0 {
		return j.start, position{j.changes[n-1].Index, j.changes[n-1].After}
	}
	return j.start, j.start
}

// markAt returns the mark of the state at an index that the log has reached. known is false if that is before the journal.
func (j *journal) markAt(index uint64) (mark fsm.Mark, known bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if next := j.firstAfter(index); next > 0 {
		return j.changes[next-1].After, true
	}
	return j.start.mark, index >= j.start.index
}

// continues reports whether the journal has all changes after a state. It may begin later, if nothing has changed in between.
func (j *journal) continues(p position) bool {
	j.mu.Lock()
	if p.index < j.start.index && p.mark == j.start.mark {
		j.start.index = p.index
	}
	j.mu.Unlock()
	mark, known := j.markAt(p.index)
	return known && mark == p.mark
}

// around returns the last change up to an index, and the first one after it. Either may be nil.
func (j *journal) around(index uint64) (last, next *fsm.Delta) {
	j.mu.Lock()
	defer j.mu.Unlock()
	at := j.firstAfter(index)
	if at > 0 {
		last = new(j.changes[at-1].Delta)
	}
	if at < len(j.changes) {
		next = new(j.changes[at].Delta)
	}
	return last, next
}

// timeAt returns when the state at an index came about, or the zero time if that is before the journal.
func (j *journal) timeAt(index uint64) time.Time {
	j.mu.Lock()
	defer j.mu.Unlock()
	if next := j.firstAfter(index); next > 0 {
		return time.UnixMilli(j.changes[next-1].Time)
	} else if index < j.start.index || j.startTime == 0 {
		return time.Time{}
	}
	return time.UnixMilli(j.startTime)
}

// firstAfter needs mu.
func (j *journal) firstAfter(index uint64) int {
	at, _ := slices.BinarySearchFunc(j.changes, index+1, func(c change, index uint64) int { return cmp.Compare(c.Index, index) })
	return at
}

// after returns the changes after an index, and a channel that is closed when there may be more. whole is false if some are gone.
func (j *journal) after(index uint64) (changes []change, more <-chan struct{}, whole bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.changes[j.firstAfter(index):]), j.grown, index >= j.start.index
}
