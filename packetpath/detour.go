package packetpath

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A packet takes a detour if its usual way is missing or in doubt: the receiver has no path here, has stopped answering on it, or is at a
// member that is silent. The detour is the receiver's other address family, another root, or else a third member.
//
// Only a packet that comes straight from its sender takes a detour, and the detour counts as a hop. So no packet takes two.

// doubtAfter is the number of unanswered ECHOs that put a path in doubt.
const doubtAfter = 2

func (at *path) unanswered() bool { return at.missed.Load() >= doubtAfter }

// inDoubt reports whether packets on a path probably do not arrive.
func (w *worker) inDoubt(at *path) bool {
	keptOpenFor := w.root.keepWarm.Milliseconds()
	return at.unanswered() || keptOpenFor != 0 && w.now-at.heard.Load() > keptOpenFor+2*visitEvery
}

// workingPath returns the path for relays, or that of the other family if only this one answers. It returns nil if there is none.
func (s *session) workingPath(now int64) *path {
	at := s.route(now)
	if at == nil || !at.unanswered() {
		return at
	}
	if other := live(s.family(at.addr.Addr().Is4()), now); other != nil && !other.unanswered() {
		return other
	}
	return at
}

// detour sends a datagram another way, and reports whether it has dealt with it. avoid is the member that should have the receiver.
func (w *worker) detour(b []byte, hopByte int, from origin, avoid table.MemberID) bool {
	if b[hopByte]&7 != 0 {
		return false
	}
	dest := vl1.AddressFrom(b[8:])
	if w.root.upstreamOf(dest) != nil {
		return false
	}
	member := w.otherMemberOf(dest, avoid)
	if member == 0 && !w.hasRootFor(dest) {
		return avoid != w.root.member && w.viaThirdMember(dest, b, from)
	}
	if from.addr.IsValid() && !w.mayRelay(b, from) {
		w.inc(RelayLimited)
		return true
	}
	w.inc(Detours)
	if member != 0 {
		b[hopByte]++
		w.handOver(member, dest, b)
		b[hopByte]--
	}
	// The log may name a member for a family that the receiver has dropped long ago. A packet that arrives twice does less harm.
	if member == 0 || avoid == w.root.member && w.hasRootFor(dest) {
		w.pass(b, hopByte, w.around.via)
	}
	return true
}

// hasRootFor reports whether another root should get the packets for a peer. Those for strangers belong to an upstream that forwards.
func (w *worker) hasRootFor(peer vl1.Address) bool {
	u := w.root.upstream.Load()
	return w.around.hasOtherRoot() && (u == nil || !(*u).Forwards() || w.root.hasOwnPlanet(peer))
}

// otherMemberOf returns a member that has a family of a peer and is heard, but neither this one nor avoid. It returns 0 if there is none.
func (w *worker) otherMemberOf(peer vl1.Address, avoid table.MemberID) table.MemberID {
	var words table.Words
	if w.link == nil || !w.root.view.PeerHot(peer, &words) {
		return 0
	}
	for _, v6 := range [2]bool{false, true} {
		m, ok := w.root.view.State().AttachedIn(&words, v6)
		if ok && m != avoid && m != w.root.member && w.around.hears(m) {
			return m
		}
	}
	return 0
}

// viaThirdMember sends a datagram for a peer of a silent member to one that may still hear that member. The third one counts the hop.
func (w *worker) viaThirdMember(dest vl1.Address, b []byte, from origin) bool {
	if !from.addr.IsValid() {
		return false // it came from a member
	}
	state := w.root.view.State()
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == w.root.member || m.Status != fsm.StatusUp || !w.around.hears(m.ID) {
			continue
		}
		if w.mayRelay(b, from) {
			w.inc(Detours)
			w.handOver(m.ID, dest, b)
		} else {
			w.inc(RelayLimited)
		}
		return true
	}
	return false
}
