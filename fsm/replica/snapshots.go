package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/safefs"
)

// snapshots are Raft's snapshots in files. The library never removes a half-written snapshot, which remains after an error or a crash: they
// would fill the disk. This store removes them.
type snapshots struct {
	files *raft.FileSnapshotStore
	base  *safefs.Dir // the library opens its files by their paths, so each call of it goes through base.Do
	dir   string

	stored  func(index uint64) // is called when a snapshot is on the disk; may be nil
	damaged atomic.Bool        // the newest snapshot was found damaged, and none was taken since

	mu   sync.Mutex          // held while a snapshot begins or ends
	open map[string]struct{} // names of snapshots that are being written
}

var _ raft.SnapshotStore = (*snapshots)(nil)

const (
	snapshotsName  = "snapshots"
	snapshotsKept  = 2
	unfinishedName = ".tmp" // the end of the name of a snapshot that is being written
)

func openSnapshots(o *Options) (*snapshots, error) {
	base, err := safefs.OpenDir(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	s := &snapshots{base: base, dir: filepath.Join(o.Dir, snapshotsName), open: map[string]struct{}{}}
	err = base.Do(func() (err error) {
		s.files, err = raft.NewFileSnapshotStoreWithLogger(base.Path, snapshotsKept, newHCLog(o.Logger))
		return err
	})
	if err != nil {
		base.Close()
		return nil, fmt.Errorf("open snapshots in %s: %w", o.Dir, err)
	}
	s.sweep()
	return s, nil
}

func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep()
	var sink raft.SnapshotSink
	err := s.base.Do(func() (err error) {
		sink, err = s.files.Create(version, index, term, conf, confIndex, tr)
		return err
	})
	if err != nil {
		s.failed(err)
		return nil, err
	}
	s.open[sink.ID()+unfinishedName] = struct{}{}
	return &snapshotSink{SnapshotSink: sink, store: s, index: index}, nil
}

// sweep removes half-written snapshots. It runs at the start, before each snapshot and after an error.
func (s *snapshots) sweep() {
	files, _ := safefs.ReadDir(s.dir)
	for _, f := range files {
		if _, open := s.open[f.Name()]; !open && strings.HasSuffix(f.Name(), unfinishedName) {
			_ = safefs.RemoveAll(filepath.Join(s.dir, f.Name()))
		}
	}
}

// failed cleans up after a snapshot that could not be written. If the disk is full, it also removes all but the newest snapshot: without
// room for a new one the log would grow forever, and the older ones are never used.
func (s *snapshots) failed(err error) {
	s.sweep()
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return
	}
	all, err := s.List()
	for i := 1; err == nil && i < len(all); i++ {
		_ = safefs.RemoveAll(filepath.Join(s.dir, all[i].ID))
	}
}

// snapshotSink is a snapshot that is being written.
type snapshotSink struct {
	raft.SnapshotSink
	store *snapshots
	index uint64
	err   error // the first error of Write
	ended bool  // Raft closes a sink again after the state machine has closed or cancelled it
}

func (s *snapshotSink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	if s.err == nil {
		s.err = err
	}
	return n, err
}

func (s *snapshotSink) Close() error {
	again := s.ended
	if err := s.end(s.store.base.Do(s.SnapshotSink.Close)); err != nil || again {
		return err
	}
	s.store.damaged.Store(false)
	s.store.removeOld()
	if s.store.stored != nil {
		s.store.stored(s.index)
	}
	return nil
}

// Cancel implements [raft.SnapshotSink]. Raft calls it after an error of Write.
func (s *snapshotSink) Cancel() error { return s.end(s.store.base.Do(s.SnapshotSink.Cancel)) }

func (s *snapshotSink) end(err error) error {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.ended = true
	delete(s.store.open, s.ID()+unfinishedName)
	if why := errors.Join(s.err, err); why != nil {
		s.store.failed(why)
	}
	return err
}

// Snapshot takes a snapshot now and shortens the log. It does nothing if there is no new entry since the last one.
func (r *Replica) Snapshot(ctx context.Context) error {
	_, err := ask(ctx, r, withoutDisk, func(node *raft.Raft) raft.Future { return node.Snapshot() })
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("take snapshot: %w", err)
	}
	return nil
}

// Compact takes a snapshot and deletes all entries up to it. Members that lag behind get the snapshot.
func (r *Replica) Compact(ctx context.Context) error {
	if err := r.Snapshot(ctx); err != nil {
		return err
	}
	all, err := r.stores.snapshots.List()
	if err != nil || len(all) == 0 {
		return err
	}
	if err := r.stores.log.DeleteRange(0, all[0].Index); err != nil {
		return fmt.Errorf("shorten the log: %w", err)
	}
	return nil
}

// HoldsRestore reports whether the log still has the entries of a restore ([fsm.Restore]). A new member should not begin with such a log: it
// would apply the whole archive, and everything before it, instead of getting a snapshot.
func (r *Replica) HoldsRestore() bool {
	at := r.opts.FSM.RestoredAt()
	if at == 0 {
		return false
	}
	first, _ := r.stores.disk.bounds()
	return first != 0 && first <= at
}
