package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Request asks for a moment in a copy.
type Request struct {
	Place
	Cluster string    // its name, or its ID; "": Own, or else the place must have only one
	Own     string    // the ID of the cluster on this machine; "": there is none
	History string    // its name; "": the one that has replaced all others
	At      time.Time // zero: the latest
	Trust   Trust
	// Secrets returns the secrets for an archive that was read. The changes after it need the root's identity.
	Secrets func(*snapshot.Archive) (snapshot.Secrets, error)
	Note    func(progress string)
}

// RequestAsRoot returns a request for a reader that has the root's identity, and so needs no key. The caller adds the place.
func RequestAsRoot(root *vl1.SecretIdentity, cluster string) Request {
	secrets := func(*snapshot.Archive) (snapshot.Secrets, error) { return snapshot.Secrets{Identity: root}, nil }
	return Request{Cluster: cluster, Trust: Trust{Root: &root.Identity}, Secrets: secrets, Note: func(string) {}}
}

// Moment is the state of a cluster at some time. Its peers are those of the archive.
type Moment struct {
	FSM      *fsm.FSM
	Secrets  snapshot.Secrets
	Archive  string // its name
	Meta     *snapshot.Meta
	Origin   Origin
	Changes  int      // applied after the archive
	Skipped  []error  // archives that could not be used
	Warnings []string // why the moment may not be the one that was asked for

	// History is the one that was chosen. A moment from before its start comes from its ancestors.
	History string
	// Histories are all that the copy holds of the cluster, if there is more than one.
	Histories []admin.BackupHistory

	end uint64 // the highest index in the files of its history
}

// State returns the state of the moment.
func (m *Moment) State() *fsm.State { return m.FSM.View().State() }

// End returns the decision to give up the history of the moment, as far as the copy has it. It is for the latest moment of a copy.
func (m *Moment) End() records.Abandoned {
	return records.Abandoned{History: HistoryOf(m.State()), Index: max(m.end, m.State().Index)}
}

// Gap is the error for a moment before which changes are missing.
type Gap struct {
	Why    error
	Moment *Moment // the last one that is whole
	Fix    string  // "": use another copy
}

// ExactTime formats a time so that it names one change.
func ExactTime(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

func (g *Gap) Error() string {
	return fmt.Sprintf("the backup is whole only up to %s: %v", ExactTime(g.Moment.State().Time), g.Why)
}

// Hint returns what the operator can do.
func (g *Gap) Hint() string {
	return cmp.Or(g.Fix, "use another copy") + "; or restore that moment, and lose what came after it: --at " + ExactTime(g.Moment.State().Time)
}

// Load chooses a history, reads the newest good archive before a moment, and applies the changes up to it. If some are missing, the error
// is a [*Gap]. If no history has replaced all others, it is an [*Ambiguous].
func Load(ctx context.Context, q Request) (*Moment, error) {
	m, err := q.load(ctx)
	if gap, ok := errors.AsType[*Gap](err); ok && errors.Is(gap.Why, fs.ErrNotExist) || errors.Is(err, errCutList) {
		return q.load(ctx) // a running cluster may have changed the files since they were listed
	}
	return m, err
}

func (q *Request) load(ctx context.Context) (*Moment, error) {
	c, err := q.catalog(ctx)
	if err != nil {
		return nil, err
	}
	if q.History == "" { // the part that is left out may have another history
		if err := c.checkList(ctx, q.Changes); err != nil {
			const fix = "try again, or copy the store to a directory; --history NAME restores one that rootctl backup list shows"
			return nil, &datadir.Error{Path: q.Archives.String(), Err: err, Why: err.Error(), Fix: fix}
		}
	}
	chosen, err := q.choose(ctx, c)
	if err != nil {
		return nil, err
	}
	m, err := chosen.moment, chosen.err
	if !q.At.IsZero() || m == nil && err == nil {
		m, err = q.fromLineage(ctx, c, chosen.history)
	}
	if m != nil {
		m.History, m.Histories = chosen.name, chosen.all
	}
	return m, err
}

var errTooLate = errors.New("the full backup is later than the moment")

// fromLineage loads the moment from a history, or from the one that it continues.
func (q *Request) fromLineage(ctx context.Context, c *catalog, h *history) (*Moment, error) {
	var first time.Time
	for range c.histories { // parents form no circle, unless the files are wrong
		m, err := q.fromHistory(ctx, c, h)
		if !errors.Is(err, errTooLate) {
			return m, err
		}
		if all := h.candidates(); len(all) > 0 {
			first = all[len(all)-1].Taken
		}
		if h = c.parentOf(h); h == nil {
			break
		}
	}
	fix := "its first moment is --at " + ExactTime(first.Add(time.Second).UnixMilli())
	return nil, &datadir.Error{Path: q.Archives.String(), Why: "has nothing that old", Fix: fix}
}

// fromHistory loads the moment from one history. The error is errTooLate if that begins after the moment.
func (q *Request) fromHistory(ctx context.Context, c *catalog, h *history) (*Moment, error) {
	archives := h.candidates()
	var skipped []error
	for i, a := range archives {
		isOldest := i == len(archives)-1 // its state may be older than its date
		if !q.At.IsZero() && a.Taken.After(q.At) && !isOldest {
			continue
		}
		m, err := q.readArchive(ctx, h, a, isOldest)
		switch {
		case unusable(err) && m == nil:
			skipped = append(skipped, fmt.Errorf("%s: %w", a.Name, err))
		case errors.Is(err, errTooLate):
		case err != nil:
			return nil, err
		default:
			m.Skipped, m.end = skipped, h.end()
			if err := q.checkUnread(c, m); err != nil {
				return nil, err
			}
			q.addMissingCA(ctx, h, m)
			later := slices.Concat(archives[:i], slices.DeleteFunc(slices.Clone(h.saved), func(b agent.Backup) bool { return b.Index <= h.end() }))
			sortByIndex(later)
			return m, q.follow(ctx, m, h, later)
		}
	}
	switch {
	case len(skipped) > 0:
		return nil, fmt.Errorf("%s has no good full backup for this moment: %w", q.Archives, errors.Join(skipped...))
	case len(archives) == 0 && q.At.IsZero():
		why := fmt.Sprintf("has no full backup of history %s", h.name)
		return nil, &datadir.Error{Path: q.Archives.String(), Why: why, Fix: "use another copy, or another history: rootctl backup list"}
	}
	return nil, errTooLate
}

// addMissingCA takes the CA's key from another archive of the history, if a member without it has written the one in use. The head names
// the CA, so one that was replaced does not come back. After a failure, the restore asks for the key.
func (q *Request) addMissingCA(ctx context.Context, h *history, m *Moment) {
	if !m.Meta.Secrets.Any() || m.Meta.Secrets.Authority != "" || !m.hasIdentity() {
		return
	}
	if err := h.readHead(ctx, q.Changes, records.NewKey(m.Secrets.Identity)); err != nil || h.head == nil || h.head.Authority == "" {
		return
	}
	name, _ := newestWithCA(ctx, q.Archives, h.archives, h.head.Authority)
	if name == "" {
		return
	}
	a, closer, err := openArchive(ctx, q.Archives, name)
	if err != nil {
		return
	}
	defer closer.Close()
	if a.Verify() != nil {
		return
	}
	if secrets, err := q.Secrets(a); err == nil && secrets.Authority != nil {
		m.Secrets.Authority = secrets.Authority
		m.Warnings = append(m.Warnings, fmt.Sprintf("%s lacks the key of the CA, which is taken from %s", m.Archive, name))
	}
}

// checkUnread reports the archives that may be newer than the one in use, but could not be read.
func (q *Request) checkUnread(c *catalog, m *Moment) error {
	for _, a := range c.unread {
		if a.Taken.Before(m.Meta.Created) || !q.At.IsZero() && a.Taken.After(q.At) {
			continue
		}
		err := fmt.Errorf("%s: %w", a.Name, a.err)
		if !unusable(err) {
			return err
		}
		m.Skipped = append(m.Skipped, err)
	}
	return nil
}

// readArchive returns a moment, also with an error, if the state of the archive is good.
func (q *Request) readArchive(ctx context.Context, h *history, b agent.Backup, isOldest bool) (*Moment, error) {
	q.Note("reading " + b.Name)
	a, closer, err := openArchive(ctx, q.Archives, b.Name)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	// Lists show whole seconds, and the time that they show for the oldest archive must be one that can be restored.
	listed := isOldest && q.At.Equal(b.Taken)
	if !q.At.IsZero() && a.Meta().Time.After(q.At) && !listed {
		return nil, errTooLate
	}
	m := &Moment{Archive: b.Name, Meta: a.Meta()}
	if m.FSM, err = fsm.New(fsm.Options{}); err != nil {
		return nil, err
	}
	if err := m.FSM.Restore(io.NopCloser(a.State())); err != nil {
		return nil, a.StateError(err)
	}
	if m.FSM.Hash().String() != m.Meta.StateHash || m.State().Cluster.Root.String() != m.Meta.Cluster.Root {
		return nil, fmt.Errorf("%w: its state is not the one that its metadata names", snapshot.ErrDamaged)
	}
	if err := checkSignedName(b.Name, a); err != nil {
		return nil, err
	}
	// The secrets come before the origin, because a wrong key is the better explanation for an origin that it does not prove.
	if m.Secrets, err = q.Secrets(a); err != nil {
		return m, err
	}
	if m.Origin, err = h.checkOrigin(&q.Trust, b.Name, a, m.State()); err != nil {
		return nil, err
	}
	return m, nil
}

// follow applies the changes after the archive. later are the archives after it, the newest first.
func (q *Request) follow(ctx context.Context, m *Moment, h *history, later []agent.Backup) error {
	all := piecesAfter(h.pieces, m.Meta.Index)
	if !m.hasIdentity() {
		if len(all) == 0 {
			return q.checkEnd(ctx, m, h, later)
		}
		return &datadir.Error{
			Path: q.Archives.String(), Err: snapshot.ErrNoSecret, Why: "has changes after its full backup, which only the root's identity opens",
			Fix: "name the file that contains it: --identity identity.secret",
		}
	}
	key := records.NewKey(m.Secrets.Identity)
	chain := newChain(link{position: position{m.State().Index, m.State().Mark()}})
	for part := range slices.Chunk(all, readAhead) {
		q.Note("reading the changes of " + part[0].began.Format(time.RFC3339))
		deltas, errs := readPieces(ctx, q.Changes, key, part)
		for i := range part {
			if done, err := q.applyPiece(m, chain, &part[i], deltas[i], errs[i]); done || err != nil {
				return err
			}
		}
	}
	if chain.why != nil {
		return q.gap(m, chain.why)
	}
	return q.checkEnd(ctx, m, h, later)
}

func (m *Moment) hasIdentity() bool {
	return m.Secrets.Identity != nil && m.Secrets.Identity.Identity == m.State().Cluster.Root
}

// applyPiece applies the changes of a piece up to the moment. unread is the error of reading it. done means that no later piece counts.
func (q *Request) applyPiece(m *Moment, chain *chain, p *piece, deltas []fsm.Delta, unread error) (done bool, err error) {
	covered, err := chain.covers(p)
	switch {
	case err != nil:
		return true, q.gap(m, err)
	case covered:
		return false, nil
	case unread != nil && p.from <= m.State().Index && !q.At.IsZero() && p.began.After(q.At):
		return true, nil // it begins after the moment
	case lost(unread):
		chain.skip(p, unread)
		return false, nil
	case unread != nil:
		return true, unread
	}
	first, err := chain.add(p, linksOf(deltas))
	if err != nil {
		return true, q.gap(m, err)
	}
	for i := first; i < len(deltas); i++ {
		if !q.At.IsZero() && deltas[i].Time > q.At.UnixMilli() {
			return true, nil
		}
		switch err := m.FSM.Advance(&deltas[i]); {
		case errors.Is(err, fsm.ErrTooNew):
			return true, p.tooNew(err)
		case err != nil:
			return true, q.gap(m, fmt.Errorf("%s: %w", p.name(), err))
		}
		m.Changes++
	}
	return false, nil
}

// checkEnd is for a moment after the last change in the pieces. If the next archive or the head shows another state, changes are missing.
func (q *Request) checkEnd(ctx context.Context, m *Moment, h *history, later []agent.Backup) error {
	for _, a := range slices.Backward(later) {
		if a.Index <= m.State().Index {
			continue
		}
		next, err := q.stateOf(ctx, h, a.Name)
		switch {
		case unusable(err):
			continue
		case err != nil:
			return err
		case next.Mark() != m.State().Mark():
			return q.gap(m, fmt.Errorf("the changes from then until the full backup of %s are missing", a.Taken.Format(time.RFC3339)))
		case !q.At.IsZero() && a.Taken.After(q.At):
			return nil
		}
	}
	return q.checkHead(ctx, m, h)
}

func (q *Request) checkHead(ctx context.Context, m *Moment, h *history) error {
	if m.hasIdentity() && h.head == nil {
		if err := h.readHead(ctx, q.Changes, records.NewKey(m.Secrets.Identity)); err != nil {
			return err
		}
	}
	noFolder := !h.headListed && len(h.pieces) == 0
	// Feature level 4 makes the folder only with the first change after an archive, so its store may be whole without one.
	mayLackFolder := noFolder && len(h.archives) > 0 && shipsChanges(m.State())
	switch {
	case h.head != nil && h.head.Index > m.State().Index && h.head.Mark != m.State().Mark():
		const format = "the cluster wrote changes up to %s, but the files are missing, or the store does not list them"
		return q.gap(m, fmt.Errorf(format, ExactTime(h.head.LastChange.UnixMilli())))
	case h.head != nil:
	case noFolder && h.signedFrom() != 0, mayLackFolder && isUnused(m.State()):
		err := q.gap(m, fmt.Errorf("the hidden folder %s is missing or empty, which has all later changes", changesFolder))
		if gap, ok := errors.AsType[*Gap](err); ok {
			gap.Fix = "copy the whole store, as with cp -a STORE/. TARGET (a * leaves hidden folders out)"
		}
		return err
	case h.signedFrom() != 0:
		m.Warnings = append(m.Warnings, "the head of the history cannot be read, so it is unknown whether the last changes are missing")
	case mayLackFolder:
		m.Warnings = append(m.Warnings, fmt.Sprintf("there are no changes after the full backup: if this is a copy, it may lack the hidden folder %s",
			changesFolder))
	}
	return nil
}

func shipsChanges(s *fsm.State) bool { return PolicyOf(s).On || records.BackupsInFile.Any(s) }

// isUnused reports whether a state is that of a new cluster, which nobody means to restore.
func isUnused(s *fsm.State) bool { return s.Peers == 0 && s.Networks.Empty() }

// stateOf returns the state of an archive without its peers.
func (q *Request) stateOf(ctx context.Context, h *history, name string) (*fsm.State, error) {
	a, closer, err := openArchive(ctx, q.Archives, name)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	state, err := verifiedState(a)
	if err == nil {
		_, err = h.checkOrigin(&q.Trust, name, a, state)
	}
	return state, err
}

// gap returns the error for missing changes, or nil if the request is for the last moment before them.
func (q *Request) gap(m *Moment, why error) error {
	if !q.At.IsZero() && q.At.UnixMilli() <= m.State().Time {
		return nil
	}
	return &Gap{Why: why, Moment: m}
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
