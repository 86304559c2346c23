package packetpath

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// A packet takes a detour if its usual way is missing or in doubt: the receiver has no path here, has stopped answering on it, or is at a
// member that is silent. The detour is the receiver's other address family, another root, or else a third member.
//
// Only a packet that comes straight from its sender takes a detour, and the detour counts as a hop. So no packet returns to another root.
// But that root does not know which member here has the family that works. So a copy of a packet with one hop goes to the other family.

// inDoubt reports whether packets on a path probably do not arrive.
func (w *worker) inDoubt(at *session.Path) bool {
	keptOpenFor := w.KeepWarm.Milliseconds()
	return at.Unanswered() || (keptOpenFor != 0 && w.Now-at.Heard.Load() > keptOpenFor+2*core.VisitEvery)
}

// detour sends a datagram another way, and reports whether it has dealt with it. avoid is the member that should have the receiver.
func (w *worker) detour(b []byte, hopByte int, from session.Origin, avoid table.MemberID) bool {
	hops, dest := b[hopByte]&7, vl1.AddressFrom(b[8:])
	if hops > 1 || w.root.upstreamOf(dest) != nil {
		return false
	}
	member := w.otherMemberOf(dest, avoid)
	if hops == 1 {
		if member != 0 && (!from.Addr.IsValid() || w.mayRelay(b, from)) {
			w.Inc(Detours)
			w.toOtherFamily(member, dest, b, hopByte)
		}
		return false
	}
	if member == 0 && !w.hasRootFor(dest) {
		return avoid != w.Member && w.viaThirdMember(dest, b, from)
	}
	if from.Addr.IsValid() && !w.mayRelay(b, from) {
		w.Inc(RelayLimited)
		return true
	}
	w.Inc(Detours)
	if member != 0 {
		w.toOtherFamily(member, dest, b, hopByte)
	}
	// The log may name a member for a family that the receiver has dropped long ago. A packet that arrives twice does less harm.
	if member == 0 || (avoid == w.Member && w.hasRootFor(dest) && !w.isThirdMember(dest, from)) {
		w.pass(b, hopByte, w.Around.Via)
	}
	return true
}

// toOtherFamily sends a copy of a datagram, with one more hop, to the member that has the other family of its receiver.
func (w *worker) toOtherFamily(member table.MemberID, dest vl1.Address, b []byte, hopByte int) {
	b[hopByte]++
	w.handOver(member, dest, b)
	b[hopByte]--
}

// isThirdMember reports whether a member has handed over a datagram for a peer that the log does not have here. No way to the peer has
// failed then, except that between two other members.
func (w *worker) isThirdMember(peer vl1.Address, from session.Origin) bool {
	return !from.Addr.IsValid() && !w.root.hasInLog(peer)
}

// hasRootFor reports whether another root should get the packets for a peer. Those for strangers belong to an upstream that forwards.
func (w *worker) hasRootFor(peer vl1.Address) bool {
	u := w.root.upstream.Load()
	return w.Around.HasOtherRoot() && (u == nil || !(*u).Forwards() || w.root.hasOwnPlanet(peer))
}

// otherMemberOf returns a member that has a family of a peer and is heard, but neither this one nor avoid. It returns 0 if there is none.
func (w *worker) otherMemberOf(peer vl1.Address, avoid table.MemberID) table.MemberID {
	var words table.Words
	if w.Link == nil || !w.View.PeerHot(peer, &words) {
		return 0
	}
	for _, v6 := range [2]bool{false, true} {
		m, ok := w.View.State().AttachedIn(&words, v6)
		if ok && m != avoid && m != w.Member && w.Around.Hears(m) {
			return m
		}
	}
	return 0
}

// viaThirdMember sends a datagram for a peer of a silent member to one that may still hear that member. The third one counts the hop.
func (w *worker) viaThirdMember(dest vl1.Address, b []byte, from session.Origin) bool {
	if !from.Addr.IsValid() {
		return false // it came from a member
	}
	state := w.View.State()
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == w.Member || m.Status != fsm.StatusUp || !w.Around.Hears(m.ID) {
			continue
		}
		if w.mayRelay(b, from) {
			w.Inc(Detours)
			w.handOver(m.ID, dest, b)
		} else {
			w.Inc(RelayLimited)
		}
		return true
	}
	return false
}
