package upgrade

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// A member that joins, or was down during an upgrade, runs the program of its package. The leader gives it the program of the cluster in an
// upgrade for that member alone. So the member verifies the file with its own keys, has a trial, and may be of an earlier release.
const (
	catchUpEvery = 2 * time.Second
	catchUpRetry = 30 * time.Second
)

// completed returns the plan of the latest operation if that is an upgrade that has reached its goal. Otherwise it returns nil.
func completed(operation *admin.Operation, p *plan) *plan {
	lines := rollout.Lines(operation, operation.ID)
	if len(lines) == 0 || lines[len(lines)-1].Text != rollout.Upgrade+rollout.LineComplete {
		return nil
	}
	return p
}

// clusterProgram returns the program of the last upgrade, or nil. The record keeps it when a restart has replaced the plan.
func clusterProgram(s *fsm.State) *records.Program {
	operation, p := latest(s)
	if p = completed(operation, p); p != nil {
		return &records.Program{Version: p.Version, Files: p.Files}
	}
	if operation.Kind == rollout.Rollback {
		return nil
	}
	return records.ClusterProgram.Get(records.In(s), "")
}

// catchUp upgrades the members that lag behind whenever this member leads, until ctx ends.
func (a *Agent) catchUp(ctx context.Context) {
	for pause := time.Duration(0); wait.For(ctx, pause) && wait.Tick(ctx, catchUpEvery); {
		notice := ""
		pause = 0
		if a.Cluster.IsLeader() && !a.Cluster.View().State().Operation.Running() {
			if err := a.catchUpOnce(ctx); err != nil {
				notice, pause = err.Error(), catchUpRetry
			}
		}
		a.mu.Lock()
		a.lagging = notice
		a.mu.Unlock()
	}
}

// noteProgram puts the program of the last upgrade into its record, before another operation replaces the plan. It returns false
// if it must be called again.
func (a *Agent) noteProgram(ctx context.Context) (done bool) {
	if a.Cluster.View().State().Feature() < fsm.RecordsLevel {
		return false
	}
	err := a.records.Edit(ctx, "note the program of the cluster", func(tx *records.Tx) error {
		if p := clusterProgram(tx.State); p != nil {
			records.ClusterProgram.Put(tx, p)
		} else {
			records.ClusterProgram.Clear(tx)
		}
		return nil
	})
	return err == nil
}

func (a *Agent) catchUpOnce(ctx context.Context) error {
	state := a.Cluster.View().State()
	wanted := clusterProgram(state)
	if wanted == nil {
		return nil
	}
	runsIt := func(m fsm.Member) bool { return m.Version == wanted.Version }
	differs := func(m fsm.Member) bool { return m.Status == fsm.StatusUp && !runsIt(m) }
	if !slices.ContainsFunc(state.Members, runsIt) || !slices.ContainsFunc(state.Members, differs) {
		return nil
	}
	p := catchUpPlan(state, wanted, a.reports(ctx))
	if len(p.only) == 0 {
		return nil
	}
	q := &admin.UpgradeRequest{ID: derivedID(wanted.Version, idsOf(state, p.only)), Kind: rollout.Upgrade, By: "the cluster", Files: p.Files}
	out, err := a.begin(ctx, q, p)
	if err == nil && len(out.Wrong) > 0 {
		err = errors.New(strings.Join(out.Wrong, "; "))
	}
	if err != nil {
		return fmt.Errorf("server %s cannot take rootd %s from the others yet: %w", strings.Join(p.only, ", "), wanted.Version, err)
	}
	return nil
}

// catchUpPlan returns the plan for the members that lag behind. It keeps the times and the offer of the last upgrade.
func catchUpPlan(s *fsm.State, wanted *records.Program, reports []admin.MemberProgram) *plan {
	p := &plan{Files: wanted.Files, CatchesUp: true, Watch: defaultWatch, Settle: defaultSettle}
	if operation, last := latest(s); completed(operation, last) != nil {
		p.Watch, p.Settle, p.Bake, p.OfferOf = last.Watch, last.Settle, last.Bake, last.offer(operation.ID)
	}
	for _, r := range reports {
		if lags(r, wanted.Version) {
			p.only = append(p.only, r.Name)
		}
	}
	return p
}

// lags reports whether a member should take a version. One that has had another program runs this one on purpose, or has failed with it.
func lags(r admin.MemberProgram, version string) bool {
	isOlder := r.Version != version && (program.Program{Version: r.Version}).Compare(program.Program{Version: version}) <= 0
	hasFailed := r.Turn != nil && r.Turn.Outcome != admin.TurnKept
	return isOlder && r.Silent == "" && r.Refuses == "" && r.Former == "" && !hasFailed
}

func idsOf(s *fsm.State, names []string) (ids string) {
	for _, m := range s.Members {
		if slices.Contains(names, m.Name) {
			ids += fmt.Sprint(m.ID, " ")
		}
	}
	return ids
}

// derivedID returns the same ID of an operation for the same cause, so that the cluster begins that operation once, whoever leads.
func derivedID(cause ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(cause, "\n")))
	return fmt.Sprintf("%x", sum[:len(fsm.OperationID{})])
}
