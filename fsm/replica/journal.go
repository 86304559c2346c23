package replica

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
)

const (
	journalName = "raft.journal"
	journalSize = 256 * blockSize
	// maxRecord is the size up to which an append goes into the journal. Writing a larger one twice costs more than a second sync.
	maxRecord = 16 * blockSize

	// journalLevel is the feature level from which on the journal is used. Before that, a member may go back to a version that reads only
	// raft.db, also after a crash.
	journalLevel = 4
)

// roundKey is the key of the journal's round in the stable store. Without it, or with 0, raft.db has the whole log.
var roundKey = []byte("RootdJournal")

// journal makes small appends cheap. A transaction of bbolt writes several pages and syncs twice. The journal writes one block into a
// file of fixed size, and syncs once. When the file is full, one transaction moves its entries into the database, and a new round begins.
//
// A round has a random number, which is stored in the database and in each record. Records of other rounds do not count.
type journal struct {
	store                // the database
	path    string       // of the journal
	allowed func() bool  // reports whether appends may go into the journal
	tail    atomic.Value // []*raft.Log: the entries that only the journal has. They follow the last entry of the database.

	writing  sync.Mutex // guards the following, and is held during writes. Readers never take it.
	file     *os.File   // nil: the journal is not in use
	round    uint64
	offset   int    // of the next record; journalSize: a new round must begin first
	first    uint64 // index of the first entry of this round; 0: none
	last     uint64 // index of the last entry of the log
	appended bool   // since the journal was opened
	buf      []byte
}

// openJournal reads the journal of a database. It changes neither. Without allowed, the journal can only be read.
func openJournal(db store, dir string, allowed func() bool) (_ *journal, err error) {
	j := &journal{store: db, path: filepath.Join(dir, journalName), allowed: allowed, offset: journalSize}
	if j.last, err = db.LastIndex(); err != nil {
		return nil, err
	}
	j.round, err = db.GetUint64(roundKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) || err == nil && j.round == 0 {
		return j, nil
	}
	if err == nil {
		err = j.load()
	}
	if err != nil {
		_ = j.close()
		return nil, explain(j.path, err)
	}
	return j, nil
}

func (j *journal) load() error {
	content, err := safefs.ReadFile(j.path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%w: the file is missing", ErrDamaged)
	case err != nil:
		return err
	case len(content) != journalSize:
		return fmt.Errorf("%w: it has %d bytes, not %d", ErrDamaged, len(content), journalSize)
	}
	entries, end, err := readRecords(content, j.round)
	if err != nil {
		return err
	}
	j.offset = end
	if len(entries) > 0 {
		j.first = entries[0].Index
	}
	stored := j.last
	tail := slices.DeleteFunc(entries, func(e *raft.Log) bool { return e.Index <= stored })
	if !follows(tail, stored) {
		return fmt.Errorf("%w: its entries do not continue raft.db, which ends at index %d", ErrDamaged, stored)
	}
	j.tail.Store(tail)
	j.last += uint64(len(tail))
	if j.allowed == nil {
		return nil
	}
	if j.file, err = safefs.OpenFile(j.path, os.O_WRONLY|safefs.NoFollow, 0); err != nil {
		return err
	}
	return syncData(j.file) // a killed process may have left its last record in the page cache only
}

// follows reports whether the entries continue a log with the given last index, without a gap.
func follows(entries []*raft.Log, last uint64) bool {
	for i, e := range entries {
		if e.Index != last+1+uint64(i) {
			return false
		}
	}
	return true
}

func (j *journal) tailEntries() []*raft.Log {
	tail, _ := j.tail.Load().([]*raft.Log)
	return tail
}

func (j *journal) GetLog(index uint64, entry *raft.Log) error {
	if tail := j.tailEntries(); len(tail) > 0 && index >= tail[0].Index && index <= tail[len(tail)-1].Index {
		*entry = *tail[index-tail[0].Index]
		return nil
	}
	return j.store.GetLog(index, entry)
}

func (j *journal) FirstIndex() (uint64, error) {
	tail := j.tailEntries()
	first, err := j.store.FirstIndex()
	if first == 0 && len(tail) > 0 {
		first = tail[0].Index
	}
	return first, err
}

func (j *journal) LastIndex() (uint64, error) {
	if tail := j.tailEntries(); len(tail) > 0 {
		return tail[len(tail)-1].Index, nil
	}
	return j.store.LastIndex()
}

func (j *journal) StoreLog(entry *raft.Log) error { return j.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore]. It returns when the entries are on the disk. After an error it may be called again.
func (j *journal) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	j.writing.Lock()
	defer j.writing.Unlock()
	size := recordSize(entries)
	switch {
	case !j.allowed(), size > maxRecord, !follows(entries, j.last):
		return j.storeInDatabase(entries)
	case j.offset+size > journalSize:
		// The entries go first. Their commit index shows an older version that it must not start with this database.
		if err := j.storeInDatabase(entries); err != nil {
			return err
		}
		_ = j.beginRound() // the entries are safe, and the next append tries again
		return nil
	}
	j.first = cmp.Or(j.first, entries[0].Index) // also a write that fails may reach the disk
	j.buf = appendRecord(j.buf[:0], j.round, entries)
	if _, err := j.file.WriteAt(j.buf, int64(j.offset)); err != nil {
		return err
	}
	if err := syncData(j.file); err != nil {
		return fmt.Errorf("sync %s: %w", j.path, err)
	}
	j.offset, j.last, j.appended = j.offset+size, entries[len(entries)-1].Index, true
	j.tail.Store(append(j.tailEntries(), entries...))
	return nil
}

// storeInDatabase moves the tail and the given entries into the database, in one transaction.
func (j *journal) storeInDatabase(entries []*raft.Log) error {
	all := slices.Concat(j.tailEntries(), entries)
	if len(all) == 0 {
		return nil
	}
	if err := j.store.StoreLogs(all); err != nil {
		return err
	}
	j.tail.Store([]*raft.Log(nil))
	j.last = max(j.last, all[len(all)-1].Index)
	return nil
}

// beginRound empties the journal. The database must have all its entries.
func (j *journal) beginRound() error {
	if j.file == nil {
		file, err := createJournal(j.path)
		if err != nil {
			return err
		}
		j.file = file
	}
	j.offset = journalSize // after an error it is unknown which round the database has
	round := rand.Uint64() | 1
	if err := j.store.SetUint64(roundKey, round); err != nil {
		return err
	}
	j.round, j.offset, j.first, j.appended = round, 0, 0, true
	return nil
}

// createJournal writes all blocks of the file. A later write then changes no metadata that would need a sync of its own.
func createJournal(path string) (*os.File, error) {
	file, err := safefs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|safefs.NoFollow, 0o600)
	if err != nil {
		return nil, err
	}
	block := make([]byte, blockSize)
	for n := 0; n < journalSize && err == nil; n += blockSize { // after one large write, Linux would cache and sync larger units
		_, err = file.Write(block)
	}
	if err == nil {
		err = errors.Join(file.Sync(), datadir.SyncDir(filepath.Dir(path)))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close(), safefs.Remove(path))
	}
	return file, nil
}

// DeleteRange implements [raft.LogStore].
func (j *journal) DeleteRange(from, to uint64) (err error) {
	j.writing.Lock()
	if to+1 < j.first { // the database keeps the entry that the journal continues, so appends need not wait
		j.writing.Unlock()
		return j.store.DeleteRange(from, to)
	}
	defer j.writing.Unlock()
	if j.first != 0 { // a restart would bring deleted entries back from the records
		if err := j.storeInDatabase(nil); err != nil {
			return err
		}
		if err := j.beginRound(); err != nil {
			return err
		}
	}
	if err := j.store.DeleteRange(from, to); err != nil {
		return err
	}
	j.last, err = j.store.LastIndex()
	return err
}

// close leaves the whole log in the database, if this process has used the journal. If the disk is full, the journal keeps its entries.
func (j *journal) close() error {
	j.writing.Lock()
	defer j.writing.Unlock()
	if j.file == nil {
		return nil
	}
	if j.appended && j.storeInDatabase(nil) == nil {
		_ = j.store.SetUint64(roundKey, 0)
	}
	return j.file.Close()
}
