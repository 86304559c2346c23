package recovery

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/snapshot/restore"
)

// StateOf returns the state of a member that does not run, and its term: from its log, or if that is damaged, from its own backups.
func StateOf(ctx context.Context, d *datadir.Dir) (*fsm.FSM, uint64, error) {
	state, term, err := restore.ReadLog(d, backup.Reached(ctx, d))
	if _, damaged := errors.AsType[*replica.Damage](err); !damaged || !datadir.HasBackups(d.Path) {
		return state, term, err
	}
	q := backup.RequestAsRoot(d.Identity, d.Meta.Cluster)
	q.Place = backup.InStore(agent.NewDir(filepath.Join(d.Path, datadir.DirBackups)))
	m, ownErr := backup.Load(ctx, q)
	if ownErr != nil {
		return nil, 0, fmt.Errorf("%w; and its own backups: %w", err, ownErr)
	}
	return m.FSM, m.Meta.Term, nil
}
