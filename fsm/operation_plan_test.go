package fsm_test

import (
	"errors"
	"testing"

	"github.com/rootd/rootd/fsm"
)

// A new leader goes on with an upgrade from the plan, also if it has got its state from a snapshot.
func TestPlanOfAnOperation(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.MemberUp{ID: 1, Name: "ams", Feature: 4})
	begin := operation(1, fsm.OperationBegin)
	begin.Plan = "{}"
	if err := m.View().State().CheckCommand(begin); !errors.Is(err, fsm.ErrFeature) {
		t.Fatalf("before feature level 4: %v", err)
	}
	m.must(&fsm.Set{Key: "feature_level", Value: "4"})
	m.must(begin)
	m.must(operation(1, fsm.OperationGoOn))
	if s := m.restarted().View().State(); s.OperationPlan != "{}" || s.Hash() != m.View().State().Hash() {
		t.Errorf("plan %q, or another hash", s.OperationPlan)
	}
	m.must(operation(1, fsm.OperationEnd))
	m.must(operation(2, fsm.OperationBegin))
	if plan := m.View().State().OperationPlan; plan != "" {
		t.Errorf("the next operation has the plan %q", plan)
	}
}
