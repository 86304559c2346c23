package cluster

import (
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// Operations records operations on the whole cluster, such as an upgrade, in the log. Only one operation runs at a time, and other
// changes of the members wait for it.
type Operations struct {
	self
	incarnation *Incarnation
}

// Operation implements [admin.Operations]. It first catches up with the leader, because a tool chooses its next step from the answer.
func (o *Operations) Operation(ctx context.Context) (*admin.Operation, error) {
	if err := o.incarnation.CaughtUp("show the operation"); err != nil {
		return nil, err
	}
	o.log.CatchUp(ctx)
	return OperationOf(o.view.State()), nil
}

// OperationOf returns the latest operation of a state, with the history of all.
func OperationOf(state *fsm.State) *admin.Operation {
	op := &state.Operation
	a := &admin.Operation{History: []admin.OperationLine{}}
	if op.ID != (fsm.OperationID{}) {
		a.ID, a.Kind, a.By, a.Running = hex.EncodeToString(op.ID[:]), op.Kind, op.By, op.Running()
		a.Began, a.Last = millis(op.Began), millis(op.Last)
		a.ByLeader = state.OperationPlan != ""
	}
	for _, l := range state.OperationSteps {
		a.History = append(a.History, admin.OperationLine{ID: hex.EncodeToString(l.ID[:]), At: millis(l.At), Text: l.Text})
	}
	return a
}

func (o *Operations) Operate(ctx context.Context, step admin.OperationStep) (*admin.Operation, error) {
	const what = "take a step of an operation"
	c := &fsm.Operate{Text: step.Text}
	id, err := hex.DecodeString(step.ID)
	if err != nil || len(id) != len(c.ID) {
		return nil, admin.Refuse(what, fmt.Sprintf("%q is not the ID of an operation", step.ID), "")
	}
	copy(c.ID[:], id)
	switch step.Phase {
	case admin.PhaseBegin:
		c.Phase, c.What, c.By = fsm.OperationBegin, step.Kind, step.By
	case admin.PhaseStep:
		c.Phase = fsm.OperationGoOn
	case admin.PhaseEnd:
		c.Phase = fsm.OperationEnd
	default:
		return nil, admin.Refuse(what, fmt.Sprintf("unknown phase %q", step.Phase), "")
	}
	if _, err := o.log.Change(ctx, what, c); err != nil {
		return nil, err
	}
	return o.Operation(ctx)
}

// Undisturbed refuses a membership change while an operation runs, unless the change is forced or belongs to it. part is the ID of the
// change's operation, or "".
func (o *Operations) Undisturbed(what, part string, force bool) error {
	op := &o.view.State().Operation
	if force || !op.Running() || part == hex.EncodeToString(op.ID[:]) {
		return nil
	}
	return admin.Refuse(what, fmt.Sprintf("%s by %s is under way since %s", op.Kind, op.By, millis(op.Began).Format(time.DateTime+"Z")),
		"wait until it has ended; if its tool was killed, rootctl upgrade --resume or --abandon ends it")
}
