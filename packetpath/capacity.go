package packetpath

import (
	"math"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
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
func (w *worker) addSession(s *session, from origin, isHello bool) *session {
	r := w.root
	if added := r.sessions.insert(s); added != nil {
		return added
	}
	isOwn, victim := r.view.State().IsOwn(s.id.Address), w.strangerToEvict()
	isOffline := victim != nil && w.now-victim.heard.Load() >= stillOnline
	if !isOffline {
		w.limitedAt(LimitSessions, from)
	}
	switch {
	case victim != nil && (isOffline || isOwn || isHello):
		w.endSession(victim)
	case !isOwn:
		return nil
	}
	// Own devices may have gone beyond the limit, or another worker may have evicted the same stranger.
	if victim != nil && int64(r.sessions.len()) >= r.sessions.limit() {
		if second := w.strangerToEvict(); second != nil {
			w.endSession(second)
		}
	}
	return r.sessions.insertUpTo(s, math.MaxInt64)
}

// strangerToEvict returns the session of a stranger that was heard long ago compared with some others, or nil if it finds none.
func (w *worker) strangerToEvict() (victim *session) {
	state := w.root.view.State()
	var victimRank int64
	read, found := 0, 0
	for s := range w.root.sessions.from(w.random.Uint64()) {
		read++
		if !s.isForOther() && !state.IsOwn(s.id.Address) {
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
func (w *worker) evictionRank(s *session) int64 {
	var words table.Words
	if w.root.view.PeerHot(s.id.Address, &words) {
		return s.heard.Load()
	}
	return s.heard.Load() + stillOnline
}

// recordIfOwn reports a device to the log that found no room there as a stranger, and has been authorized since.
func (w *worker) recordIfOwn(s *session) {
	if !s.marks.has(markUnrecorded) || !w.root.view.State().IsOwn(s.id.Address) {
		return
	}
	s.marks.set(markUnrecorded, false)
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		w.placeAll(s)
	}
}

// subscribe adds a multicast subscription. Own devices may use twice the room that strangers can fill. They have a limit, too, because
// anybody can become a device of a public network.
func (w *worker) subscribe(peer vl1.Address, g vl1.Group) bool {
	groups := w.root.groups
	if groups.Like(peer, g, w.now) {
		return true
	}
	roomy := groups.limits
	roomy.PerNetwork, roomy.Total = 2*roomy.PerNetwork, 2*roomy.Total
	return w.root.view.State().IsOwn(peer) && groups.likeWithin(roomy, peer, g, w.now)
}
