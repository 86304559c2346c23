package fsm

import (
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
)

// Feed delivers the state after each entry that has changed what a [Delta] carries. It never makes the log wait: if its reader falls too
// far behind, it drops states, and says so.
type Feed struct {
	fsm   *FSM
	last  deltaVersion // belongs to the goroutine that applies entries
	ready chan struct{}

	mu     sync.Mutex // guards the following fields
	states []*State
	missed bool
}

// maxFeed is how many states wait for the reader. Each keeps some kilobytes of the networks alive.
const maxFeed = 4096

// deltaVersion is cheap to compare, and changes with everything that a [Delta] carries.
type deltaVersion struct {
	networks      *network.Set
	planet        *Planet
	settings      *KeyValue
	documents     *Document
	records       *record.Set
	mode          AccessMode
	access, audit sum
	offsets       Offsets
}

func (s *State) deltaVersion() deltaVersion {
	return deltaVersion{
		s.Networks, s.Planet, first(s.Settings.explicit), first(s.Documents), s.storedRecords(),
		s.Access.Mode, s.Access.sum, s.Audit.sum, s.Offsets,
	}
}

// first identifies a list that is replaced with each change.
func first[T any](list []T) *T {
	if len(list) == 0 {
		return nil
	}
	return &list[0]
}

// Follow starts the feed, of which there is one at a time. It begins with the present state. Call [Feed.Stop] at the end. Any goroutine.
func (f *FSM) Follow() *Feed {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.feed = &Feed{fsm: f, ready: make(chan struct{}, 1)}
	f.feed.add(&f.st, true)
	return f.feed
}

// Stop ends the feed.
func (d *Feed) Stop() {
	d.fsm.mu.Lock()
	defer d.fsm.mu.Unlock()
	if d.fsm.feed == d {
		d.fsm.feed = nil
	}
}

// Ready receives a value when [Feed.Take] has states.
func (d *Feed) Ready() <-chan struct{} { return d.ready }

// Take returns the states since the last call. missed reports that states before the first of them were not delivered.
func (d *Feed) Take() (states []*State, missed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	states, missed = d.states, d.missed
	d.states, d.missed = nil, false
	return states, missed
}

// add takes the state after an entry, or after a jump over several. d may be nil.
func (d *Feed) add(s *State, jumped bool) {
	if d == nil || !jumped && s.deltaVersion() == d.last {
		return
	}
	d.last = s.deltaVersion()
	d.mu.Lock()
	defer d.mu.Unlock()
	if jumped || len(d.states) == maxFeed {
		d.states, d.missed = nil, true
	}
	d.states = append(d.states, new(*s))
	select {
	case d.ready <- struct{}{}:
	default:
	}
}
