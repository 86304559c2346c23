package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// A member that gets the keepalives of a client serves it, whatever the log says. So the log follows.
//
// The client does not need the identities that it asks for. It only needs some packet before its path stops counting as alive. So a
// keepalive that comes on time gets a NOP, and only every third does. Sends are most of what an idle device costs.

// The least times between two answers on a path.
const (
	// keepaliveAckEvery is half a tick less than the ticks within [timing.Alive].
	keepaliveAckEvery = timing.Alive/timing.Tick*timing.Tick - timing.Tick/2
	// slowAckEvery is for low-bandwidth mode, in which a path no longer counts as alive by the next keepalive anyway. The answer must only
	// come before the client turns to TCP. If it is lost, the client opens a connection, and closes that at the next UDP packet.
	slowAckEvery = timing.FallbackAfter - timing.SlowTick - timing.Tick
)

// handleKeepalive handles a direct request for the identity of a root. It returns false if the request must be answered with that identity.
func (w *worker) handleKeepalive(s *session.Session, at *session.Path, root vl1.Address) (handled bool) {
	since, world := s.Recovery.SinceKeepalive(w.Now), w.View.State().Planet.World
	hasPlanet := s.Settled() && s.Planet.Load() == world.Timestamp
	if since < timing.SameKeepalive { // a keepalive has a request for each root
		return hasPlanet && len(world.Roots) > 1
	}
	v6 := !at.Addr.Addr().Is4()
	wasSlow := s.Recovery.IsSlow()
	s.Recovery.NoteKeepalive(v6, w.Now)
	if s.Recovery.IsSlow() != wasSlow {
		s.Stood.Set(0) // the next message to its standby is due, because the pause depends on the mode
	}
	w.repairs.WatchKeepalives(s)
	if !at.Confirmed.Load() || s.IsProbe() {
		return false
	}
	if s.Settled() && !w.AttachedHere(s, v6) {
		w.handoffs.SteerLater(s, at, true)
	}
	// The version and the planet of a client are unknown for minutes after a restart. But it has encrypted this packet for this root.
	hasIdentity := hasPlanet || root == w.Self.Address
	isOnTime, ackEvery := since > timing.Tick-timing.SameKeepalive && since <= timing.KeepaliveOverdue, uint32(keepaliveAckEvery)
	if s.Recovery.StaysSlow() && !at.TCP {
		isOnTime, ackEvery = true, slowAckEvery
	}
	if !hasIdentity || !isOnTime {
		at.Acked.Store(uint32(w.Now))
		return false
	}
	if uint32(w.Now)-at.Acked.Load() >= ackEvery && w.Now-at.Answered.Load() >= int64(ackEvery) {
		at.Acked.Store(uint32(w.Now))
		w.Seal(at.Origin, s, w.Packet(s.ID.Address, vl1.VerbNop))
	}
	return true
}
