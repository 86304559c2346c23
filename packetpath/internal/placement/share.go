package placement

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// WitnessLevel is the feature level from which all members answer questions about another root, and those of the link about a third member.
const WitnessLevel = 6

// Share is this member's part of a job that the members divide among them.
type Share struct{ rank, Members int }

// Has reports whether the n-th piece is this member's.
func (s Share) Has(n int) bool { return n%s.Members == s.rank }

// ShareOf returns the share of a member. It is the whole job while the log does not have the member up, or others may not do their part.
func ShareOf(state *fsm.State, self table.MemberID) Share {
	s := Share{rank: -1}
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status != fsm.StatusUp {
			continue
		}
		if m.ID == self {
			s.rank = s.Members
		}
		s.Members++
	}
	if s.rank < 0 || state.Feature() < WitnessLevel {
		return Share{0, 1}
	}
	return s
}
