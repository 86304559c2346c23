package core

import (
	"maps"
	"slices"
	"sync"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// changedSessions are the sessions with a new path since [Shared.TrackChanges].
type changedSessions struct {
	mu  sync.Mutex // guards all
	all map[vl1.Address]*session.Session
}

// TrackChanges begins to note the sessions that get a new path.
func (r *Shared) TrackChanges() {
	r.changed.Store(&changedSessions{all: map[vl1.Address]*session.Session{}})
}

// NoteChange notes that a session has a new path, if changes are tracked.
func (r *Shared) NoteChange(s *session.Session) {
	if c := r.changed.Load(); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.all[s.ID.Address] = s
	}
}

// Changes returns the sessions with a new path since [Shared.TrackChanges].
func (r *Shared) Changes() []*session.Session {
	c := r.changed.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.all))
}
