package upgrade

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// reloadSettle is how long the cluster waits for a member that has asked for its turn. The trial of a new program goes on after that.
const reloadSettle = 3 * time.Second

// Reload implements [admin.Upgrades]. The turn is an operation of its own, so members that ask at the same time get one after the other.
// [admin.ErrNotFound] means what it does at an older version: only a restart helps.
func (a *Agent) Reload(ctx context.Context, q admin.ReloadRequest) (*admin.Reload, error) {
	const what = "reload"
	if _, err := parseID(q.ID); err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	r := a.report()
	unreachable := a.Cluster.Confirm(ctx, what)
	state := a.Cluster.View().State()
	operation, running := latest(state)
	logged, mine := len(rollout.Lines(operation, q.ID)) > 0, r.Turn != nil && r.Turn.Operation == q.ID
	switch failure := rollout.Failure(operation, q.ID); {
	case r.Turning:
		return &admin.Reload{Text: "changing to another process"}, nil
	case mine && needsRestart(r.Turn.Reason):
		return nil, fmt.Errorf("%w: %s", admin.ErrNotFound, r.Turn.Reason)
	case mine && (r.Turn.Outcome == admin.TurnFailed || r.Turn.Outcome == admin.TurnStuck):
		return nil, admin.Refuse(what, describeFailure(r.Name, r.Turn), "rootd "+r.Version+" is running")
	case failure != "":
		return nil, admin.Refuse(what, failure, "see rootctl upgrade status")
	case logged && operation.ID == q.ID && operation.Running, mine && r.Turn.Outcome == admin.TurnTrial && !r.Turn.Passes:
		return &admin.Reload{Text: "the turn is under way"}, nil
	case mine:
		return &admin.Reload{Done: true, Text: fmt.Sprintf("rootd %s is running", r.Version)}, nil
	case logged:
		return nil, admin.Refuse(what, "the operation was abandoned before the turn", "repeat the command")
	}
	// The command of a fleet file may be what installs the package. Its tool waits for a new epoch.
	ordered := running == nil && rollout.HasTurn(operation, r.Name)
	if operation.Running && !ordered && unreachable == nil {
		return &admin.Reload{Text: fmt.Sprintf("waiting for the end of the %s by %s", operation.Kind, operation.By)}, nil
	}
	p := &plan{Members: []string{r.Name}, Force: true, Watch: defaultWatch, Settle: reloadSettle}
	switch ready := a.prepare(ctx, p); {
	case ready.tooOld:
		return nil, fmt.Errorf("%w: %s", admin.ErrNotFound, ready.Refusal)
	case ready.Refusal != "":
		return nil, admin.Refuse(what, ready.Refusal, "rootd "+r.Version+" keeps running")
	case ordered || unreachable != nil || state.Feature() < fsm.KindOperatePlan.Level():
		a.obey(order{Operation: q.ID, local: true, newEpoch: ordered})
	default:
		if err := a.propose(ctx, q.ID, rollout.Restart, "reload of "+r.Name[:min(len(r.Name), 50)], p); errors.Is(err, admin.ErrRefused) {
			return &admin.Reload{Text: "waiting for the turn of another server"}, nil
		} else if err != nil {
			return nil, err
		}
	}
	return &admin.Reload{Text: "the turn is under way"}, nil
}
