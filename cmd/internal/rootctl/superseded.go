package rootctl

import (
	"context"
	"time"

	"github.com/rootd/rootd/cmd/internal/recovery"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
)

// No rootd runs on a member that a restore has replaced, so the commands that rescue its changes read its data directory.

// supersededMember returns the data directory if the command is for such a member, and otherwise nil.
func (e *env) supersededMember() *datadir.Dir {
	_, noSocket := safefs.Stat(e.socket) // a container's settings may name one although no rootd runs
	if e.address != "" || noSocket == nil || !datadir.IsSuperseded(e.dataDir) {
		return nil
	}
	d := e.member()
	if d != nil {
		e.note("a restore has replaced this server: this is the state in %s, not that of the cluster", e.dataDir)
	}
	return d
}

func (e *env) findChanges(ctx context.Context, q *admin.ChangeQuery) ([]admin.ChangeRecord, error) {
	d := e.supersededMember()
	if d == nil {
		return e.rootd().FindChanges(ctx, q)
	}
	state, _, err := recovery.StateOf(ctx, d)
	if err != nil {
		return nil, err
	}
	return q.Select(cluster.ChangesOf(state.View().State(), q), e.now()), nil
}

func (e *env) saveSuperseded(ctx context.Context, d *datadir.Dir, secrets snapshot.Secrets, seal snapshot.Seal, out *saved) error {
	began := time.Now()
	state, term, err := recovery.StateOf(ctx, d)
	if err != nil {
		return err
	}
	frozen, err := state.Freeze()
	if err != nil {
		return err
	}
	defer frozen.Release()
	meta := snapshot.Describe(frozen)
	meta.Software, meta.Member, meta.Term, meta.Stale, meta.Created = build.Current().Version, d.Meta.Name, term, true, e.now()
	err = e.saveState(out.File, &savedState{meta: meta, write: frozen.Write}, secrets, seal, out)
	out.Seconds = time.Since(began).Seconds()
	return err
}
