package agent

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/wait"
)

// State is a state to save. Release must be called.
type State struct {
	Meta    snapshot.Meta // without time and secrets
	Write   func(io.Writer) error
	Release func()
}

// Options configure an [Agent]. Secrets, Seal, Authority, Spare, Essential and Name are optional.
type Options struct {
	Store   Store
	Cluster string // ID, 32 hexadecimal digits
	Every   time.Duration
	Keep    Keep

	Leads   func() bool
	State   func(context.Context) (*State, error)
	Secrets snapshot.Secrets
	Seal    snapshot.Seal
	// Authority returns the present CA, which replaces that in Secrets after a rotation, or nil.
	Authority func() *pki.Authority
	// Spare returns the names of archives that stay besides those of Keep, unless the store is full. It gets them the latest first.
	Spare func(context.Context, []Backup) ([]string, error)
	// Essential is like Spare, for the archives that stay even if the store is full, because the newest one cannot be restored without them.
	Essential func(context.Context, []Backup) ([]string, error)
	// Name replaces the function [Name]. [Backups] must recognize its results.
	Name func(*snapshot.Meta) string
	// Note records a verified archive in the log.
	Note   func(context.Context, *snapshot.Meta) error
	Now    func() time.Time
	Logger *slog.Logger
}

// Status counts what an agent has done since it was made.
type Status struct {
	Backups, Failures, Removed uint64
	Bytes                      int64         // of the last backup
	Took                       time.Duration // by the last backup
	Problem                    string        // why the last attempt failed; "": it did not
	Newest                     time.Time     // date of the newest archive in the store; zero: none is known
}

// Agent makes backups on a schedule.
type Agent struct {
	o       Options
	pending *pending // belongs to the goroutine of Run

	mu     sync.Mutex // guards what follows
	status Status
	asked  time.Time // when a running List of the store began; zero: none is running
	needed uint64    // see [Agent.Need]
	made   uint64    // index of the last backup
}

// pending is an archive in the store that is not verified, or not in the log. The next attempt continues with it: a store that cannot be
// read, or a log without a leader, must not fill the store with one archive per attempt.
type pending struct {
	name   string
	began  time.Time
	missed bool // the store did not have it when it was read back
	*snapshot.Written
}

// New returns an agent. It does nothing before Run.
func New(o Options) *Agent { return &Agent{o: o} }

// Status returns the counters. Any goroutine may call it.
func (a *Agent) Status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.status
	if silent := a.o.Now().Sub(a.asked); !a.asked.IsZero() && silent > slowList {
		s.Problem = fmt.Sprintf("%s has not answered for %v", a.o.Store, silent.Round(time.Second))
	}
	return s
}

// Need makes a backup due at once, unless the agent has made one at this index of the log or later. Any goroutine may call it.
func (a *Agent) Need(index uint64) {
	a.update(func(*Status) { a.needed = max(a.needed, index) })
}

// Redo is [Agent.Need] for a store that has lost the backups that the agent has made. Any goroutine may call it.
func (a *Agent) Redo(index uint64) {
	a.update(func(*Status) { a.needed, a.made = max(a.needed, index), 0 })
}

// takeNeed reports a need only once, so that a failure is not repeated without a pause.
func (a *Agent) takeNeed() (needed bool) {
	a.update(func(*Status) { needed, a.needed = a.needed > a.made, 0 })
	return needed
}

const (
	checkEvery = 2 * time.Second  // how often Run checks whether a backup is due
	firstRetry = time.Minute      // after a failure; doubled each time, up to a quarter of the interval
	backupMax  = 6 * time.Hour    // for one backup
	stopMax    = 5 * time.Second  // for a store that does not answer while rootd stops
	slowList   = 10 * time.Second // a List that takes longer is reported as a problem
)

// Run makes backups while this member leads, until ctx ends. At the end it does not wait for a silent store: an incomplete archive is never
// used.
func (a *Agent) Run(ctx context.Context) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.schedule(ctx)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(stopMax):
		a.o.Logger.Warn("backup abandoned", "reason", "the store does not answer", "store", a.o.Store.String())
	}
	return nil
}

func (a *Agent) schedule(ctx context.Context) {
	var due time.Time // zero: unknown
	first := min(firstRetry, a.o.Every)
	backoff := wait.Backoff{First: first, Max: max(first, a.o.Every/4)}
	var retry time.Duration // 0: the last backup has not failed
	for wait.Tick(ctx, checkEvery) {
		if !a.o.Leads() {
			due, retry, a.pending = time.Time{}, 0, nil // another member makes the backups
			a.update(func(s *Status) { s.Problem, a.needed = "", 0 })
			continue
		}
		var err error
		if due.IsZero() {
			due, err = a.next(ctx)
		}
		if err == nil {
			if needed := a.takeNeed(); a.o.Now().Before(due) && !needed {
				continue
			}
			err = a.whileLeading(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errNotLeading):
			a.o.Logger.Info("backup canceled", "reason", "another member leads")
			continue
		case errors.Is(err, errPrune): // the backup itself is good
			a.fail(err)
		case err != nil:
			a.fail(err)
			retry = backoff.Next(retry)
			due = a.o.Now().Add(retry)
			continue
		}
		due, retry = a.o.Now().Add(a.o.Every), 0
	}
}

var errNotLeading = errors.New("this member does not lead any more")

// whileLeading makes one backup, and cancels it when this member stops leading: the next leader makes its own.
func (a *Agent) whileLeading(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	leading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	wg.Go(func() {
		for wait.Tick(leading, checkEvery) {
			if !a.o.Leads() {
				stop(errNotLeading)
			}
		}
	})
	err := a.Once(leading)
	if err != nil && errors.Is(context.Cause(leading), errNotLeading) {
		return errNotLeading
	}
	return err
}

func (a *Agent) fail(err error) {
	problem := datadir.Describe(err)
	a.o.Logger.Error("backup failed", "store", a.o.Store.String(), "error", problem)
	a.update(func(s *Status) {
		s.Problem = problem
		s.Failures++
	})
}

func (a *Agent) update(change func(*Status)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.status)
}

// next returns when the next backup is due, by the archives in the store.
func (a *Agent) next(ctx context.Context) (time.Time, error) {
	a.update(func(*Status) { a.asked = a.o.Now() })
	all, err := Backups(ctx, a.o.Store, a.o.Cluster)
	a.update(func(*Status) { a.asked = time.Time{} })
	now := a.o.Now()
	for _, b := range all {
		// A date in the future comes from a wrong clock.
		if age := now.Sub(b.Taken); age >= 0 {
			a.update(func(s *Status) { s.Newest = b.Taken })
			return now.Add(a.o.Every - age), err // uses the monotonic clock, because the wall clock may be changed
		}
	}
	return now, err
}

// Once makes one backup: it writes the archive, reads it back from the store and verifies it, records it in the log, and removes old ones.
func (a *Agent) Once(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, backupMax)
	defer cancel()
	p := a.pending
	if p == nil || a.o.Now().Sub(p.began).Abs() >= a.o.Every {
		var err error
		if p, err = a.write(ctx); errors.Is(err, ErrFull) && a.makeRoom(ctx) {
			p, err = a.write(ctx)
		}
		if err != nil {
			return fmt.Errorf("write backup: %w", err)
		}
	}
	a.pending = p
	if err := a.verify(ctx, p); err != nil {
		return fmt.Errorf("verify backup %s: %w", p.name, err)
	}
	if err := a.o.Note(ctx, &p.Meta); err != nil {
		return fmt.Errorf("backup %s is good, but not in the log: %w", p.name, err)
	}
	a.pending = nil
	took := a.o.Now().Sub(p.began)
	a.o.Logger.Info("backup made", "store", a.o.Store.String(), "file", p.name, "index", p.Meta.Index, "peers", p.Meta.Counts.Peers, "bytes", p.Bytes, "duration", took)
	a.update(func(s *Status) {
		s.Backups++
		s.Bytes, s.Took, s.Problem, s.Newest, a.made = p.Bytes, took, "", p.Meta.Created, p.Meta.Index
	})
	if err := a.prune(ctx, p.name, a.o.Spare); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", errPrune, err)
	}
	return nil
}

// errPrune is wrapped when old archives could not be removed. The new one is good.
var errPrune = errors.New("remove old backups")

func (a *Agent) write(ctx context.Context) (*pending, error) {
	st, err := a.o.State(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Release()
	m := st.Meta
	m.Created = a.o.Now()
	p := &pending{name: Name(&m), began: m.Created}
	if a.o.Name != nil {
		p.name = a.o.Name(&m)
	}
	secrets := a.secrets()
	err = a.o.Store.Put(ctx, p.name, func(to io.Writer) (err error) {
		p.Written, err = snapshot.WriteAs(&ctxWriter{ctx, to}, p.name, m, st.Write, secrets, a.o.Seal)
		return err
	})
	return p, err
}

func (a *Agent) secrets() snapshot.Secrets {
	secrets := a.o.Secrets
	if a.o.Authority != nil {
		secrets.Authority = cmp.Or(a.o.Authority(), secrets.Authority)
	}
	return secrets
}

// Sealed returns the secrets and the recipients that an archive would have if it were written now. Any goroutine may call it.
func (a *Agent) Sealed() snapshot.Sealed { return a.o.Seal.Describe(new(a.secrets())) }

// ctxWriter writes until ctx ends.
type ctxWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w *ctxWriter) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}

// verify reads the archive back from the store. It removes the archive only if it is damaged: a store that cannot be read now may hold a
// good archive. Two reads must find the damage, because the connection or the memory may have changed a bit on the way.
func (a *Agent) verify(ctx context.Context, p *pending) error {
	err := a.check(ctx, p.name, &p.Meta)
	if errors.Is(err, fs.ErrNotExist) {
		if p.missed {
			a.pending = nil // the store has lost it, so the next attempt writes another
		}
		p.missed = true // some stores show a new file late
	}
	if !errors.Is(err, snapshot.ErrDamaged) {
		return err
	}
	if err = a.check(ctx, p.name, &p.Meta); !errors.Is(err, snapshot.ErrDamaged) {
		return err
	}
	a.pending = nil
	if rerr := a.o.Store.Remove(ctx, p.name); rerr != nil {
		return fmt.Errorf("%w; it could not be removed: %w", err, rerr)
	}
	return err
}

// check reads an archive from the store to its end. Unless want is nil, the archive must have this metadata.
func (a *Agent) check(ctx context.Context, name string, want *snapshot.Meta) error {
	r, err := a.o.Store.Open(ctx, name)
	if err != nil {
		return err
	}
	defer r.Close()
	ar, err := snapshot.Open(bufio.NewReaderSize(r, 1<<18))
	if err != nil {
		return err
	}
	if err := ar.Verify(); err != nil {
		return err
	}
	if m := ar.Meta(); want != nil && (m.StateHash != want.StateHash || m.Index != want.Index || m.Secrets.Seal != want.Secrets.Seal) {
		return errors.New("the store has another backup under this name")
	}
	return nil
}

// makeRoom removes old archives from a store that is full, as prune does after a backup: otherwise the store would stay full even
// after a change of the retention rules. It reports whether it removed any.
func (a *Agent) makeRoom(ctx context.Context) bool {
	all, err := Backups(ctx, a.o.Store, a.o.Cluster)
	if err != nil {
		return false
	}
	before := a.Status().Removed
	for _, b := range all {
		if !slices.Contains(a.o.Keep.choose(all, b.Name), false) {
			return false
		}
		if a.check(ctx, b.Name, nil) == nil {
			_ = a.prune(ctx, b.Name, a.o.Essential) // the next attempt to write reports the full store
			break
		}
	}
	return a.Status().Removed > before
}

// prune removes what the rules do not keep. The archive named good has just been verified, and stays.
func (a *Agent) prune(ctx context.Context, good string, spare func(context.Context, []Backup) ([]string, error)) error {
	all, err := Backups(ctx, a.o.Store, a.o.Cluster)
	if err != nil {
		return err
	}
	var spared []string
	if spare != nil {
		if spared, err = spare(ctx, all); err != nil {
			return err
		}
	}
	keep := a.o.Keep.choose(all, good)
	var errs []error
	for i, b := range all {
		if keep[i] || slices.Contains(spared, b.Name) {
			continue
		}
		if !a.o.Leads() {
			break // the next leader does it
		}
		if err := a.o.Store.Remove(ctx, b.Name); errors.Is(err, ErrLocked) {
			continue // a later run removes it
		} else if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", b.Name, err))
			continue
		}
		a.o.Logger.Info("backup removed", "store", a.o.Store.String(), "file", b.Name)
		a.update(func(s *Status) { s.Removed++ })
	}
	return errors.Join(errs...)
}

// Keep is the retention policy: the Last newest archives, and the newest of each of the given number of hours, days, weeks and months. Only
// periods with an archive count. Periods are in UTC, and weeks begin on Monday.
type Keep struct{ Last, Hourly, Daily, Weekly, Monthly int }

// choose reports which archives stay. The one named good always does.
//
// The rules run twice, and an archive stays if either run keeps it. The order by log index protects against wrong clocks. The order by date
// protects against a restore, which sets the index back. Normally both runs agree.
func (k Keep) choose(all []Backup, good string) []bool {
	keep := make([]bool, len(all))
	order := make([]int, len(all))
	var now time.Time
	for i, b := range all {
		order[i] = i
		if b.Name == good {
			keep[i], now = true, b.Taken
		}
	}
	slices.SortStableFunc(order, func(x, y int) int { return cmp.Compare(all[y].Index, all[x].Index) })
	k.mark(keep, all, order)
	order = slices.DeleteFunc(order, func(i int) bool { return all[i].Taken.After(now) })
	slices.SortStableFunc(order, func(x, y int) int { return all[y].Taken.Compare(all[x].Taken) })
	k.mark(keep, all, order)
	return keep
}

// mark applies the rules to archives in an order, the newest first.
func (k Keep) mark(keep []bool, all []Backup, order []int) {
	for _, i := range order[:min(len(order), max(1, k.Last))] {
		keep[i] = true
	}
	for _, rule := range []struct {
		n      int
		period func(time.Time) string
	}{
		{k.Hourly, func(t time.Time) string { return t.Format("2006-01-02T15") }},
		{k.Daily, func(t time.Time) string { return t.Format(time.DateOnly) }},
		{k.Weekly, func(t time.Time) string { y, w := t.ISOWeek(); return fmt.Sprint(y, " ", w) }},
		{k.Monthly, func(t time.Time) string { return t.Format("2006-01") }},
	} {
		seen := map[string]bool{}
		for _, i := range order {
			if p := rule.period(all[i].Taken.UTC()); len(seen) < rule.n && !seen[p] {
				keep[i], seen[p] = true, true
			}
		}
	}
}
