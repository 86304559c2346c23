package upgrade

import (
	"context"
	"fmt"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

// noteKeysPause is short, so that a backup has a change of the keys about as soon as any other change. It is shorter still after the
// start, because a script may save an archive as soon as a new cluster is ready.
func noteKeysPause(started time.Time) time.Duration {
	if time.Since(started) < 5*time.Second {
		return 20 * time.Millisecond
	}
	return wait.Rest
}

// noteKeys keeps this member's record of its keys current, until ctx ends. The records show where the secret key is, and go into backups.
func (a *Agent) noteKeys(ctx context.Context) {
	started := time.Now()
	for ok := true; ok; ok = wait.Tick(ctx, noteKeysPause(started)) {
		if a.Cluster.View().State().Feature() < fsm.RecordsLevel || a.Cluster.Behind() {
			continue
		}
		trust, err := program.ReadTrust(a.Cluster.DataDir())
		if err != nil {
			continue // rootctl upgrade status reports it
		}
		own := records.MemberKeys{
			Member: a.Cluster.Name(), File: trust.Text(), HasSecret: program.HasSecretKey(a.Cluster.DataDir()),
			Key: fmt.Sprint(a.Cluster.ID()),
		}
		if err := noteOwnKeys(ctx, a.records, &own); err != nil {
			a.Logger.Debug("keys for upgrades not in the log yet", "error", err)
		}
	}
}

// noteOwnKeys writes to the log only if a record changes: it runs every second.
func noteOwnKeys(ctx context.Context, editor *records.Editor, own *records.MemberKeys) error {
	return editor.EditIfNeeded(ctx, "note the keys for upgrades", func(tx *records.Tx) error {
		if own.File != "" || records.UpgradeKeys.Any(tx.State) {
			records.UpgradeKeys.Put(tx, own)
		}
		for _, key := range program.Obsolete(program.Reports(tx.State)) {
			records.UpgradeKeys.Delete(tx, key)
		}
		return nil
	})
}

// keyProblems returns a problem if the key that signs upgrades may be lost, or would be lost with its machine.
func keyProblems(s *fsm.State) []problem.Problem {
	reports := program.Reports(s)
	if lost := program.SecretProblems(reports); lost != nil {
		return lost
	}
	if hasRecoveryKey := records.Backups.Read(records.In(s)).On; hasRecoveryKey {
		return program.SpareProblems(reports)
	}
	return nil
}
