package packetpath

import "net/netip"

// No packet makes a client drop its path to another peer. But when a root reports a change of the client's external IP address, the client
// tests all its paths of that family: each gets an ECHO, and is not used until it answers. Working paths are back after one round trip, and
// the root relays in the meantime. That is a reset.
//
// The client compares only reports that came on the same socket from the same endpoint. So the true address alone resets neither a client
// that has new sockets, nor the partner of a peer that roams. A reset is therefore two HELLOs in a row: the first reports another address,
// the second the true one.
const (
	resetTries = 3
	resetRetry = 1_000 // ms until HELLOs without an answer are sent again

	// Any peer can become a partner of another one, and roam. These limits apply to the resets that partners cause.
	resetPause = 5_000    // ms between two; a reset drops the dead paths to all partners, so the later ones can share the next
	resetRate  = 1.0 / 30 // per second
	resetBurst = 4
)

// pathReset is the reset of one address family of a peer.
type pathReset struct {
	s               *session
	v6              bool
	wanted          bool // a partner roamed after the last reset began
	bothFamilies    bool
	triesLeft       int
	beganMs, sentMs int64
}

// resetOf returns the entry for the family of a path, or nil if there are too many.
func (w *worker) resetOf(b *roamBook, s *session, at *path) *pathReset {
	key := s.familyOf(at)
	if r := b.resets[key]; r != nil && r.s == s {
		return r
	}
	if len(b.resets) >= maxRoams {
		w.inc(RoamsDropped)
		return nil
	}
	b.resets[key] = &pathReset{s: s, v6: key.v6}
	return b.resets[key]
}

// resetNow resets a peer that has roamed. Its address of the other family has probably changed, too.
func (w *worker) resetNow(b *roamBook, s *session, at *path) {
	if r := w.resetOf(b, s, at); r != nil {
		r.bothFamilies = true
		w.beginReset(r, at)
	}
}

// resetSoon resets a peer whose partner has roamed, as soon as the limits allow.
func (w *worker) resetSoon(b *roamBook, s *session, at *path) {
	if r := w.resetOf(b, s, at); r != nil {
		r.wanted = true
		w.advanceReset(r)
	}
}

// advanceReset begins or repeats a reset if that is due, and reports whether the entry is no longer needed.
func (w *worker) advanceReset(r *pathReset) (over bool) {
	at := live(r.s.family(r.v6), w.now)
	if at == nil || at.tcp || w.root.fenced.Load() || r.s.leaves(at, w.now) {
		return true
	}
	paused := w.now-r.beganMs < resetPause
	switch {
	case r.wanted && !paused && r.s.partnersOrNew().resets.Take(w.now, 1, resetRate, resetBurst):
		w.beginReset(r, at)
		return false
	case r.triesLeft == 0 || w.now-r.sentMs < resetRetry:
	case at.echoID.Load() == 0 && at.earlierID.Load() == 0: // the last two HELLOs were answered
		r.triesLeft = 0
	default:
		w.sendReset(r, at)
	}
	return !r.wanted && !paused
}

func (w *worker) beginReset(r *pathReset, at *path) {
	r.wanted, r.triesLeft, r.beganMs = false, resetTries, w.now
	w.inc(PathResets)
	w.sendReset(r, at)
}

// sendReset sends the two HELLOs. Clients ignore an address of another scope than the root's, so the first one reports the address of this
// member. It has port 0: if the second HELLO is lost, the client may pass the address on, and no peer can send to it. The client resets
// the family of the reported address, so a third HELLO between the two resets the other family.
func (w *worker) sendReset(r *pathReset, at *path) {
	r.triesLeft, r.sentMs = r.triesLeft-1, w.now
	if own, ok := w.root.ownEndpoint(at, r.v6); ok {
		w.challengeWithReport(r.s, at, netip.AddrPortFrom(own.Addr(), 0))
	}
	if own, ok := w.root.ownEndpoint(at, !r.v6); ok && r.bothFamilies {
		w.challengeWithReport(r.s, at, netip.AddrPortFrom(own.Addr(), 0))
	}
	w.challengeWithHello(r.s, at)
}
