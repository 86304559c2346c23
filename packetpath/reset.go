package packetpath

import (
	"cmp"
	"net/netip"
)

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
	// A partner that restarts or loses a family has its own limit, so that it cannot delay the reset for one that roams.
	retestRate  = 1.0 / 8
	retestBurst = 8
)

// pathReset is the reset of one address family of a peer.
type pathReset struct {
	s               *session
	v6              bool
	bothFamilies    bool
	on              *path // the path of a knock; nil: the one that relays use
	step            resetStep
	triesLeft       int
	beganMs, sentMs int64
	restsUntilMs    int64 // of an idle one

	hellosMs *int64 // when the peer last got the HELLOs of a reset; the entries of its two families share it
	wasEarly bool   // the last HELLOs of this entry followed others within probeGap

	// Reasons for another reset, which came up after the last one began.
	wantsReset, wantsRetest bool
}

// resetStep is what a reset waits for.
type resetStep uint8

const (
	resetIdle    resetStep = iota // the end of its pause
	resetAsking                   // the answer to an ECHO, before it sends the HELLOs
	resetSending                  // the answers to the HELLOs
)

func (r *pathReset) wanted() bool { return r.wantsReset || r.wantsRetest }

// mayHaveLostPaths reports whether the peer may have stopped using direct paths that work. Its partners drop the ECHOs of a reset that
// closely follows another one. An introduction does not always help then: while a path to a partner is alive, though unused, a client
// learns no other port of that partner on the same socket. Only another reset tests that path again.
func (r *pathReset) mayHaveLostPaths() bool { return r.wasEarly && r.s.hasPartners() }

// rests reports whether a tick can pass the reset over. After a power failure thousands wait, and each look at a session misses the cache.
func (r *pathReset) rests(now int64) bool { return r.step == resetIdle && now < r.restsUntilMs }

// allowed takes a token for a reset that is wanted, and reports whether there was one.
func (r *pathReset) allowed(now int64) bool {
	if !r.wanted() || now-r.beganMs < resetPause {
		return false
	}
	limits := r.s.partnersOrNew()
	return r.wantsRetest && limits.retests.Take(now, 1, retestRate, retestBurst) ||
		r.wantsReset && limits.resets.Take(now, 1, resetRate, resetBurst)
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
	r := &pathReset{s: s, v6: key.v6}
	if other := b.resets[peerFamily{key.peer, !key.v6}]; other != nil && other.s == s {
		r.hellosMs = other.hellosMs
	} else {
		r.hellosMs = new(int64)
	}
	b.resets[key] = r
	return r
}

// resetNow resets a peer that has roamed. Its address of the other family has probably changed, too.
func (w *worker) resetNow(b *roamBook, s *session, at *path) {
	if r := w.resetOf(b, s, at); r != nil {
		r.on, r.bothFamilies = nil, true
		w.beginReset(r, at)
	}
}

// knock resets a peer in both families, on a path that may be new to both sides. The peer learns the path, and drops all that are dead.
// Unlike a redirect, this has no limit at the client.
func (w *worker) knock(b *roamBook, s *session, at *path) {
	r := w.resetOf(b, s, at)
	if r == nil {
		return
	}
	s.called.set(w.now)
	r.on, r.bothFamilies = s.adopt(at, w.now), true
	w.beginReset(r, r.on)
}

// knockIfAnswered knocks when the peer has answered an ECHO that revives nothing. A member that can send but not receive would otherwise
// bring the peer back to a dead path.
func (w *worker) knockIfAnswered(b *roamBook, s *session, at *path) {
	r := w.resetOf(b, s, at)
	if r == nil {
		return
	}
	r.on, r.bothFamilies = at, true
	w.beginAsking(r, at)
}

func (w *worker) beginAsking(r *pathReset, at *path) {
	r.wantsReset, r.wantsRetest, r.step = false, false, resetAsking
	r.triesLeft, r.beganMs = resetTries, w.now
	w.askBeforeReset(r, at)
}

func (w *worker) askBeforeReset(r *pathReset, at *path) {
	r.triesLeft, r.sentMs = r.triesLeft-1, w.now
	w.echoAsRelayed(r.s, at)
}

// adopt returns the path of the session with the origin of at, which may be the path of a standby. A new one is not confirmed.
func (s *session) adopt(at *path, now int64) *path {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, _ := s.pathOrNew(at.origin, now)
	if p != at {
		p.heard.Store(max(p.heard.Load(), at.heard.Load()))
		p.earn(maxCredit) // its address has answered on at
	}
	return p
}

// retest resets a peer in both families because of a partner, as soon as the limits allow.
func (w *worker) retest(b *roamBook, s *session) {
	at := s.workingPath(w.now)
	if at == nil || at.tcp {
		return
	}
	if r := w.resetOf(b, s, at); r != nil {
		r.wantsRetest, r.bothFamilies = true, true
		w.advanceReset(r)
	}
}

// resetSoon resets a peer whose partner has roamed, as soon as the limits allow.
func (w *worker) resetSoon(b *roamBook, s *session, at *path) {
	if r := w.resetOf(b, s, at); r != nil {
		r.wantsReset = true
		w.advanceReset(r)
	}
}

// advanceReset begins or repeats a reset if that is due, and reports whether the entry is no longer needed.
func (w *worker) advanceReset(r *pathReset) (over bool) {
	at := cmp.Or(r.on, live(r.s.family(r.v6), w.now))
	if at == nil || at.tcp && r.on == nil || w.root.fenced.Load() || r.s.leaves(at, w.now) {
		return true
	}
	switch allowed := r.allowed(w.now); {
	case allowed && !r.wantsReset: // the cause of a retest may be that this member receives nothing
		w.beginAsking(r, at)
	case allowed, r.step == resetAsking && at.proved.Load() >= r.beganMs:
		w.beginReset(r, at)
	case r.step != resetIdle && w.now-r.sentMs >= resetRetry:
		w.repeatReset(r, at)
	}
	if r.step != resetIdle {
		return false
	}
	wasKnock := r.on != nil // a sweep has many, and they need no pause
	r.on, r.restsUntilMs = nil, max(r.beganMs+resetPause, w.now+resetRetry)
	return !r.wanted() && (wasKnock || w.now-r.beganMs >= resetPause)
}

// repeatReset sends again what got no answer, or ends the step.
func (w *worker) repeatReset(r *pathReset, at *path) {
	switch {
	case r.step == resetAsking && r.triesLeft > 0:
		w.askBeforeReset(r, at)
		w.askPastRelay(r.s, at)
		return
	case r.step == resetAsking:
		at.missed.Store(max(at.missed.Load(), doubtAfter))
		w.abortStalled(at)
	default:
		isAnswered := at.echoID.Load() == 0 && at.earlierID.Load() == 0 // both of the last two HELLOs
		if isAnswered && r.on != nil {
			r.s.marks.set(markOwedReset, false)
		}
		if (!isAnswered || r.mayHaveLostPaths()) && r.triesLeft > 0 && !w.isUnheardWhileClosed(at) {
			w.sendReset(r, at)
			return
		}
	}
	r.step = resetIdle
	// If HELLOs were sent, the last ones were a second ago, so all clients answer an ECHO again. If none were, this costs at most one
	// introduction for each relayed partner.
	w.allowIntroductions(r.s)
}

// isUnheardWhileClosed reports whether the log counts the endpoint of a path as closed, and the peer has not just been heard there.
// Other members then take the peer, and a HELLO from here would bring it back to the dead path.
func (w *worker) isUnheardWhileClosed(at *path) bool {
	return w.now-at.heard.Load() > resetRetry && w.root.isClosedFor(at)
}

func (w *worker) beginReset(r *pathReset, at *path) {
	if w.isUnheardWhileClosed(at) {
		w.beginAsking(r, at)
		return
	}
	r.wantsReset, r.wantsRetest, r.step = false, false, resetSending
	r.triesLeft, r.beganMs = resetTries, w.now
	w.inc(PathResets)
	w.sendReset(r, at)
}

// sendReset sends the two HELLOs. Clients ignore an address of another scope than the root's, so the first one reports the address of this
// member. It has port 0: if the second HELLO is lost, the client may pass the address on, and no peer can send to it. The client resets
// the family of the reported address, so a third HELLO between the two resets the other family.
func (w *worker) sendReset(r *pathReset, at *path) {
	r.triesLeft, r.sentMs = r.triesLeft-1, w.now
	r.wasEarly, *r.hellosMs = w.now-*r.hellosMs < probeGap, w.now
	v6 := r.v6 && !at.tcp // through TCP, clients send only to IPv4 endpoints
	if own, ok := w.root.ownEndpoint(at, v6); ok {
		w.challengeWithReport(r.s, at, netip.AddrPortFrom(own.Addr(), 0))
	}
	if other, ok := w.root.anyRootAddress(at, !v6); ok && r.bothFamilies {
		w.challengeWithReport(r.s, at, netip.AddrPortFrom(other, 0))
	}
	w.challengeWithHello(r.s, at)
}

// anyRootAddress returns an address of a family: of this member, or else of any root in the planet.
func (r *Root) anyRootAddress(at *path, v6 bool) (netip.Addr, bool) {
	if own, ok := r.ownEndpoint(at, v6); ok {
		return own.Addr(), true
	}
	if planet := r.view.State().Planet; planet != nil {
		for i := range planet.World.Roots {
			for _, endpoint := range planet.World.Roots[i].Endpoints {
				if endpoint.Addr().Is4() != v6 {
					return endpoint.Addr(), true
				}
			}
		}
	}
	return netip.Addr{}, false
}
