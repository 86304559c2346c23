package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

const (
	leadEvery = 500 * time.Millisecond
	askEvery  = 200 * time.Millisecond // during a turn
)

// lead drives the running operation whenever this member leads, until ctx ends.
func (a *Agent) lead(ctx context.Context) {
	var tidied fsm.Operation // the last one after which no network was left
	var noted fsm.Operation  // the last one whose program is in the log
	var restored int64       // the last restore after which no network was left; a backup may have one from a lost operation
	var examined string      // the last versions for which no late failure had to be taken back
	view := a.Cluster.View()
	for state := view.State(); view.Poll(ctx, state, leadEvery); {
		state = view.State()
		if !a.Cluster.IsLeader() {
			continue
		}
		if mixed := mixedVersions(state); mixed != examined && (mixed == "" || a.takeBackLateFailure(ctx, state)) {
			examined = mixed
		}
		if state.Operation != noted && a.noteProgram(ctx) {
			noted = state.Operation
		}
		if state.Operation == tidied && state.Cluster.Restored == restored {
			continue
		}
		if operation, p := latest(state); operation.Running && p != nil {
			if err := a.drive(ctx, operation, p); err != nil {
				a.Logger.Info("the operation goes on later", "reason", err.Error())
			}
		}
		if a.removeNetworks(ctx) {
			tidied, restored = state.Operation, state.Cluster.Restored
		}
	}
}

// mixedVersions describes the versions of the members if they differ although an operation of the leader has ended. Otherwise it returns "".
func mixedVersions(s *fsm.State) (text string) {
	differs := func(m fsm.Member) bool { return m.Version != s.Members[0].Version }
	if s.OperationPlan == "" || s.Operation.Running() || !slices.ContainsFunc(s.Members, differs) {
		return ""
	}
	for _, m := range s.Members {
		text += fmt.Sprintln(m.ID, m.Version, m.Status, m.Up)
	}
	return text
}

// takeBackLateFailure begins a rollback if a member has failed its trial in the last moment of an upgrade, when the driver no longer looked.
// It returns false if it must be called again.
func (a *Agent) takeBackLateFailure(ctx context.Context, state *fsm.State) (done bool) {
	operation, p := latest(state)
	catchesUp := p != nil && p.CatchesUp // the other members have run the program for a while
	if operation.Kind != rollout.Upgrade || rollout.RollsBack(operation) || catchesUp {
		return true
	}
	reports := a.reports(ctx)
	failure := failureIn(reports, operation.ID)
	if failure == "" {
		return !slices.ContainsFunc(state.Members, func(m fsm.Member) bool {
			return m.Status == fsm.StatusUp && slices.ContainsFunc(reports, func(r admin.MemberProgram) bool { return r.Name == m.Name && r.Silent != "" })
		})
	}
	begun, err := a.BeginUpgrade(ctx, &admin.UpgradeRequest{ID: rollout.NewID(), Kind: rollout.Rollback, By: "the cluster"})
	if err != nil || !begun.Begun {
		return err == nil && len(begun.Turns) == 0
	}
	a.Logger.Error("the upgrade is taken back", "reason", failure)
	// Without this line the rollback goes on all the same.
	_, _ = a.Source.Operate(ctx, admin.OperationStep{ID: begun.ID, Phase: admin.PhaseStep, Text: rollout.Shorten(rollout.LineBecause + failure)})
	return true
}

// drive performs an operation until it has ended or has changed its direction, or until this member no longer leads.
func (a *Agent) drive(ctx context.Context, operation *admin.Operation, p *plan) error {
	back := rollout.RollsBack(operation)
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		wait.Until(ctx, askEvery, func() bool {
			now, _ := latest(a.Cluster.View().State())
			return !a.Cluster.IsLeader() || !now.Running || now.ID != operation.ID || rollout.RollsBack(now) != back
		})
	})
	d := a.newDriver(operation.Kind, p, back)
	d.Resume = true
	seen, err := d.ObserveAll(ctx)
	if err == nil {
		err = d.Find(seen)
	}
	if err != nil || d.ID != operation.ID {
		return err
	}
	if back {
		d.Members = toTakeBack(d, operation, p, seen[0])
	}
	turns, end, err := d.Begin(ctx, seen)
	defer end()
	if err != nil {
		return err
	}
	stopped := d.Run(ctx, ctx, turns)
	switch _, isStop := errors.AsType[*rollout.Error](stopped); {
	case stopped == nil:
		return d.Finish(ctx)
	case !isStop || ctx.Err() != nil:
		return stopped
	case d.Kind == rollout.Upgrade:
		a.Logger.Error("the upgrade is taken back", "reason", stopped.Error())
		return d.Record(ctx, seen[0].Cluster, rollout.LineRollback)
	}
	return d.End(ctx, rollout.LineFailed) // members that are on trial now go back by themselves
}

// toTakeBack returns the members of a rollback. One that is down and on trial goes back by itself when it sees the end in the log.
func toTakeBack(d *rollout.Driver, operation *admin.Operation, p *plan, s *rollout.Observation) []string {
	members := []string{}
	for _, name := range p.Members {
		m := s.Member(name)
		if operation.Kind == rollout.Rollback || d.HasBegun(s.Cluster+"/"+name) && m != nil && m.Status != admin.StatusDown {
			members = append(members, s.Cluster+"/"+name)
		}
	}
	return members
}

func (a *Agent) newDriver(kind string, p *plan, back bool) *rollout.Driver {
	name := strings.Join(strings.Fields(a.Cluster.View().State().Cluster.Name), "-") // blanks separate the parts of a line
	pace := rollout.Pace{MaxElections: 2}.WithDefaults()
	pace.Settle = 0 // the trial has taken that time
	s := &site{Agent: a, plan: p}
	d := &rollout.Driver{
		Kind: kind, First: p.First, Force: p.Force || back, Members: []string{},
		Fleet: &rollout.Fleet{Rollout: pace, Clusters: []rollout.Cluster{{Name: name}}}, Site: s, Installer: s, Out: s, InPlace: true,
	}
	for _, member := range p.Members {
		d.Members = append(d.Members, name+"/"+member)
	}
	return d
}

// site is this cluster as its leader sees it. It implements the interfaces of a [rollout.Driver].
type site struct {
	*Agent
	plan *plan
}

func (s *site) Activity(text string) { s.Logger.Debug("operation", "reason", text) }
func (s *site) Result(text string)   { s.Logger.Info("turn is done", "reason", text) }

func (s *site) Active(ctx context.Context, _ string) (map[string]int, error) {
	return s.Source.Active(ctx)
}

func (s *site) Operate(ctx context.Context, _ string, step admin.OperationStep) (*admin.Operation, error) {
	return s.Source.Operate(ctx, step)
}

func (s *site) Observe(ctx context.Context, cluster string) (*rollout.Observation, error) {
	seen, _, err := rollout.StateFrom(ctx, s.Source, cluster)
	if err != nil {
		return nil, err
	}
	s.hellos.Probe(ctx, seen)
	for i := range seen.Members {
		seen.Members[i].Unanswered = nil // some routers keep a member from reaching its own endpoint; only a change counts
	}
	reports := s.reports(ctx)
	for _, r := range reports {
		switch m := seen.Member(r.Name); {
		case m == nil || m.Status != admin.StatusUp:
		case r.Silent != "":
			seen.AddReport(r.Name, false, []string{"it does not answer"}, nil)
		case r.Turning:
			seen.AddReport(r.Name, false, []string{"it is changing to another process"}, nil)
		default:
			seen.AddReport(r.Name, r.Ready, r.Problems, r.UpgradeProblems)
		}
	}
	seen.Failure = failureIn(reports, seen.Operation.ID)
	if s.plan.Follows != 0 {
		if why := s.troubleOf(ctx, s.plan.Follows, s.plan.Version); why != "" {
			seen.Outside = append(seen.Outside, why)
		}
	}
	return seen, nil
}

// failureIn describes the first member whose turn in an operation has failed.
func failureIn(reports []admin.MemberProgram, operation string) string {
	for _, r := range reports {
		if t := r.Turn; t != nil && t.Operation == operation && (t.Outcome == admin.TurnFailed || t.Outcome == admin.TurnStuck) {
			return describeFailure(r.Name, t)
		}
	}
	return ""
}

// Replace implements [rollout.Installer]. It repeats the order until the member has passed its trial, or is back.
func (s *site) Replace(ctx context.Context, d *rollout.Driver, t rollout.Turn, _ *rollout.Observation) (version string, err error) {
	members := s.Cluster.View().State().Members
	i := slices.IndexFunc(members, func(m fsm.Member) bool { return m.Name == t.Member })
	if i < 0 {
		return "", errors.New("it is not a server of the cluster")
	}
	o, watch := order{Operation: d.ID, Back: d.Kind == rollout.Rollback}, s.plan.Settle
	if d.Kind == rollout.Upgrade && !d.AnyDone() {
		watch = s.plan.Watch
	}
	why, looked := "", time.Now()
	for until := time.Now().Add(watch + d.Fleet.Rollout.Patience); time.Now().Before(until); {
		asking, cancel := context.WithTimeout(ctx, reportWithin)
		r, err := ask(asking, s.Agent, members[i].ID, callTurn, o, func() admin.MemberProgram { return s.obey(o) })
		cancel()
		switch last := r.Turn; {
		case err != nil && o.Back && s.Cluster.View().State().StatusOf(members[i].ID) == fsm.StatusDown:
			return "", errors.New("it is down")
		case err != nil:
			why = err.Error()
		case !o.isDone(last):
			why = "it has not begun its turn"
		case last.Outcome == admin.TurnStuck || last.Outcome == admin.TurnFailed && !o.Back:
			return "", fmt.Errorf("rootd %s failed: %s", last.Version, last.Reason)
		case r.Turning || !s.logHas(t.Member, r.Version):
			why = "it is changing to another process"
		case o.Back || last.Outcome == admin.TurnKept || last.Passes && last.Watched >= watch:
			return r.Version, s.noteUnchecked(ctx, d, t, last)
		default:
			why = "it has not passed its checks"
		}
		if time.Since(looked) > 5*askEvery && !o.Back { // a member before this one may fail meanwhile
			if failure := failureIn(s.reports(ctx), d.ID); failure != "" {
				return "", errors.New(failure)
			}
			looked = time.Now()
		}
		if !wait.For(ctx, askEvery) {
			return "", ctx.Err()
		}
	}
	return "", fmt.Errorf("its turn did not end within %s: %s", watch+d.Fleet.Rollout.Patience, why)
}

// logHas reports whether the log has a member as up with a version.
func (s *site) logHas(name, version string) bool {
	return slices.ContainsFunc(s.Cluster.View().State().Members, func(m fsm.Member) bool {
		return m.Name == name && m.Status == fsm.StatusUp && m.Version == version
	})
}

func (s *site) noteUnchecked(ctx context.Context, d *rollout.Driver, t rollout.Turn, last *admin.MemberTurn) error {
	if len(last.Unchecked) == 0 || d.Kind == rollout.Rollback {
		return nil
	}
	return d.Record(ctx, t.Cluster, "not checked at %s, because it failed before, too: %s", t.Name(), strings.Join(last.Unchecked, ", "))
}
