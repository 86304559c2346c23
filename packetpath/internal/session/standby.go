package session

import "sync/atomic"

// Standby is the state of a peer at its standby member. The session has no path there, so nothing else sends to the peer.
type Standby struct {
	Until      atomic.Int64         // ms
	Asked      atomic.Int64         // ms, when this member last asked to have the peer sent here
	Used       atomic.Int64         // ms, when something other than the keep-alives last needed the session
	At         atomic.Pointer[Path] // where the peer answers, so it is confirmed; nil: nowhere
	Challenged atomic.Pointer[Path] // the source of its last ECHO, until that has answered; may be nil

	Doublings atomic.Uint32 // of the pause between two ECHOs
	ClosedAt  atomic.Uint32 // the doublings at which the NAT has closed; 0: at none
}

// ReachesPeer reports whether the standby has a path on which the peer still answers. The last ECHO does not count, because its answer
// may be on the way.
func (sb *Standby) ReachesPeer() bool {
	at := sb.At.Load()
	return at != nil && at.Earlier.Load()-at.Heard.Load() <= ProveFor
}

// PathFrom returns the path of the standby with an origin, or nil.
func (sb *Standby) PathFrom(from Origin) *Path {
	for _, at := range [2]*Path{sb.At.Load(), sb.Challenged.Load()} {
		if at != nil && at.Origin == from {
			return at
		}
	}
	return nil
}

// NoteInvited records that the peer was asked to open its NAT again.
func (s *Session) NoteInvited(now int64) {
	s.Invited.Set(now)
	s.Marks.Set(MarkHurried, false)
}

// IsHurried reports whether the NAT of a client needs more frequent keep-alives.
func (s *Session) IsHurried(now int64) bool {
	return s.Marks.Has(MarkHurried) && s.Invited.Since(now) < hurryFor
}

// IsForOther reports whether the session exists only because of another member.
func (s *Session) IsForOther() bool {
	return s.Best.Load() == nil && (s.Standby.Load() != nil || s.Marks.Has(MarkProbed))
}

// AskStandbySoon brings the next message to the standby forward, to a time when the log has the latest news about the peer.
func (s *Session) AskStandbySoon(now int64) {
	s.Stood.Set(min(s.Stood.Ms(), now+newsInLog-StandbyEvery))
}
