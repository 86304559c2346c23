package core

import "github.com/rootd/rootd/packetpath/internal/session"

// IsBehind reports whether this member does not keep up with its packets.
func (w *Worker) IsBehind() bool { return w.Pacer.IsBehind(w.Now) }

// ExcuseMissedEcho keeps a path from counting as broken while this member may have lost the answer.
func (w *Worker) ExcuseMissedEcho(at *session.Path) {
	if w.IsBehind() {
		at.Missed.CompareAndSwap(1, 0)
	}
}

// Cold reports whether a path needs an ECHO.
func (w *Worker) Cold(s *session.Session, at *session.Path) bool {
	pause, missed := w.WarmPause(), at.Missed.Load()
	switch {
	case missed == 1:
		pause = 0
	case missed == 0 && s.IsHurried(w.Now):
		pause = min(pause, hurriedPause)
	}
	return missed < session.MaxMissed && w.Now-max(at.Heard.Load(), at.Echoed.Load()) >= pause
}

// NoteReopened handles an ECHO of a client. If that answers a request to open its NAT, the NAT needs more frequent keep-alives.
func (w *Worker) NoteReopened(s *session.Session) {
	if s.Invited.Since(w.Now) <= reopenedIn {
		s.Marks.Set(session.MarkHurried, true)
	}
}

// WarmPause returns the silence, in ms, from which the next visit sends an ECHO.
func (r *Shared) WarmPause() int64 {
	every := r.KeepWarm.Milliseconds()
	return max(every-VisitEvery, every/2)
}
