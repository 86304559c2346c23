package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestChooseSuccessor(t *testing.T) {
	const lease, lost, follows, noDisk = 2 * time.Second, 3 * time.Second, time.Second, -1
	voter := func(id raft.ServerID, silence time.Duration, term, index uint64) voterProgress {
		return voterProgress{raft.Server{ID: id}, ServerStats{LastContact: silence, LastTerm: term, LastIndex: index}}
	}
	candidate := func(v voterProgress) voterProgress {
		v.IsCandidate = true
		return v
	}
	for _, c := range []struct {
		name                 string
		voters               int
		answered             []voterProgress
		successor, nominator raft.ServerID // "": no election
	}{
		{"equal logs", 3, []voterProgress{voter("2", lost, 4, 9), voter("3", lost, 4, 9)}, "2", "3"},
		{"the longer log", 3, []voterProgress{voter("2", lost, 4, 9), voter("3", lost, 4, 10)}, "3", "2"},
		{"the later term", 3, []voterProgress{voter("2", lost, 3, 20), voter("3", lost, 4, 10)}, "3", "2"},
		{"the first is a candidate", 3, []voterProgress{candidate(voter("2", lost, 4, 9)), voter("3", lost, 4, 9)}, "3", "2"},
		{"a candidate with the longer log", 3, []voterProgress{candidate(voter("2", lost, 4, 10)), voter("3", lost, 4, 9)}, "2", "3"},
		{"one still follows", 3, []voterProgress{voter("2", lost, 4, 9), voter("3", follows, 4, 9)}, "", ""},
		{"one cannot write", 3, []voterProgress{voter("2", lost, 4, 9), voter("3", noDisk, 0, 0)}, "", ""},
		{"alone", 2, []voterProgress{voter("2", lost, 4, 9)}, "", ""},
		{"half of four", 4, []voterProgress{voter("2", lost, 4, 9), voter("3", lost, 4, 9)}, "", ""},
		{"three of five", 5, []voterProgress{voter("2", lost, 4, 8), voter("3", lost, 4, 9), voter("4", lost, 4, 9)}, "3", "4"},
	} {
		for range 2 { // answers come in any order
			successor, nominator, ok := chooseSuccessor(slices.Clone(c.answered), c.voters, lease)
			if successor.ID != c.successor || nominator.ID != c.nominator || ok != (c.successor != "") {
				t.Errorf("%s: %q nominates %q (%v), want %q and %q", c.name, nominator.ID, successor.ID, ok, c.nominator, c.successor)
			}
			slices.Reverse(c.answered)
		}
	}
}
