package fsm

// AllHeardUntil returns the log time, in ms, up to which all members were in contact with the leader. A member that has been silent since
// may be cut off, and may still serve from the state of that time.
func (s *State) AllHeardUntil() int64 {
	until := s.Time
	for i := range s.Members {
		if m := &s.Members[i]; m.Up != 0 {
			until = min(until, max(m.Up, m.LastReport))
		}
	}
	return until
}
