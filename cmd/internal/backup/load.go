package backup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// Request asks for a moment in a copy.
type Request struct {
	Place
	Cluster string    // its name, or its ID; "": the place must have only one
	At      time.Time // zero: the latest
	// Secrets returns the secrets for an archive that was read. The changes after it need the root's identity.
	Secrets func(*snapshot.Archive) (snapshot.Secrets, error)
	Note    func(progress string)
}

// Moment is the state of a cluster at some time. Its peers are those of the archive.
type Moment struct {
	FSM     *fsm.FSM
	Secrets snapshot.Secrets
	Archive string // its name
	Meta    *snapshot.Meta
	Changes int     // applied after the archive
	Skipped []error // archives that could not be used
}

// State returns the state of the moment.
func (m *Moment) State() *fsm.State { return m.FSM.View().State() }

// Gap is the error for a moment before which changes are missing.
type Gap struct {
	Why    error
	Moment *Moment // the last one that is whole
}

// ExactTime formats a time so that it names one change.
func ExactTime(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

func (g *Gap) Error() string {
	return fmt.Sprintf("the backup is whole only up to %s: %v", ExactTime(g.Moment.State().Time), g.Why)
}

// Hint returns what the operator can do.
func (g *Gap) Hint() string {
	return "use another copy; or restore that moment, and lose what came after it: --at " + ExactTime(g.Moment.State().Time)
}

// Load reads the newest good archive before a moment, and applies the changes up to it. If some are missing, the error is a [*Gap].
func Load(ctx context.Context, q Request) (*Moment, error) {
	archives, err := q.archives(ctx)
	if err != nil {
		return nil, err
	}
	var skipped []error
	for i, a := range archives {
		if !q.At.IsZero() && a.Taken.After(q.At) {
			continue
		}
		m, err := q.readArchive(ctx, a.Name)
		switch {
		case unusable(err) && m == nil:
			skipped = append(skipped, fmt.Errorf("%s: %w", a.Name, err))
		case errors.Is(err, errTooLate):
		case err != nil:
			return nil, err
		default:
			m.Skipped = skipped
			return m, q.follow(ctx, m, archives[:i])
		}
	}
	if len(skipped) > 0 {
		return nil, fmt.Errorf("%s has no good archive for this moment: %w", q.Archives, errors.Join(skipped...))
	}
	oldest := archives[len(archives)-1].Taken.Add(time.Second)
	return nil, &datadir.Error{Path: q.Archives.String(), Why: "has nothing that old", Fix: "its first moment is --at " + ExactTime(oldest.UnixMilli())}
}

// archives lists those of the cluster, the newest first.
func (q *Request) archives(ctx context.Context) ([]agent.Backup, error) {
	all, _, err := agent.Archives(ctx, q.Archives)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(a agent.Backup) bool {
		return q.Cluster != "" && !strings.HasPrefix(q.Cluster, a.Cluster) && !strings.HasPrefix(a.Name, q.Cluster+"-"+a.Cluster)
	})
	if len(all) == 0 {
		why := strings.TrimSuffix("has no backup of the cluster "+q.Cluster, " of the cluster ")
		return nil, &datadir.Error{Path: q.Archives.String(), Why: why, Fix: "rootctl snapshot list shows the archives in a store"}
	}
	if i := slices.IndexFunc(all, func(a agent.Backup) bool { return a.Cluster != all[0].Cluster }); i >= 0 {
		why := fmt.Sprintf("has backups of several clusters: %s, %s", all[0].Name, all[i].Name)
		return nil, &datadir.Error{Path: q.Archives.String(), Why: why, Fix: "choose one, such as --cluster " + all[0].Cluster}
	}
	if newest, err := agent.Newest(ctx, q.Archives, all); err == nil && q.At.IsZero() { // the dates may come from a wrong clock
		all = slices.Insert(slices.DeleteFunc(all, func(a agent.Backup) bool { return a == newest }), 0, newest)
	}
	return all, nil
}

var errTooLate = errors.New("the archive is later than the moment")

// readArchive returns a moment, also with an error, if the state of the archive is good.
func (q *Request) readArchive(ctx context.Context, name string) (*Moment, error) {
	q.Note("reading " + name)
	r, err := q.Archives.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	a, err := snapshot.Open(bufio.NewReaderSize(r, 1<<18))
	if err != nil {
		return nil, err
	}
	if !q.At.IsZero() && a.Meta().Time.After(q.At) {
		return nil, errTooLate
	}
	m := &Moment{Archive: name, Meta: a.Meta()}
	if m.FSM, err = fsm.New(fsm.Options{}); err != nil {
		return nil, err
	}
	if err := m.FSM.Restore(io.NopCloser(a.State())); err != nil {
		return nil, a.StateError(err)
	}
	if m.FSM.Hash().String() != m.Meta.StateHash {
		return nil, fmt.Errorf("%w: its state is not the one that its metadata names", snapshot.ErrDamaged)
	}
	m.Secrets, err = q.Secrets(a)
	return m, err
}

// readAhead is how many pieces are read at the same time.
const readAhead = 16

// follow applies the changes after the archive. later are the archives after it, the newest first.
func (q *Request) follow(ctx context.Context, m *Moment, later []agent.Backup) error {
	all, err := listPieces(ctx, q.Changes, m.Meta.Cluster.ID)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(ofEpoch(all, m.Meta.Cluster.Epoch), func(p piece) bool { return p.to <= m.Meta.Index })
	if id := m.Secrets.Identity; len(all) > 0 && (id == nil || id.Identity != m.State().Cluster.Root) {
		return &datadir.Error{
			Path: q.Archives.String(), Err: snapshot.ErrNoSecret, Why: "has changes after its archive, which only the root's identity opens",
			Fix: "name the file that contains it: --identity identity.secret",
		}
	}
	var damaged *piece // unless another piece has its changes
	var why error
	for part := range slices.Chunk(all, readAhead) {
		q.Note(fmt.Sprintf("reading the changes of %s", part[0].began.Format(time.DateTime)))
		deltas, errs := q.readPieces(ctx, part, records.NewKey(m.Secrets.Identity))
		for i := range part {
			switch p := &part[i]; {
			case p.to <= m.State().Index:
				continue
			case errs[i] != nil && p.from <= m.State().Index && !q.At.IsZero() && p.began.After(q.At):
				return nil // it begins after the moment
			case errors.Is(errs[i], errDamaged):
				damaged, why = p, cmp.Or(why, errs[i])
				continue
			case errs[i] != nil:
				return errs[i]
			}
			if arrived, err := q.apply(m, deltas[i]); err != nil {
				return q.gap(m, cmp.Or(why, fmt.Errorf("%s: %w", part[i].name(), err)))
			} else if arrived {
				return nil
			}
			if damaged != nil && damaged.to <= m.State().Index {
				damaged, why = nil, nil
			}
		}
	}
	if why != nil {
		return q.gap(m, why)
	}
	return q.checkEnd(ctx, m, later)
}

func (q *Request) readPieces(ctx context.Context, all []piece, key records.Key) ([][]fsm.Delta, []error) {
	deltas, errs := make([][]fsm.Delta, len(all)), make([]error, len(all))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { deltas[i], errs[i] = all[i].read(ctx, q.Changes, key) })
	}
	wg.Wait()
	return deltas, errs
}

// apply reports whether it has met the first change after the moment.
func (q *Request) apply(m *Moment, deltas []fsm.Delta) (arrived bool, err error) {
	for i := range deltas {
		d := &deltas[i]
		if d.Index <= m.State().Index {
			continue
		}
		if !q.At.IsZero() && d.Time > q.At.UnixMilli() && d.Before == m.State().Mark() {
			return true, nil
		}
		if err := m.FSM.Advance(d); err != nil {
			return false, err
		}
		m.Changes++
	}
	return false, nil
}

// checkEnd is for a moment after the last change in the pieces. If the next archive shows another state, changes are missing.
func (q *Request) checkEnd(ctx context.Context, m *Moment, later []agent.Backup) error {
	for _, a := range slices.Backward(later) {
		if a.Index <= m.State().Index {
			continue
		}
		next, err := q.stateOf(ctx, a.Name)
		switch {
		case unusable(err):
			continue
		case err != nil:
			return err
		case next.Cluster.Epoch == m.State().Cluster.Epoch && next.Mark() != m.State().Mark():
			return q.gap(m, fmt.Errorf("the changes from then until the archive of %s are missing", a.Taken.Format(time.RFC3339)))
		}
		return nil
	}
	return nil
}

// stateOf returns the state of an archive without its peers.
func (q *Request) stateOf(ctx context.Context, name string) (state *fsm.State, err error) {
	r, err := q.Archives.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	a, err := snapshot.Open(bufio.NewReaderSize(r, 1<<18))
	if err != nil {
		return nil, err
	}
	err = a.Peers(func(s *fsm.State) error { state = s; return nil }, nil)
	return state, err
}

// gap returns the error for missing changes, or nil if the request is for the last moment before them.
func (q *Request) gap(m *Moment, why error) error {
	if !q.At.IsZero() && q.At.UnixMilli() <= m.State().Time {
		return nil
	}
	return &Gap{why, m}
}

// Write writes the moment as an archive.
func (m *Moment) Write(w io.Writer, seal snapshot.Seal) error {
	frozen, err := m.FSM.Freeze()
	if err != nil {
		return err
	}
	defer frozen.Release()
	meta := snapshot.Describe(frozen)
	meta.Software, meta.Member, meta.Term, meta.Stale, meta.Created = m.Meta.Software, m.Meta.Member, m.Meta.Term, m.Meta.Stale, m.Meta.Created
	if meta.Time.After(meta.Created) {
		meta.Created = meta.Time
	}
	_, err = snapshot.Write(w, meta, frozen.Write, m.Secrets, seal)
	return err
}
