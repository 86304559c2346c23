package session

import "github.com/rootd/rootd/fsm/table"

// RecordCheckEvery is the time, in ms, between two comparisons of a session with the log if nothing was reported.
const RecordCheckEvery = 60_000

// CheckRecordSoon brings the next comparison forward, to a time when the log has what was just reported.
func (s *Session) CheckRecordSoon(now int64) {
	s.Checked.Set(min(s.Checked.Ms(), now+newsInLog-RecordCheckEvery))
}

// KnowsMoreThan reports whether the log lacks the version or the latest planet of a peer. A mere difference does not count, because the
// members of its two address families would overwrite each other's reports.
func (s *Session) KnowsMoreThan(rec *table.Record) bool {
	return s.Planet.Load()&table.MaxPlanet > rec.Planet || (s.Protocol() != 0 && rec.Protocol == 0)
}
