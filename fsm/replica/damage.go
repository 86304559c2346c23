package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// Damage is the error for a replica whose files do not hold what it has stored. It wraps [ErrDamaged]. Such a replica must neither serve
// nor vote.
type Damage struct {
	Path      string // of the file, or of the directory if it is not known which file is wrong
	Err       error
	Committed uint64 // the log was committed at least up to here; 0: unknown
}

func (d *Damage) Error() string { return fmt.Sprintf("Raft log %s: %v", d.Path, d.Err) }
func (d *Damage) Unwrap() error { return d.Err }

// withEvidence adds the commit index to a [*Damage].
func withEvidence(err error, committed uint64) error {
	if d, ok := errors.AsType[*Damage](err); ok {
		d.Committed = max(d.Committed, committed)
	}
	return err
}

// recovering runs f. bbolt and the decoder of entries panic, or fault, on some damaged files: then the error wraps [ErrDamaged].
func recovering(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, p)
		}
	}()
	return f()
}

// guard runs a function that reads a file of the log, and explains its error.
func guard(path string, read func() error) error { return explain(path, recovering(read)) }

func explain(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("open Raft log %s: %w: stop the other rootd that uses this directory", path, ErrInUse)
	case errors.Is(err, ErrForeign):
		return fmt.Errorf("open Raft log %s: %w: is this the right directory?", path, err)
	case errors.Is(err, ErrDamaged):
		return &Damage{Path: path, Err: err}
	case errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum), errors.Is(err, bolterrors.ErrVersionMismatch),
		strings.Contains(err.Error(), "file size too small"):
		return &Damage{Path: path, Err: fmt.Errorf("%w: %w", ErrDamaged, err)}
	}
	return fmt.Errorf("open Raft log %s: %w", path, err)
}

// isEnvironmental reports whether an error comes from the limits or the permissions of this process, and says nothing about a file.
func isEnvironmental(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) ||
		errors.Is(err, syscall.ENOMEM) || errors.As(err, new(*safefs.LinkError))
}

// replaceDamagedEvery is the time between two checks whether a snapshot must replace damaged files.
const replaceDamagedEvery = 5 * time.Second

// damageFound is the damage that a running replica has met.
type damageFound struct {
	applied atomic.Pointer[Damage] // in an entry whose effect is in memory: a snapshot replaces it
	fatal   atomic.Pointer[Damage] // in an entry that is not applied yet: Run ends
}

// damagedEntry returns the error that Raft gets for a damaged entry. Raft panics on an error for an entry that it must apply, so then the
// calling goroutine ends with Raft.
func (r *Replica) damagedEntry(index uint64, err error) error {
	damage := &Damage{Path: r.stores.path, Err: err, Committed: r.stores.log.persisted()}
	if index <= r.stores.highWater.current().Snapshot {
		return raft.ErrLogNotFound // the leader sends the snapshot instead
	}
	now := r.run.Load()
	if now == nil {
		return damage
	}
	if index <= now.node.AppliedIndex() {
		r.damage.applied.Store(damage)
		return damage
	}
	r.damage.fatal.Store(damage)
	<-now.ending
	runtime.Goexit()
	return nil
}

// replaceDamaged takes a snapshot when damage was found in files whose content is also in memory. It returns when ctx ends.
func (r *Replica) replaceDamaged(ctx context.Context) {
	for wait.Tick(ctx, replaceDamagedEvery) {
		var why error
		if damage := r.damage.applied.Swap(nil); damage != nil {
			why = damage
		} else if r.stores.snapshots.damaged.Load() {
			why = fmt.Errorf("the newest snapshot in %s is %w", r.stores.snapshots.dir, ErrDamaged)
		} else {
			continue
		}
		r.log.Error("the disk has damaged a file; replacing it with a snapshot of the state in memory", "error", why)
		if err := r.Snapshot(ctx); err != nil && ctx.Err() == nil {
			r.log.Warn("damaged file not replaced", "error", err)
		}
	}
}
