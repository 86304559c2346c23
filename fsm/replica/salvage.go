package replica

import (
	"errors"
	"path/filepath"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/safefs"
)

// Salvage is [Examine] for a damaged replica. It applies what is intact: the newest snapshot that can be restored, and the entries after it
// up to the first one that is damaged or missing. Everything after that is lost. An entry that is too new is an
// error. It writes nothing to the log.
func Salvage(o Options) (*Survey, error) {
	o = o.withDefaults()
	mark, _ := readHighWater(o.Dir)
	survey := &Survey{Term: mark.Term}
	if err := salvageSnapshot(&o, survey); err != nil {
		return nil, err
	}
	db, closeDB, err := openReadOnly(filepath.Join(o.Dir, databaseName), checkReadable)
	if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrForeign) {
		return nil, err
	}
	defer closeDB()
	log := &journal{store: db}
	log.tail.Store(salvageJournal(db, o.Dir))
	for {
		entry := new(raft.Log)
		if readEntry(log, survey.Last+1, entry) != nil {
			break
		}
		if isMalformed(entry) {
			break
		}
		if changesState(entry) {
			o.FSM.Apply(entry)
		}
		if err := o.FSM.Halted(); err != nil {
			return nil, err
		}
		survey.Last, survey.Term = entry.Index, max(survey.Term, entry.Term)
	}
	survey.Committed = min(survey.Last, max(survey.Snapshot, mark.Commit))
	survey.Servers = o.FSM.View().State().Voters.Servers
	return survey, nil
}

// isMalformed reports whether an entry has the right checksum, but a content that no version writes.
func isMalformed(entry *raft.Log) bool {
	if entry.Type != raft.LogCommand {
		return false
	}
	_, err := fsm.Decode(entry.Data)
	return errors.Is(err, fsm.ErrMalformed)
}

// checkReadable accepts a database that can be read in part.
func checkReadable(path string, tx *bbolt.Tx) error {
	if err := checkDatabase(path, tx); errors.Is(err, errPageLoop) {
		return err
	}
	return nil
}

// salvageSnapshot restores the newest state.bin that is intact. The file has checksums of its own, so it needs no meta.json.
func salvageSnapshot(o *Options, survey *Survey) error {
	dir := filepath.Join(o.Dir, snapshotsName)
	names, err := snapshotNames(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := filepath.Join(dir, name.String())
		state, err := safefs.Open(filepath.Join(path, stateName))
		if err == nil {
			err = o.FSM.Restore(state)
		}
		if err == nil {
			// No-ops may follow the state's own index, but a file that is an older one must not skip commands.
			index := o.FSM.View().State().Index
			if _, err := readSnapshotMeta(dir, name); err == nil {
				index = name.index
			}
			survey.Snapshot, survey.Last, survey.Term = index, index, max(survey.Term, name.term)
			return nil
		}
		if err := snapshotError(path, err); !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	return nil
}

// salvageJournal returns the entries of the journal up to its first broken record.
func salvageJournal(db raft.StableStore, dir string) []*raft.Log {
	var round uint64
	_ = recovering(func() (err error) { round, err = db.GetUint64(roundKey); return err }) // without the round, no record counts
	content, _ := safefs.ReadFile(filepath.Join(dir, journalName))
	entries, _, _ := readRecords(content, round)
	if round == 0 || len(entries) == 0 || !follows(entries, entries[0].Index-1) {
		return nil
	}
	return entries
}
