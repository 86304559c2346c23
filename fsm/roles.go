package fsm

import "crypto/sha256"

// Roles is a hash of what the safety checks of a drain or a removal depend on: who is a member, who is drained, who votes, and which
// operation is running. Two such changes that are each safe alone must not both pass.
type Roles [16]byte

// Roles returns the present roles.
func (s *State) Roles() Roles {
	w := &wire{put: true}
	for i := range s.Members {
		num(w, 2, &s.Members[i].ID)
		num(w, 1, &s.Members[i].Drain)
	}
	num(w, 8, &s.Voters.Index)
	if s.Operation.Running() {
		w.bytes(s.Operation.ID[:])
	}
	digest := sha256.Sum256(w.b)
	return Roles(digest[:])
}
