package packetpath

// A client that restarts keeps its first port, and chooses the others anew. A partner whose direct path went to one of those goes on
// using it, and refuses another port of the same address for 19 s. So the partners of such a client are reset.
//
// The client does not say that it has restarted. But it sends a HELLO at once from all its ports, and otherwise only every 225 s. An early
// HELLO alone is no proof: a redirect causes one, too, and then the regular one seems early. So it counts only if a port is new. If the
// HELLO goes to another member, the one that has the partners sees the pulse stop, and the log name the other.
const (
	helloEvery  = 224_000 // ms between two HELLOs of a client with a pulse, at least
	sameHello   = 1_000   // ms within which one HELLO arrives from all sockets
	movedWithin = 1_000   // ms after a pulse was overdue, in which the log shows where the client has gone
)

// noteHello handles a direct HELLO, before it is answered.
func (w *worker) noteHello(s *session, at *path) {
	p := s.partners.Load()
	if p == nil || !s.settled() || !w.testsPaths() {
		return
	}
	if since := w.now - s.lastHello(); since >= sameHello && since < helloEvery {
		p.earlyMs.Store(w.now)
	}
	if !at.confirmed.Load() && w.now-p.earlyMs.Swap(0) < sameHello {
		w.retestPartners(s)
	}
}

// lastHello returns when this member last answered a HELLO of the peer, in ms.
func (s *session) lastHello() (last int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		last = max(last, p.answered.Load())
	}
	return last
}

// noteMovedAway handles a pulse that has stopped. If another member has the client now, and nobody sent it there, it may have restarted.
func (w *worker) noteMovedAway(s *session, at *path) {
	member := w.memberOf(s.id.Address, !at.addr.Addr().Is4())
	if member != 0 && member != w.root.member && !s.leaves(at, w.now) {
		w.sendPartners(member, s)
		w.retestPartners(s)
	}
}
