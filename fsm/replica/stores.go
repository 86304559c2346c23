package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rootd/rootd/transport/safefs"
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
	databaseName    = "raft.db"
	lockTimeout     = time.Second
	logCacheEntries = 512
)

// stores are Raft's files.
type stores struct {
	path      string // of raft.db
	bolt      *raftboltdb.BoltStore
	journal   *journal   // on top of bolt
	highWater *highWater // on top of journal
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
	if s.snapshots != nil {
		s.snapshots.base.Close()
	}
	if s.log != nil && s.log.writes.Load() > 0 {
		// Versions of feature level 4 find the commit index only under this key. After an error, they wait for the leader to tell them.
		_ = s.bolt.SetUint64(commitKey, s.log.persisted())
	}
	if err := errors.Join(s.journal.close(), s.highWater.close(), s.bolt.Close()); err != nil {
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
	if fi, err := safefs.Stat(s.path); err == nil {
		s.size.Store(fi.Size())
	}
	if free, err := freeSpace(s.path); err == nil {
		s.free.Store(max(free, 1)) // 0 means unknown
	}
}

// openStores does not change a file that is damaged or not a Raft log.
func openStores(o Options) (*stores, error) {
	found, err := verify(&o)
	if err != nil {
		return nil, err
	}
	if err := safefs.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create Raft directory: %w", err)
	}
	s := &stores{path: filepath.Join(o.Dir, databaseName)}
	err = guard(s.path, func() (err error) {
		s.bolt, err = raftboltdb.New(raftboltdb.Options{
			Path: s.path,
			BoltOptions: &bbolt.Options{
				Timeout:        lockTimeout,
				NoFreelistSync: true,
				FreelistType:   bbolt.FreelistMapType,
				OpenFile:       safefs.OpenFile,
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
	s.highWater = openHighWater(s.journal, o.Dir, found, o.Logger)
	if err := s.wrap(&o); err != nil {
		_ = s.close()
		return nil, err
	}
	return s, nil
}

// openStoresToRead is [openStores] for [recoverState] alone. It works on a disk that is read-only.
func openStoresToRead(o Options) (_ *stores, closeAll func(), err error) {
	found, err := verify(&o)
	if err != nil {
		return nil, nil, err
	}
	s := &stores{path: filepath.Join(o.Dir, databaseName), snapshots: &snapshots{dir: filepath.Join(o.Dir, snapshotsName)}}
	db, closeAll, err := openReadOnly(s.path, checkDatabase)
	if err != nil {
		return nil, nil, err
	}
	s.journal, err = openJournal(db, o.Dir, nil)
	if err == nil {
		s.disk, err = newDisk(s.journal, s.path, o.DiskLimit, o.Logger)
	}
	if err != nil {
		closeAll()
		return nil, nil, err
	}
	s.log = &commitLog{LogStore: s.disk, disk: s.disk}
	s.log.raise(found.Commit)
	return s, closeAll, nil
}

// wrap puts the retries, the cache and the commit index on top of the database, and opens the snapshots.
func (s *stores) wrap(o *Options) (err error) {
	file := store(s.highWater)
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
	s.log.raise(s.highWater.current().Commit)
	if s.snapshots, err = openSnapshots(o); err != nil {
		return err
	}
	s.snapshots.stored = s.highWater.noteSnapshot
	s.measure()
	return nil
}

// ownerKey is the key of the member's ID in the stable store.
var ownerKey = []byte("RootdMember")

// claim binds a new log to this member. [verify] refuses the log of another one, with which a member could vote twice.
func (s *stores) claim(id string) error {
	_, err := s.bolt.Get(ownerKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		err = s.bolt.Set(ownerKey, []byte(id))
	}
	return explain(s.path, err)
}
