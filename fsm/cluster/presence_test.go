package cluster

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// An address at which a member answered counts until the log has a newer one.
func TestAddressOf(t *testing.T) {
	t.Parallel()
	p := &Presence{self: self{id: 1}, known: map[table.MemberID]*memberRecord{
		2: {Address: "found:1", Logged: "logged:1"},
		3: {Address: "found:1", Logged: "older:1"},
		4: {Address: "found:1"},
	}}
	s := &fsm.State{}
	for id := table.MemberID(1); id <= 3; id++ {
		s.Members = append(s.Members, fsm.Member{ID: id, Address: "logged:1"})
	}
	for id, want := range map[table.MemberID]string{1: "logged:1", 2: "found:1", 3: "logged:1", 4: "found:1", 5: ""} {
		if got, ok := p.addressOf(s, id); got != want || ok != (want != "") {
			t.Errorf("member %d: %q, %v; want %q", id, got, ok, want)
		}
	}
	if got, _ := (*Presence)(nil).addressOf(s, 2); got != "logged:1" {
		t.Errorf("without a memory: %q", got)
	}
}

// A name that is configured is taken, unless another member has it: then the status names the problem.
func TestNameOf(t *testing.T) {
	t.Parallel()
	s := &fsm.State{Members: []fsm.Member{{ID: 1, Name: "m1"}, {ID: 2, Name: "m2"}}}
	for _, tc := range []struct {
		id                        table.MemberID
		configured, want, problem string
	}{
		{1, "", "m1", ""}, {1, "m1", "m1", ""}, {1, "first", "first", ""}, {1, "m2", "m1", "member 2 has that name"}, {3, "", "created", ""},
	} {
		name, problem := nameOf(s, tc.id, tc.configured, "created")
		if name != tc.want || !strings.Contains(problem, tc.problem) || (tc.problem == "") != (problem == "") {
			t.Errorf("%q: name %q, problem %q", tc.configured, name, problem)
		}
	}
}
