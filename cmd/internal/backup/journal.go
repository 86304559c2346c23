package backup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
)

// The journal keeps journalSize bytes. For a moment it keeps more, so that a large import reaches the copies, too.
const (
	journalSize  = 8 << 20
	journalBurst = 96 << 20
	burstFor     = 30 * time.Second
)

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
	last *fsm.State // belongs to [journal.take]

	mu      sync.Mutex // guards the following fields
	start   position   // the state before the first change
	changes []change
	size    int
	grown   chan struct{} // closed and replaced with each change
}

func newJournal() *journal { return &journal{grown: make(chan struct{})} }

// follow fills the journal until ctx ends.
func (j *journal) follow(ctx context.Context, feed *fsm.Feed) {
	tick := time.NewTicker(burstFor)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			j.update(func() {})
		case <-feed.Ready():
			j.take(feed)
		}
	}
}

// take adds the changes that the feed has. One goroutine at a time may call it.
func (j *journal) take(feed *fsm.Feed) {
	states, missed := feed.Take()
	if missed {
		j.last, states = states[0], states[1:]
		start := position{j.last.Index, j.last.Mark()}
		j.update(func() { j.start, j.changes, j.size = start, nil, 0 })
	}
	for _, next := range states {
		if d := j.last.DeltaTo(next); d.Before != d.After {
			j.update(func() { j.changes, j.size = append(j.changes, change{d, time.Now()}), j.size+d.Size() })
		}
		j.last = next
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
		j.start, j.size = position{old.Index, old.After}, j.size-old.Size()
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

// after returns the changes after an index, and a channel that is closed when there may be more. whole is false if some are gone.
func (j *journal) after(index uint64) (changes []change, more <-chan struct{}, whole bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	at, _ := slices.BinarySearchFunc(j.changes, index+1, func(c change, index uint64) int { return cmp.Compare(c.Index, index) })
	return slices.Clone(j.changes[at:]), j.grown, index >= j.start.index
}
