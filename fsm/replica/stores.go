package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

var (
	// ErrDamaged is wrapped when a file on the disk is damaged.
	ErrDamaged = errors.New("damaged")
	// ErrForeign is wrapped when raft.db is another database, or that of another member.
	ErrForeign = errors.New("not a raft log")
	// ErrInUse is wrapped when another process has the log open.
	ErrInUse = errors.New("in use by another process")
)

const (
	lockTimeout     = time.Second
	logCacheEntries = 512
)

// stores are Raft's files.
type stores struct {
	path      string // of raft.db
	bolt      *raftboltdb.BoltStore
	journal   *journal   // on top of bolt
	disk      *disk      // repeats writes that fail; also Raft's stable store
	log       *commitLog // on top of disk
	snapshots *snapshots
	size      atomic.Int64  // of raft.db in bytes
	free      atomic.Uint64 // bytes free on the disk
	closed    atomic.Bool
}

// close closes the files, once.
func (s *stores) close() error {
	if !s.closed.CompareAndSwap(false, true) {
		return nil
	}
	if err := errors.Join(s.journal.close(), s.bolt.Close()); err != nil {
		return fmt.Errorf("close Raft log %s: %w", s.path, err)
	}
	return nil
}

// closeAfter closes the files when all the channels are closed. It returns at once; the result comes through its channel.
func (s *stores) closeAfter(ended ...<-chan struct{}) <-chan error {
	s.closed.Store(true)
	closed := make(chan error, 1)
	go func() {
		for _, e := range ended {
			<-e
		}
		s.closed.Store(false)
		closed <- s.close()
	}()
	return closed
}

// measure measures the log and the free space. It hangs if the disk hangs.
func (s *stores) measure() {
	if fi, err := os.Stat(s.path); err == nil {
		s.size.Store(fi.Size())
	}
	if free, err := freeSpace(s.path); err == nil {
		s.free.Store(free)
	}
}

// openStores does not change a file that is damaged or not a Raft log.
func openStores(o Options) (*stores, error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create Raft directory: %w", err)
	}
	s := &stores{path: filepath.Join(o.Dir, "raft.db")}
	if err := guard(s.path, func() error { return checkBolt(s.path) }); err != nil {
		return nil, err
	}
	err := guard(s.path, func() (err error) {
		s.bolt, err = raftboltdb.New(raftboltdb.Options{
			Path: s.path,
			BoltOptions: &bbolt.Options{
				Timeout:        lockTimeout,
				NoFreelistSync: true,
				FreelistType:   bbolt.FreelistMapType,
			},
			MsgpackUseNewTimeFormat: true,
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	finalized := func() bool { return o.FSM != nil && o.FSM.View().State().Feature() >= journalLevel }
	if s.journal, err = openJournal(s.bolt, o.Dir, finalized); err != nil {
		_ = s.bolt.Close()
		return nil, err
	}
	if err := s.wrap(&o); err != nil {
		_ = s.close()
		return nil, err
	}
	return s, nil
}

// wrap puts the retries, the cache and the commit index on top of the database, and opens the snapshots.
func (s *stores) wrap(o *Options) (err error) {
	file := store(s.journal)
	if o.wrapStore != nil {
		file = o.wrapStore(file)
	}
	if s.disk, err = newDisk(file, s.path, o.DiskLimit, o.Logger); err != nil {
		return fmt.Errorf("read Raft log %s: %w", s.path, err)
	}
	cache, err := raft.NewLogCache(logCacheEntries, s.disk)
	if err != nil {
		return err
	}
	s.log = &commitLog{LogStore: cache, disk: s.disk}
	s.snapshots, err = openSnapshots(o)
	s.measure()
	return err
}

// claim binds the log to this member. A member with the log of another one could vote twice.
func (s *stores) claim(id string) error {
	key := []byte("RootdMember")
	owner, err := s.bolt.Get(key)
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound):
		err = s.bolt.Set(key, []byte(id))
	case err == nil && string(owner) != id:
		err = fmt.Errorf("%w of member %q: it belongs to member %q", ErrForeign, id, owner)
	}
	return explain(s.path, err)
}

func checkBolt(path string) error {
	fi, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !fi.Mode().IsRegular():
		return fmt.Errorf("%w: not a regular file", ErrForeign)
	case fi.Size() == 0: // after a crash at its creation
		return nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		fi, err := os.Stat(path)
		if err != nil {
			return err
		}
		if tx.Size() > fi.Size() {
			return fmt.Errorf("%w: cut off at %d of %d bytes", ErrDamaged, fi.Size(), tx.Size())
		}
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			if n := string(name); n != "logs" && n != "conf" {
				return fmt.Errorf("%w: it has a bucket %q", ErrForeign, n)
			}
			c := b.Cursor() // reads the pages that every start needs
			c.First()
			c.Last()
			return nil
		})
	})
}

// guard runs open. bbolt panics, or faults, on some damaged files: guard returns an error with a hint.
func guard(path string, open func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, p)
		}
		err = explain(path, err)
	}()
	return open()
}

func explain(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("open Raft log %s: %w: stop the other rootd that uses this directory", path, ErrInUse)
	case errors.Is(err, ErrForeign):
		return fmt.Errorf("open Raft log %s: %w: is this the right directory?", path, err)
	case errors.Is(err, ErrDamaged), errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum),
		errors.Is(err, bolterrors.ErrVersionMismatch), strings.Contains(err.Error(), "file size too small"):
		if !errors.Is(err, ErrDamaged) {
			err = fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		return fmt.Errorf("open Raft log %s: %w: %s", path, err, damagedHint)
	}
	return fmt.Errorf("open Raft log %s: %w", path, err)
}

// commitLog is the log store that Raft sees. It also stores the commit index, so that a member that restarts alone can apply its log.
//
// The index is stored in two places. With every append, the Extensions of the last entry get the current commit index:
//
//	size
//	1    1, the version
//	8    index, big-endian
//
// That misses the last append, which is committed later. So when the log is idle, the index is also stored under a key of its own. An
// index never becomes wrong, wherever the entry came from: committed entries are never removed or replaced.
//
// Any goroutine may call note and persisted.
type commitLog struct {
	raft.LogStore
	disk *disk

	staged uint64        // the index for the next append; only Raft's main goroutine uses it
	known  atomic.Uint64 // the highest index that is on disk as committed
	writes atomic.Uint64 // appends
}

var _ raft.LogStore = (*commitLog)(nil)

const (
	extensionVersion = 1
	extensionSize    = 9

	noteInterval = 250 * time.Millisecond // how long the log must be idle before the commit index is stored on its own

	// searchBack is how many entries from the end are searched for a commit index. One append has fewer.
	searchBack = 2048
)

// commitKey is the key of the commit index in the stable store.
var commitKey = []byte("RootdCommitIndex")

// stage sets the commit index that the next append stores.
func (c *commitLog) stage(index uint64) { c.staged = max(c.staged, index) }

func (c *commitLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore]. Other goroutines may be reading the entries, so the one with the index is a copy.
func (c *commitLog) StoreLogs(logs []*raft.Log) error {
	staged := c.staged
	if n := len(logs); n > 0 && staged > 0 {
		last := *logs[n-1]
		last.Extensions = binary.BigEndian.AppendUint64([]byte{extensionVersion}, staged)
		logs = append(append(make([]*raft.Log, 0, n), logs[:n-1]...), &last)
	}
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.writes.Add(1)
	c.raise(staged)
	return nil
}

// note stores the commit index, unless it is on the disk already.
func (c *commitLog) note(index uint64) error {
	if index <= c.known.Load() {
		return nil
	}
	if err := c.disk.SetUint64(commitKey, index); err != nil {
		return err
	}
	c.raise(index)
	return nil
}

func (c *commitLog) raise(index uint64) {
	for {
		old := c.known.Load()
		if index <= old || c.known.CompareAndSwap(old, index) {
			return
		}
	}
}

func (c *commitLog) persisted() uint64 { return c.known.Load() }

// load reads the commit index from the disk. It is at most that of the last entry.
func (c *commitLog) load() (uint64, error) {
	first, last := c.disk.bounds()
	index, err := c.disk.GetUint64(commitKey)
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, fmt.Errorf("read commit index: %w", err)
	}
	for i, n := last, 0; i >= max(first, 1) && n < searchBack; i, n = i-1, n+1 {
		var l raft.Log
		if err := c.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			break // a gap, after a restored snapshot
		} else if err != nil {
			return 0, fmt.Errorf("read log entry %d: %w", i, err)
		}
		if e := l.Extensions; len(e) == extensionSize && e[0] == extensionVersion {
			index = max(index, binary.BigEndian.Uint64(e[1:]))
			break
		}
	}
	index = min(index, last)
	c.raise(index)
	return index, nil
}
