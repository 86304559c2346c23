package packetpath

import (
	"math"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// Strangers must not keep the cluster's own devices out of a full member. An invited device is a stranger itself until it has asked for its
// network, so the HELLO of any new device replaces the session of a stranger.

const (
	evictionSample = 8    // strangers of which the one that was heard least recently is evicted
	evictionSearch = 1024 // sessions that the search for them reads at most

	// stillOnline is the silence, in ms, below which an evicted peer counts as online. One that is online answers an ECHO every 25 s.
	stillOnline = 60_000
)

// addSession adds s, or returns the present session of its address. It returns nil if there is no room.
//
// A stranger replaces one that is online only by a HELLO. Clients send other packets every few seconds, and would replace each other
// thousands of times a second.
func (w *worker) addSession(s *session.Session, from session.Origin, isHello bool) *session.Session {
	if added := w.Sessions.Insert(s); added != nil {
		return added
	}
	isOwn, victim := w.View.State().IsOwn(s.ID.Address), w.strangerToEvict()
	isOffline := victim != nil && w.Now-victim.Heard.Load() >= stillOnline
	if !isOffline {
		w.LimitedAt(LimitSessions, from)
	}
	switch {
	case victim != nil && (isOffline || isOwn || isHello):
		w.endSession(victim)
	case !isOwn:
		return nil
	}
	// Own devices may have gone beyond the limit, or another worker may have evicted the same stranger.
	if victim != nil && int64(w.Sessions.Len()) >= w.Sessions.Limit() {
		if second := w.strangerToEvict(); second != nil {
			w.endSession(second)
		}
	}
	return w.Sessions.InsertUpTo(s, math.MaxInt64)
}

// strangerToEvict returns the session of a stranger that was heard long ago compared with some others, or nil if it finds none.
func (w *worker) strangerToEvict() (victim *session.Session) {
	state := w.View.State()
	var victimRank int64
	read, found := 0, 0
	for s := range w.Sessions.From(w.Random.Uint64()) {
		read++
		if !s.IsForOther() && !state.IsOwn(s.ID.Address) {
			found++
			if rank := w.evictionRank(s); victim == nil || rank < victimRank {
				victim, victimRank = s, rank
			}
		}
		if found == evictionSample || read == evictionSearch {
			break
		}
	}
	return victim
}

// evictionRank is lowest for the session that should go first. A peer that the log has gets a new session with its next packet. Any other
// needs a HELLO, which may be minutes away, so it stays longer.
func (w *worker) evictionRank(s *session.Session) int64 {
	var words table.Words
	if w.View.PeerHot(s.ID.Address, &words) {
		return s.Heard.Load()
	}
	return s.Heard.Load() + stillOnline
}

// recordIfOwn reports a device to the log that found no room there as a stranger, and has been authorized since.
func (w *worker) recordIfOwn(s *session.Session) {
	if !s.Marks.Has(session.MarkUnrecorded) || !w.View.State().IsOwn(s.ID.Address) {
		return
	}
	s.Marks.Set(session.MarkUnrecorded, false)
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		w.handoffs.PlaceAll(s)
	}
}
