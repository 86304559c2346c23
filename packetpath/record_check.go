package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// A member reports news about a peer to the log once. That report may be dropped, or an older one of another goroutine or member may
// follow it. A peer with an old planet in the log gets no standby and no handoff. So the member compares the record with the session.

// checkRecord compares a session with the log, if that is due. It returns false if the log gave the address to another identity: the first
// validated one wins on all members.
func (w *worker) checkRecord(s *session.Session) (isValid bool) {
	if s.Checked.Since(w.Now) < session.RecordCheckEvery {
		return true
	}
	s.Checked.Set(w.Now)
	var rec table.Record
	isRecorded := w.View.Peer(s.ID.Address, &rec)
	s.Marks.Set(session.MarkUnrecorded, !isRecorded)
	if !isRecorded {
		return true
	}
	if rec.Key != s.ID.Key {
		return false
	}
	if member, _ := placement.AttachedAnywhere(w.View.State(), &rec); member == w.Member && s.KnowsMoreThan(&rec) {
		w.handoffs.PlaceAll(s)
	}
	return true
}
