package packetpath

// A client that restarts keeps its first port, and chooses the others anew. A partner whose direct path went to one of those goes on
// using it, and refuses another port of the same address for 19 s. So the partners of such a client are reset.
//
// The client does not say that it has restarted. But it sends a HELLO at once, and otherwise only every 225 s, or after a redirect or a
// knock. Each HELLO leaves from all its ports, and a NAT gives an idle one a new number, so a new port alone is no proof either. A restart
// is an early HELLO without such a cause, from a new port. The time of the regular HELLO goes to the target of a handoff.
//
// If the HELLO goes to another member, the one that has the partners sees the pulse stop, and the log name the other.
const (
	helloEvery  = 220_000 // ms between two regular HELLOs, at least; 224 s at the client, less delays on the way
	sameHello   = 1_000   // ms within which one HELLO arrives from all sockets
	movedWithin = 1_000   // ms after a pulse was overdue, in which the log shows where the client has gone
	// callTakes is the time after a redirect or a knock within which the client has acted on it, in ms. It allows for the precision of a stamp.
	callTakes = 2_000
)

// isEarlyHello reports whether a HELLO without a known cause comes too soon after the last such one, whose time is a stamp.
func isEarlyHello(sinceLastMs int64) bool {
	return sinceLastMs >= sameHello+stampPrecision && sinceLastMs < helloEvery
}

// noteHello handles a direct HELLO, before it is answered.
func (w *worker) noteHello(s *session, at *path) {
	if s.called.since(w.now) < callTakes {
		return
	}
	isEarly := isEarlyHello(s.greeted.since(w.now))
	s.greeted.set(w.now)
	p := s.partners.Load()
	hasJustArrived := s.bestFor(at.addr.Addr()).Load() == nil
	if p == nil || hasJustArrived || !s.settled() || !w.testsPaths() {
		return
	}
	if isEarly {
		p.earlyMs.Store(w.now)
	}
	if !at.confirmed.Load() && w.now-p.earlyMs.Swap(0) < sameHello {
		w.retestPartners(s)
	}
}

// noteMovedAway handles a pulse that has stopped. If another member has the client now, and nobody sent it there, it may have restarted.
func (w *worker) noteMovedAway(s *session, at *path) {
	member := w.memberOf(s.id.Address, !at.addr.Addr().Is4())
	if member != 0 && member != w.root.member && !s.leaves(at, w.now) {
		w.sendPartners(member, s)
		w.retestPartners(s)
	}
}
