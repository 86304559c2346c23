package fsm_test

import (
	"errors"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

func TestTokenForSeveralMachines(t *testing.T) {
	m := withRequests(t)
	shared := token(2, m.now)
	shared.Terms.MoreUses = 2
	m.must(shared)
	joinAs := func(id table.MemberID) error {
		j := join(id)
		j.Token, j.Feature = shared.ID, 4
		return m.do(j).Err
	}
	// A machine that repeats its join takes no further use, whether others came between or not.
	for _, id := range []table.MemberID{2, 2, 3, 2, 4, 3} {
		if err := joinAs(id); err != nil {
			t.Fatalf("member %d: %v", id, err)
		}
		m = m.restarted()
	}
	if err := joinAs(5); !errors.Is(err, fsm.ErrTokenUsed) {
		t.Errorf("the fourth machine: %v", err)
	}
}

func TestTokenHasOnePurpose(t *testing.T) {
	m := withRequests(t)
	forBob, forMember := token(2, m.now), token(3, m.now)
	forBob.Terms.SecondCluster = true
	m.must(forBob)
	m.must(forMember)
	m = m.restarted()
	bob := &fsm.ClusterJoin{Token: forBob.ID, KeyHash: fsm.KeyHash{1}}
	for i, step := range []struct {
		command fsm.Command
		want    error
	}{
		{join(2), fsm.ErrTokenPurpose},
		{&fsm.ClusterJoin{Token: forMember.ID, KeyHash: fsm.KeyHash{1}}, fsm.ErrTokenPurpose},
		{bob, nil},
		{bob, nil},
		{&fsm.ClusterJoin{Token: forBob.ID, KeyHash: fsm.KeyHash{2}}, fsm.ErrTokenUsed},
	} {
		if err := m.do(step.command).Err; !errors.Is(err, step.want) {
			t.Errorf("step %d: %v, want %v", i, err, step.want)
		}
	}
}
