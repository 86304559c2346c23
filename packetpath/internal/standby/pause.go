package standby

import (
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// The ECHOs of a standby would be half of all packets of a client in low-bandwidth mode. Most NATs stay open for a minute or more. So the
// standby of such a client doubles its pause, and does so again when the NAT has stayed open. If the NAT closes, the pause before holds.

// natLifetime is the silence for which RFC 4787 has a NAT stay open. No further doubling reaches it.
const natLifetime = 2 * time.Minute

// requestFor returns the kind of message that asks the standby of a peer.
func requestFor(s *session.Session, state *fsm.State, now int64) byte {
	if s.Recovery.IsSlow() && state.Feature() >= core.LatestKindsLevel && !s.IsHurried(now) {
		return core.KindStandbyLongPause
	}
	return core.KindStandby
}

// pause returns the silence, in ms, from which the next visit sends an ECHO.
func (w *Worker) pause(doublings uint32) int64 {
	return w.WarmPause() + (w.KeepWarm<<doublings - w.KeepWarm).Milliseconds()
}

// mayDouble reports whether a longer pause is still to be tried.
func (w *Worker) mayDouble(sb *session.Standby) bool {
	next, closedAt := sb.Doublings.Load()+1, sb.ClosedAt.Load()
	hasClosed := closedAt != 0 && next >= closedAt
	return !hasClosed && (next == 1 || w.KeepWarm<<next < natLifetime)
}

// choosePause follows a request of the peer's member.
func (w *Worker) choosePause(s *session.Session, sb *session.Standby, isSlow bool) {
	if !isSlow || s.IsHurried(w.Now) {
		sb.Doublings.Store(0)
	} else if w.mayDouble(sb) {
		sb.Doublings.CompareAndSwap(0, 1)
	}
}

// willPauseLonger reports whether a longer pause will follow the answer to the next ECHO.
func (w *Worker) willPauseLonger(sb *session.Standby, at *session.Path) bool {
	return sb.Doublings.Load() > 0 && (!at.HadSecondEcho() || w.mayDouble(sb))
}

// lengthenPause follows the answer to an ECHO. Call it before the path notes that packet.
func (w *Worker) lengthenPause(sb *session.Standby, at *session.Path) {
	doublings := sb.Doublings.Load()
	if doublings > 0 && w.mayDouble(sb) && at.Echoed.Load()-at.Heard.Load() >= w.pause(doublings) {
		sb.Doublings.CompareAndSwap(doublings, doublings+1)
	}
}

// needsEcho reports whether the path of a standby needs an ECHO. One without an answer is repeated as on any path. The second ECHO
// comes after the usual pause: Linux keeps a mapping for only 30 s until it has carried packets for more than two seconds.
func (w *Worker) needsEcho(s *session.Session, sb *session.Standby, at *session.Path) bool {
	if doublings := sb.Doublings.Load(); doublings > 0 && at.HadSecondEcho() && at.Missed.Load() == 0 {
		return w.Now-max(at.Heard.Load(), at.Echoed.Load()) >= w.pause(doublings)
	}
	return w.Cold(s, at)
}

// shortenPause follows the loss of a path. If the usual pause was too long, too, the next ECHO of the client shows that.
func (w *Worker) shortenPause(s *session.Session, sb *session.Standby, lost *session.Path) {
	if pause := lost.Earlier.Load() - lost.Heard.Load(); pause <= w.KeepWarm.Milliseconds() {
		s.NoteInvited(w.Now)
		return
	}
	closedAt := max(1, sb.Doublings.Load()) // the client may have left its mode during the pause
	sb.ClosedAt.Store(closedAt)
	sb.Doublings.Store(closedAt - 1)
}
