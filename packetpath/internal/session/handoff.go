package session

import (
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
)

// Leaving is the state of a handoff of one family, for the workers. The handoff manager writes it. A worker may only end the silence.
type Leaving struct {
	Until   atomic.Int64  // ms: until then the peer gets no answers
	To      atomic.Uint32 // the target; 0: none
	Arrived atomic.Bool   // the target reported the arrival

	Origin atomic.Pointer[Origin] // path of the redirect
}

// Leaves reports whether the peer is moving to another member, so that any packet may be the last one for this path.
func (s *Session) Leaves(at *Path, now int64) bool {
	return s.Away(at.Addr.Addr(), now) || s.Leaving[Family(at.Addr.Addr())].To.Load() != 0
}

// Away reports whether a peer is moving or has just moved in a family. A packet from here with hops 0 would make it come back.
func (s *Session) Away(a netip.Addr, now int64) bool { return now < s.Leaving[Family(a)].Until.Load() }

// EndSilenceFor ends the silence towards a peer that was sent to a member.
func (s *Session) EndSilenceFor(target table.MemberID) {
	for i := range s.Leaving {
		if l := &s.Leaving[i]; l.To.Load() == uint32(target) {
			l.Until.Store(0)
		}
	}
}

// ConsiderSoon brings the next decision about the peer forward, to the next visit of the maintenance loop or the one after it.
func (s *Session) ConsiderSoon(now int64) { s.Considered.Set(min(s.Considered.Ms(), now+newsInLog)) }

// ConsiderNotBefore postpones the next decision about the peer.
func (s *Session) ConsiderNotBefore(ms int64) {
	s.Considered.Set(max(s.Considered.Ms(), ms+StampPrecision-1))
}

// HandedTo returns the target of a handoff at which the peer has arrived, 0: none.
func (s *Session) HandedTo() table.MemberID {
	for i := range s.Leaving {
		if l := &s.Leaving[i]; l.To.Load() != 0 && l.Arrived.Load() {
			return table.MemberID(l.To.Load())
		}
	}
	return 0
}
