package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
)

// A client that restarts keeps its first port, and chooses the others anew. A partner whose direct path went to one of those goes on
// using it, and refuses another port of the same address for 19 s. So the partners of such a client are reset.
//
// The client does not say that it has restarted. But it sends a HELLO at once, and otherwise only every 225 s, or after a redirect or a
// knock. Each HELLO leaves from all its ports, and a NAT gives an idle one a new number, so a new port alone is no proof either. A restart
// is a HELLO from a new port that is neither due nor has such a cause. The time of the regular HELLO goes to the target of a handoff. A
// member that does not know it resets the partners once without need.
//
// If the HELLO goes to another member, the one that has the partners sees the pulse stop, and the log name the other.
const (
	// The client sends its regular HELLO with its first pulse after 224 s. These ms allow for delays, and for lowBandwidthMode.
	helloDueFrom, helloDueUntil = 220_000, 227_000 + slowPulse

	sameHello   = 1_000 // ms within which one HELLO arrives from all sockets
	movedWithin = 1_000 // ms after a pulse was overdue, in which the log shows where the client has gone
	// callTakes is the time after a redirect or a knock within which the client has acted on it, in ms. It allows for a stamp's precision.
	callTakes = 2_000
)

// isUnexpectedHello reports whether a HELLO is neither a copy of the last one nor the regular one. The time of the last one is a stamp.
func isUnexpectedHello(sinceLastMs int64) bool {
	isDue := sinceLastMs >= helloDueFrom && sinceLastMs <= helloDueUntil
	return sinceLastMs >= sameHello+stampPrecision && !isDue
}

// noteHello handles a direct HELLO, before it is answered.
func (w *worker) noteHello(s *session, at *path) {
	if s.called.since(w.now) < callTakes {
		return
	}
	isUnexpected := isUnexpectedHello(s.greeted.since(w.now))
	s.greeted.set(w.now)
	p := s.partners.Load()
	inUse := s.bestFor(at.addr.Addr()).Load() // nil: the client has just arrived
	if p == nil || inUse == nil || !s.settled() || !w.testsPaths() {
		return
	}
	if isUnexpected {
		p.unexpectedMs.Store(w.now)
	}
	// All sockets send the same packet. If its first copy is not on the path in use, the others count as replays, and a new port is not
	// seen.
	mayHaveNewPort := !at.confirmed.Load() || at != inUse
	if mayHaveNewPort && w.now-p.unexpectedMs.Swap(0) < sameHello {
		w.retestPartners(s)
	}
}

// followStoppedPulse finds out where a client has gone whose pulse has stopped.
//
// If another member has the client now, and nobody sent it there, it may have restarted. If the client is still here in the log, it may
// relay through a member that does not hear it. Only a reset takes it off that path. The reset comes at once if such a member is
// known. Otherwise it waits for the next pulse, and needs a sign that the client has a path to another member.
func (w *worker) followStoppedPulse(c *checks, b *roamBook, e check) {
	s, v6 := e.s, !e.stopped.addr.Addr().Is4()
	member := w.memberOf(s.id.Address, v6)
	switch since := s.sincePulse(w.now); {
	case member == 0 || s.leaves(e.stopped, w.now):
	case member != w.root.member:
		w.sendPartners(member, s)
		w.retestPartners(s)
	case s.relaysHere(w.now):
	case w.isOutnumbered(): // the others have probably taken the client, and a reset would revive its path here
	case s.echoesNeeded() > doubtAfter: // its line loses packets, which may explain the missing pulses
	case w.otherMemberHasFailed(v6):
		w.retest(b, s)
	case !s.marks.has(marksAlsoAt):
	case since < secondPulseOverdue:
		c.add(secondPulseOverdue-since, e)
	default:
		w.retest(b, s)
	}
}

// otherMemberHasFailed reports whether another member is lost or down, or has an endpoint of a family that counts as closed.
func (w *worker) otherMemberHasFailed(v6 bool) bool {
	state := w.root.view.State()
	for i := range state.Members {
		m := &state.Members[i]
		isClosed := func(ep netip.AddrPort) bool { return ep.Addr().Is4() != v6 && !answers(state, m, ep) }
		if m.ID != w.root.member && (m.Status == fsm.StatusDown || slices.ContainsFunc(m.Endpoints, isClosed)) {
			return true
		}
	}
	return len(w.around.lost) > 0
}
