package replica

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/safefs"
)

// holdings are what the log, the stable store and the snapshots hold.
type holdings struct {
	mark
	claimed bool   // a member has opened the database before
	alone   bool   // the configuration has no other server, so the whole log is applied
	noted   uint64 // under commitKey, which has no checksum
	checked bool   // the last entry has a checksum, so no older version has appended since the mark was written
}

// evidence is what other files than these remember.
type evidence struct {
	mark      mark
	hasMark   bool
	inJournal uint64 // the highest commit index in the journal's records
	elsewhere uint64 // see [Options.Reached]
	mustExist bool
}

func (e *evidence) committed() uint64 { return max(e.mark.Commit, e.inJournal, e.elsewhere) }

// verify reads everything that a start would use, and returns how far the replica has come. It writes nothing, so the files of a damaged
// replica stay as they were found.
func verify(o *Options) (mark, error) {
	known := evidence{elsewhere: o.Reached, mustExist: o.MustExist}
	known.mark, known.hasMark = readHighWater(o.Dir)
	records, _ := safefs.ReadFile(filepath.Join(o.Dir, journalName)) // openJournal reports an error if the file is needed
	known.inJournal = committedInRecords(records)

	held, err := readHoldings(o)
	ownDirectory := known.hasMark && (o.ID == "" || known.mark.Owner == ownerOf(o.ID))
	if errors.Is(err, ErrForeign) && ownDirectory {
		err = &Damage{Path: o.Dir, Err: fmt.Errorf("%w: %w", ErrDamaged, err)}
	}
	if err != nil {
		return mark{}, withEvidence(err, known.committed())
	}
	if loss := findLoss(&held, &known); loss != "" {
		return mark{}, &Damage{Path: o.Dir, Err: fmt.Errorf("%w: %s", ErrDamaged, loss), Committed: known.committed()}
	}
	found := held.mark
	found.Commit = max(found.Commit, held.noted, known.committed())
	return found, nil
}

// findLoss returns what a replica has lost, or "".
func findLoss(held *holdings, known *evidence) string {
	had := &known.mark
	committed := max(known.committed(), held.Commit, held.noted)
	switch {
	case held.Snapshot < had.Snapshot:
		return fmt.Sprintf("the snapshot of entry %d is missing", had.Snapshot)
	case held.Last == 0 && max(committed, had.Last) > 0:
		return fmt.Sprintf("the log is empty or missing, but it had reached entry %d", max(committed, had.Last))
	case held.Last == 0 && known.mustExist && !held.claimed:
		return "the log is empty or missing, but this member has had one"
	case held.Last < committed:
		return fmt.Sprintf("the log ends at entry %d, but entry %d was committed", held.Last, committed)
	case held.Last < had.Last && held.checked:
		return fmt.Sprintf("the log ends at entry %d, but entry %d was written", held.Last, had.Last)
	case known.hasMark && held.checked && !held.alone && held.noted > max(known.committed(), held.Commit):
		// The mark is written first. If it is an old one, committed entries would not be applied; otherwise, uncommitted ones would.
		return fmt.Sprintf("%s has the commit index %d, but %s has %d", databaseName, held.noted, highWaterName, had.Commit)
	case held.Term < had.Term && had.Term > 1: // an interrupted bootstrap takes term 1 back
		return fmt.Sprintf("the term is %d, but it was %d", held.Term, had.Term)
	case held.VotedTerm < had.VotedTerm, held.VotedTerm > held.Term, had.HasVoted && !held.HasVoted:
		return "the record of its last vote is lost"
	}
	return ""
}

func readHoldings(o *Options) (held holdings, err error) {
	path := filepath.Join(o.Dir, databaseName)
	db, closeDB, err := openReadOnly(path, checkDatabase)
	if err != nil {
		return held, err
	}
	defer closeDB()
	if err := guard(path, func() error { return held.readStable(db, o.ID) }); err != nil {
		return held, err
	}
	log, err := openJournal(db, o.Dir, nil)
	if err != nil {
		return held, err
	}
	defer log.close() //nolint:errcheck // nothing was written
	snapshot, err := newestSnapshot(filepath.Join(o.Dir, snapshotsName))
	if err != nil {
		return held, err
	}
	return held, guard(path, func() error { return held.readLog(log, snapshot) })
}

// newestSnapshot returns the meta.json of the newest snapshot, with zeros if there is none.
func newestSnapshot(dir string) (*raft.SnapshotMeta, error) {
	names, err := snapshotNames(dir)
	if err != nil || len(names) == 0 {
		return new(raft.SnapshotMeta), err
	}
	return readSnapshotMeta(dir, names[0])
}

// readStable reads the stable store. id is the member that must own it; "": any.
func (h *holdings) readStable(db raft.StableStore, id string) error {
	get := func(key []byte) []byte {
		value, _ := db.Get(key) // the only error is a missing key
		return value
	}
	owner := string(get(ownerKey))
	if owner != "" && id != "" && owner != id {
		return fmt.Errorf("%w of member %q: it belongs to member %q", ErrForeign, id, owner)
	}
	h.claimed = owner != ""
	h.Owner = ownerOf(cmp.Or(id, owner))
	h.HasVoted = len(get(voteCandidateKey)) > 0
	var round uint64
	for _, number := range []struct {
		key   []byte
		value *uint64
	}{{termKey, &h.Term}, {voteTermKey, &h.VotedTerm}, {commitKey, &h.noted}, {roundKey, &round}} {
		switch value := get(number.key); len(value) {
		case 0:
		case 8:
			*number.value = binary.BigEndian.Uint64(value)
		default:
			return fmt.Errorf("%w: %d bytes under %q, not 8", ErrDamaged, len(value), number.key)
		}
	}
	return nil
}

// readLog checks the entries after the snapshot, and the last one. Earlier ones are checked when a member that lags behind needs them.
func (h *holdings) readLog(log raft.LogStore, snapshot *raft.SnapshotMeta) error {
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	h.Snapshot, h.Commit, h.Last = snapshot.Index, snapshot.Index, max(last, snapshot.Index)
	h.checked = last == 0
	var term uint64 // not the snapshot's: stale entries may follow one that the leader has sent (install.go)
	conf := snapshot.Configuration
	for index := min(snapshot.Index+1, last); index <= last && last > 0; index++ {
		var entry raft.Log
		err := readEntry(log, index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			return fmt.Errorf("%w: entry %d is in neither the log nor a snapshot", ErrDamaged, index)
		}
		if err != nil {
			return err
		}
		if entry.Term < term {
			return fmt.Errorf("%w: entry %d has the term %d, after %d", ErrDamaged, index, entry.Term, term)
		}
		if index > snapshot.Index && entry.Type == raft.LogConfiguration {
			conf = raft.DecodeConfiguration(entry.Data)
		}
		term = entry.Term
		h.checked = hasChecksum(&entry)
		h.Commit = max(h.Commit, commitIndexOf(&entry))
	}
	h.alone = len(conf.Servers) == 1
	term = max(term, snapshot.Term)
	if term > h.Term {
		return fmt.Errorf("%w: the term is %d, but the log has reached term %d", ErrDamaged, h.Term, term)
	}
	return nil
}

// isPlausible checks an entry without a checksum, as versions of feature level 4 write them. Only the data of a command has one.
func isPlausible(e *raft.Log) bool {
	if len(e.Extensions) > 0 && !hasPlainIndex(e) {
		return false
	}
	switch e.Type {
	case raft.LogCommand:
		return fsm.IsIntact(e.Data)
	case raft.LogNoop, raft.LogBarrier:
		return len(e.Data) == 0
	case raft.LogConfiguration:
		var conf raft.Configuration
		err := recovering(func() error { conf = raft.DecodeConfiguration(e.Data); return nil })
		return err == nil && len(conf.Servers) > 0
	}
	return false
}

// openReadOnly opens raft.db if it passes the check. A file that is missing or empty, as after a crash at its creation, is an empty store.
func openReadOnly(path string, check func(string, *bbolt.Tx) error) (_ store, closeDB func(), err error) {
	options := &bbolt.Options{ReadOnly: true, Timeout: lockTimeout, OpenFile: safefs.OpenFile}
	var db *raftboltdb.BoltStore
	err = guard(path, func() error {
		used, err := viewDatabase(path, options, check)
		if err == nil && used {
			db, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
		}
		return err
	})
	if db == nil {
		return raft.NewInmemStore(), func() {}, err
	}
	return db, func() { _ = db.Close() }, nil
}

// viewDatabase runs a check of raft.db, and reports whether the file has buckets.
func viewDatabase(path string, options *bbolt.Options, check func(string, *bbolt.Tx) error) (used bool, err error) {
	info, err := safefs.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case !info.Mode().IsRegular():
		return false, fmt.Errorf("%w: not a regular file", ErrForeign)
	case info.Size() == 0:
		return false, nil
	}
	db, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return false, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		if err := check(path, tx); err != nil {
			return err
		}
		return tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
			if n := string(name); n != "logs" && n != "conf" {
				return fmt.Errorf("%w: it has a bucket %q", ErrForeign, n)
			}
			used = true
			return nil
		})
	})
	return used, err
}

// checkDatabase checks the structure of raft.db.
func checkDatabase(path string, tx *bbolt.Tx) error {
	file, err := safefs.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if tx.Size() > info.Size() {
		return fmt.Errorf("%w: cut off at %d of %d bytes", ErrDamaged, info.Size(), tx.Size())
	}
	root := uint64(tx.Cursor().Bucket().Root())
	return checkPages(file, tx.DB().Info().PageSize, tx.Size(), root)
}
