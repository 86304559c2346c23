package standby

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// The ECHOs of a standby would be half of all packets of a client in low-bandwidth mode. Most NATs stay open for a minute or more. So the
// standby of such a client doubles its pause, until the NAT has closed once.

// requestFor returns the kind of message that asks the standby of a peer.
func requestFor(s *session.Session, state *fsm.State, now int64) byte {
	if s.Recovery.IsSlow() && state.Feature() >= core.LatestKindsLevel && mayPauseLong(s, now) {
		return core.KindStandbyLongPause
	}
	return core.KindStandby
}

func mayPauseLong(s *session.Session, now int64) bool {
	return !s.Marks.Has(session.MarkClosesEarly) && !s.IsHurried(now)
}

// pause returns the silence, in ms, from which the next visit sends an ECHO.
func (w *Worker) pause(isLong bool) int64 {
	if isLong {
		return w.WarmPause() + w.KeepWarm.Milliseconds()
	}
	return w.WarmPause()
}

// needsEcho reports whether the path of a standby needs an ECHO. One without an answer is repeated as on any path.
func (w *Worker) needsEcho(s *session.Session, at *session.Path) bool {
	if s.Marks.Has(session.MarkLongPause) && at.Missed.Load() == 0 {
		return w.Now-max(at.Heard.Load(), at.Echoed.Load()) >= w.pause(true)
	}
	return w.Cold(s, at)
}

// shortenPause follows the loss of a path. If the usual pause was too long, too, the next ECHO of the client shows that.
func (w *Worker) shortenPause(s *session.Session, lost *session.Path) {
	pause := lost.Earlier.Load() - lost.Heard.Load() // the mark may have ended during it
	if pause > w.KeepWarm.Milliseconds() {
		s.Marks.Set(session.MarkLongPause, false)
		s.Marks.Set(session.MarkClosesEarly, true)
	} else {
		s.NoteInvited(w.Now)
	}
}
