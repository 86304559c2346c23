package packetpath

import "github.com/rootd/rootd/fsm/table"

// A member reports news about a peer to the log once. That report may be dropped, or an older one of another goroutine or member may
// follow it. A peer with an old planet in the log gets no standby and no handoff. So the member compares the record with the session.

// recordCheckEvery is the time, in ms, between two comparisons if nothing was reported.
const recordCheckEvery = 60_000

// checkRecord compares a session with the log, if that is due. It returns false if the log gave the address to another identity: the first
// validated one wins on all members.
func (w *worker) checkRecord(s *session) (isValid bool) {
	if s.checked.since(w.now) < recordCheckEvery {
		return true
	}
	s.checked.set(w.now)
	var rec table.Record
	isRecorded := w.root.view.Peer(s.id.Address, &rec)
	s.marks.set(markUnrecorded, !isRecorded)
	if !isRecorded {
		return true
	}
	if rec.Key != s.id.Key {
		return false
	}
	if member, _ := attachedAnywhere(w.root.view.State(), &rec); member == w.root.member && s.knowsMoreThan(&rec) {
		w.placeAll(s)
	}
	return true
}

// checkRecordSoon brings the next comparison forward, to a time when the log has what was just reported.
func (s *session) checkRecordSoon(now int64) {
	s.checked.set(min(s.checked.ms(), now+newsInLog-recordCheckEvery))
}

// knowsMoreThan reports whether the log lacks the version or the latest planet of a peer. A mere difference does not count, because the
// members of its two address families would overwrite each other's reports.
func (s *session) knowsMoreThan(rec *table.Record) bool {
	return s.planet.Load()&table.MaxPlanet > rec.Planet || (s.protocol() != 0 && rec.Protocol == 0)
}
