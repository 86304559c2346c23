package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
)

// readState reads the state with which a recovery continues: that of the log, or if that is damaged, the one that the options name.
func (o MemberOptions) readState(ctx context.Context, d *datadir.Dir) (*work, error) {
	refuse := func(why, hint string) (*work, error) {
		return nil, &datadir.Error{Path: d.Path, Err: fs.ErrInvalid, Why: why, Fix: hint}
	}
	w, err := o.readLog(d)
	replaces := o.Archive != "" || o.Salvage
	switch {
	case errors.Is(err, replica.ErrInUse):
		return nil, errRunning(d.Path, fs.ErrInvalid)
	case err != nil:
		return nil, err
	case w.damage == nil && replaces:
		return refuse("has an intact log", "start rootd; to go back to a backup: rootctl restore")
	case w.damage == nil:
		return w, nil
	case o.Archive != "":
		return w, w.readArchive(ctx, d, o.Archive)
	case o.Salvage:
		w.survey, err = replica.Salvage(replica.Options{Dir: d.RaftDir(), FSM: w.fsm})
		return w, explainTooNew(d, err)
	}
	from := "BACKUP"
	if datadir.HasBackups(d.Path) {
		from = filepath.Join(d.Path, datadir.DirBackups)
	}
	return nil, &datadir.Error{
		Path: d.Path, Err: w.damage, Why: "cannot be recovered from its log: " + w.damage.Error(),
		Fix: "recover another server, or take the state from a backup: rootctl recover --from " + from +
			"; without any, continue with the intact part of the log: rootctl recover --salvage",
	}
}

func errRunning(dir string, kind error) error {
	return &datadir.Error{Path: dir, Err: kind, Why: "is in use by a running rootd", Fix: "stop rootd, then run this command again"}
}

// readLog applies the log. If it cannot be used, the result has the damage, and an empty state machine.
func (o MemberOptions) readLog(d *datadir.Dir) (w *work, err error) {
	w = new(work)
	if w.fsm, err = fsm.New(fsm.Options{}); err != nil {
		return nil, err
	}
	if repair := d.LastRepair(); repair.Unfinished() {
		why := fmt.Errorf("%w: a repair has not finished: %s", replica.ErrDamaged, repair.Why)
		w.damage = &replica.Damage{Path: d.RaftDir(), Err: why, Committed: repair.Committed}
		return w, nil
	}
	log := replica.Options{Dir: d.RaftDir(), ID: d.Meta.Member.String(), FSM: w.fsm}
	log.MustExist, log.Reached = d.LogEvidence(o.BackedUp)
	w.survey, err = replica.Examine(log)
	halted := w.fsm.Halted()
	switch {
	case errors.As(err, &w.damage):
		return w, nil
	case err == nil && errors.Is(halted, fsm.ErrMalformed):
		w.damage = &replica.Damage{Path: d.RaftDir(), Err: fmt.Errorf("%w: %w", replica.ErrDamaged, halted), Committed: w.survey.Committed}
		w.fsm, err = fsm.New(fsm.Options{})
		return w, err
	}
	return w, explainTooNew(d, cmp.Or(err, halted))
}

// explainTooNew adds a hint to the error for a log that needs a later version.
func explainTooNew(d *datadir.Dir, err error) error {
	if !errors.Is(err, fsm.ErrTooNew) {
		return err
	}
	return &datadir.Error{
		Path: d.Path, Err: err, Why: "has a log that is too new for this program: " + err.Error(),
		Fix: "the log is not damaged, and nothing was changed: use the rootctl of the version that this server has run",
	}
}

// readArchive takes the state from an archive of the directory's cluster.
func (w *work) readArchive(ctx context.Context, d *datadir.Dir, path string) error {
	archive := &Archive{o: ArchiveOptions{Path: path}}
	meta, _, err := archive.read(ctx)
	if err != nil {
		return err
	}
	if meta.Cluster.ID != d.Meta.Cluster {
		return &datadir.Error{
			Path: path, Err: datadir.ErrForeign, Why: "is a backup of another cluster, " + meta.Cluster.Name,
			Fix: "name a backup of the cluster in " + d.Path,
		}
	}
	w.takeBackup(archive.fsm, meta.Term)
	return nil
}

// takeBackup puts the state of a backup in the place of the log.
func (w *work) takeBackup(state *fsm.FSM, term uint64) {
	index := state.View().State().Index
	w.fsm, w.survey = state, &replica.Survey{Snapshot: index, Committed: index, Last: index, Term: term}
}

// ReadLog returns the state in the log of a stopped member, and its term. backedUp is as in [MemberOptions]. The error for a log that
// cannot be used is a [*replica.Damage].
func ReadLog(d *datadir.Dir, backedUp uint64) (*fsm.FSM, uint64, error) {
	w, err := MemberOptions{BackedUp: backedUp}.readLog(d)
	switch {
	case errors.Is(err, replica.ErrInUse):
		return nil, 0, errRunning(d.Path, err)
	case err != nil:
		return nil, 0, err
	case w.damage != nil:
		return nil, 0, w.damage
	}
	return w.fsm, w.survey.Term, nil
}
