package backup

import (
	"context"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/problem"
)

// A restore without --force assumes that its cluster is lost. If that cluster runs and reaches the store, it sees the new history begin,
// and notes this in its head. The restored cluster then records that it is a trial, and leaves the real one and its partner alone.
// A lost server that returns has not seen the beginning, so the restored cluster still stops it.

// stallAfter is the longest pause of a checker that still counts as running. A paused machine may have been taken for lost.
const stallAfter = 5 * time.Second

// maxWitnessed is how many beginnings a head keeps.
const maxWitnessed = 64

// noteBeginning notes in the head that another history has begun between two checks, while this cluster was running.
func (c *checker) noteBeginning(other *history) {
	_, known := c.others[other.name]
	if known || !c.watching || slices.Contains(c.head.Witnessed, other.name) {
		return
	}
	kept := c.head.Witnessed[max(0, len(c.head.Witnessed)+1-maxWitnessed):]
	c.head.Witnessed = append(slices.Clone(kept), other.name)
}

// noteTrial records that this cluster is a trial, if the writer of another history has seen it begin.
func (c *checker) noteTrial(ctx context.Context, other *history) error {
	witnessed := other.head != nil && slices.Contains(other.head.Witnessed, c.line.name())
	restored := c.line.branch == "" // otherwise the history began with a rollback or a clone
	if !witnessed || !restored || !records.BackupHistory.Read(records.In(c.state())).AssumesLoss {
		return nil
	}
	return c.edit(ctx, "note that this restore is a trial", func(tx *records.Tx) error {
		r := records.BackupHistory.Read(tx)
		if r.AssumesLoss && r.Of(other.name) == nil {
			r.AssumesLoss, r.TrialOf = false, other.name
			records.BackupHistory.Put(tx, r)
		}
		return nil
	})
}

// IsTrial reports whether a cluster was restored while the real one was running, and its operator has not chosen it since.
func IsTrial(s *fsm.State) bool { return records.BackupHistory.Read(records.In(s)).TrialOf != "" }

// trialWarnings returns a problem if the cluster is a trial.
func trialWarnings(s *fsm.State) []problem.Problem {
	running := records.BackupHistory.Read(records.In(s)).TrialOf
	if running == "" {
		return nil
	}
	const warning = "this cluster is a trial: history %s was running when it was restored. " +
		"It does not stop the servers of that cluster, and does not contact the second cluster. " +
		"Switch it off; or to replace that cluster: rootctl backup abandon %[1]s"
	return []problem.Problem{problem.RestoreTrial.Newf(running, warning, running)}
}
