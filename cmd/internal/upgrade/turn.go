package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// order gives a member its turn.
type order struct {
	Operation string `json:"operation"`
	Back      bool   `json:"back,omitempty"`

	local    bool // the member gives it to itself: see [Agent.Reload]
	newEpoch bool
}

// isDone reports whether a turn is the answer to an order.
func (o order) isDone(t *admin.MemberTurn) bool {
	return t != nil && t.Operation == o.Operation && !(o.Back && (t.Outcome == admin.TurnTrial || t.Outcome == admin.TurnKept))
}

// obey begins a turn unless it has begun before, and returns the report of this member.
func (a *Agent) obey(o order) admin.MemberProgram {
	a.mu.Lock()
	if t := a.state.Turn; !a.turning && (t == nil || !o.isDone(&t.MemberTurn)) {
		a.turning = true
		a.orders <- o // there is room: turning is set until the last order is done
	}
	a.mu.Unlock()
	return a.report()
}

// startTurning reports whether this member was not in a turn.
func (a *Agent) startTurning() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.turning
	a.turning = true
	return !was
}

func (a *Agent) stopTurning() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.turning = false
}

const (
	tendEvery  = time.Second
	pruneEvery = time.Minute
)

// tend performs orders and judges the trial, until ctx ends or another process takes over.
func (a *Agent) tend(ctx context.Context) {
	if s := a.current(); !a.Supervised && s.Current != nil { // the installed program has won at the start
		digest, _ := program.DigestOf(a.Self)
		_ = a.save(s.withInstalled(digest))
	}
	t := a.newTrial()
	defer t.close()
	for pruned := (time.Time{}); ; {
		replaced := false
		select {
		case <-ctx.Done():
			return
		case o := <-a.orders:
			if replaced = a.perform(ctx, o, t); !replaced {
				a.stopTurning()
			}
		case <-wait.NextTick(tendEvery):
			a.dropUnusableFormer()
			replaced = t.judge(ctx)
		}
		if replaced {
			return
		}
		if time.Since(pruned) > pruneEvery {
			pruned = time.Now()
			a.prune()
		}
	}
}

// perform reports whether another process takes over.
func (a *Agent) perform(ctx context.Context, o order, t *trial) (replaced bool) {
	operation, p := &admin.Operation{ID: o.Operation, Running: true}, &plan{Watch: defaultWatch}
	if !o.local {
		a.Cluster.CatchUp(ctx)
		operation, p = latest(a.Cluster.View().State())
	}
	if operation.ID != o.Operation || !operation.Running || p == nil {
		return false // the leader repeats the order if it still holds
	}
	if !o.Back {
		return a.advance(ctx, o, p, t)
	}
	s := a.current()
	own := s.Turn != nil && s.Turn.Operation == o.Operation && s.Turn.Changed
	s.Turn = &turn{Operation: o.Operation, Version: build.Current().Version}
	if !own && operation.Kind != rollout.Rollback { // the upgrade stopped before it had changed this member
		_ = a.save(s.ended(admin.TurnReturned, ""))
		return false
	}
	return a.goBack(ctx, s, admin.TurnReturned, "")
}

// advance starts the program of a plan on trial.
func (a *Agent) advance(ctx context.Context, o order, p *plan, t *trial) (replaced bool) {
	before, ready := a.current(), a.prepare(ctx, p)
	next := before
	next.Turn = &turn{
		Operation: o.Operation, Version: cmp.Or(ready.To.Version, p.Version), Outcome: admin.TurnTrial,
		Local: o.local, Changed: ready.To.Digest != ready.From.Digest, Watch: p.Watch,
	}
	failed := before
	failed.Turn = next.Turn
	fail := func(why error) {
		a.Logger.Error("turn failed; the former program serves on", "version", ready.To.Version, "error", why)
		if needsRestart(why.Error()) { // not the fault of the program
			failed.Current, failed.Installed = before.Current, before.Installed
		}
		_ = a.save(failed.ended(admin.TurnFailed, why.Error()))
	}
	err := errors.New(ready.Refusal)
	if ready.Refusal == "" {
		err = t.measure(ctx, p, next.Turn)
	}
	if err == nil {
		next.Installed, _ = program.DigestOf(a.Installed) // "" if it is gone
		if next.Current = &ready.To; next.Turn.Changed {
			next.Former = &ready.From
		}
		failed.Current, failed.Installed = &ready.From, next.Installed // a start must not choose an installed program that has failed
		a.Logger.Info("turn begins", "version", ready.To.Version)
		err = a.Host.Replace(ctx, Replacement{
			File: a.store.Path(ready.To), NewEpoch: o.newEpoch, Commit: func() error { return a.save(next) }, Undo: fail,
		})
	}
	if err != nil && ctx.Err() == nil {
		fail(err)
	}
	return err == nil
}

// needsRestart looks at text, because the reason comes from another process.
func needsRestart(reason string) bool {
	return strings.Contains(reason, handover.ErrNeedsRestart.Error())
}

// goBack returns to the former program. If this process cannot hand over, it ends, and the supervisor starts that program.
func (a *Agent) goBack(ctx context.Context, s state, outcome, reason string) (replaced bool) {
	err := errors.New("it has no former program")
	if s.Former != nil {
		if err = a.store.Check(*s.Former); err == nil {
			err = a.checkConfiguration(ctx, *s.Former)
		}
	}
	if ctx.Err() != nil {
		return false
	}
	next := s.returned(outcome, reason)
	if s.Current == nil { // this is the installed program, which the next start must not choose again
		next.Installed, _ = program.DigestOf(a.Self)
	}
	if err == nil {
		err = a.save(next) // first: from now on, a crash leads there, too
	}
	if err != nil {
		stuck := fmt.Sprintf("it cannot go back: %v", err)
		if reason != "" {
			stuck = reason + "; " + stuck
		}
		a.Logger.Error("cannot go back to the former program", "error", err)
		_ = a.save(s.ended(admin.TurnStuck, stuck))
		return false
	}
	a.Logger.Warn("going back to the former program", "version", next.Current.Version, "reason", reason)
	undo := func(why error) { _ = a.save(s.ended(admin.TurnStuck, "it cannot go back: "+why.Error())) }
	err = a.Host.Replace(ctx, Replacement{File: a.store.Path(*next.Current), Commit: func() error { return nil }, Undo: undo})
	switch {
	case err == nil || ctx.Err() != nil:
	case outcome == admin.TurnFailed:
		a.Host.Quit(err)
	default: // this program works, so a gap would be the greater harm
		undo(err)
		return false
	}
	return true
}

// dropUnusableFormer gives up the way back once the feature level is raised.
func (a *Agent) dropUnusableFormer() {
	if s := a.current(); s.Former != nil && s.Former.Feature < int(a.Cluster.View().State().Feature()) {
		s.Former = nil
		_ = a.save(s)
	}
}

// prune keeps the present program and the former one, and the files that another root or a new member may still fetch.
func (a *Agent) prune() {
	s := a.current()
	var keep []string
	for _, p := range []*program.Program{s.Current, s.Former} {
		if p != nil {
			origin, _ := a.store.OriginOf(*p) // rootctl verifies the program by that file
			keep = append(keep, p.Digest, origin.Digest)
		}
	}
	if _, p := latest(a.Cluster.View().State()); p != nil {
		for _, f := range p.Files {
			keep = append(keep, f.Digest)
		}
	}
	if p := clusterProgram(a.Cluster.View().State()); p != nil {
		for _, f := range p.Files {
			keep = append(keep, f.Digest)
		}
	}
	a.store.Prune(keep...)
}
