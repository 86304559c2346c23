package fsm

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/vl2"
)

// RecordsLevel is the feature level from which the log stores records. Below it, [State.Records] is made from the documents.
const RecordsLevel = 5

// SetRecords changes records, unless another change came first: then the error is [record.ErrChanged]. Use [State.ChangeRecords], which
// also works before an upgrade is finalized.
type SetRecords struct{ record.Edit }

// RestoreRecords is a step of the [Restore] or [RestoreNetworks] with the same ID. Its edit takes effect with the end of that restore.
type RestoreRecords struct {
	ID RestoreID
	record.Edit
}

// Kind implements [Command].
func (*SetRecords) Kind() Kind { return KindRecords }

// Kind implements [Command].
func (*RestoreRecords) Kind() Kind { return KindRestoreRecords }

// ChangeRecords returns the commands that make an edit at the feature level of this state. They belong into one [Batch].
func (s *State) ChangeRecords(e *record.Edit) ([]Command, error) {
	if s.Feature() >= RecordsLevel {
		return []Command{&SetRecords{*e}}, nil
	}
	return s.changeDocuments(e)
}

// storedRecords returns the records that snapshots, hashes and deltas have.
func (s *State) storedRecords() *record.Set {
	if s.Feature() < RecordsLevel {
		return nil
	}
	return s.Records
}

func (c *SetRecords) apply(f *FSM) error {
	if err := f.checkEdit(&c.Edit, nil); err != nil {
		return err
	}
	f.st.Records = f.st.Records.With(c.Changes...)
	return nil
}

// checkEdit returns why an edit does not apply. A record needs its network, unless restoring says that it is about to come back.
func (f *FSM) checkEdit(e *record.Edit, restoring func(vl2.NetworkID) bool) error {
	if f.st.Feature() < RecordsLevel {
		return f.st.levelTooLow("a record", RecordsLevel)
	}
	for i := range e.Changes {
		id := e.Changes[i].Network
		if id == 0 || restoring != nil && restoring(id) {
			continue
		}
		if _, exists := f.nets.Set().Network(id); !exists {
			return fmt.Errorf("%w: there is no network %s", record.ErrChanged, id)
		}
	}
	return e.Check(f.st.Records)
}

func (c *RestoreRecords) apply(f *FSM) error {
	s := f.staged
	if s == nil || s.id != c.ID {
		return errRestoreAborted
	}
	s.at, s.records = f.st.Time, &c.Edit
	return nil
}

// checkStagedRecords aborts the restore in progress if its records were planned for another state.
func (f *FSM) checkStagedRecords() error {
	s := f.staged
	if s.records == nil {
		return nil
	}
	err := f.checkEdit(s.records, func(id vl2.NetworkID) bool {
		_, restored := s.nets.Network(id)
		return restored
	})
	if err != nil {
		f.dropStaged()
		return fmt.Errorf("%w: %w; nothing was restored, run it again", ErrRestoring, err)
	}
	return nil
}

// networkChanged makes the records follow a network that was created or deleted.
func (f *FSM) networkChanged(id vl2.NetworkID) {
	if f.st.Feature() < RecordsLevel {
		f.st.splitDocuments(f.nets.Set())
	} else {
		f.st.Records = f.st.Records.WithoutNetwork(id)
	}
}

// Amend changes the records of a state machine that has no log: one that was restored from an archive.
func (f *FSM) Amend(changes []record.Record) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	commands, err := f.st.ChangeRecords(&record.Edit{Changes: changes})
	if err == nil && len(changes) > 0 {
		err = (&Batch{Commands: commands}).apply(f)
	}
	f.publish()
	return err
}

func (c *SetRecords) payload(w *wire) { w.edit(&c.Edit) }

func (c *RestoreRecords) payload(w *wire) {
	w.id(&c.ID)
	w.edit(&c.Edit)
}

func (w *wire) edit(e *record.Edit) {
	list(w, 4, &e.Conditions, 0, math.MaxInt32, func(c *record.Condition) {
		w.recordKey(&c.Collection, &c.Key)
		w.flag(&c.Whole)
		w.need(!c.Whole || c.Key == "", "condition on a collection, with a key")
		num(w, 8, &c.Version[0])
		num(w, 8, &c.Version[1])
	})
	w.recordChanges(&e.Changes)
}

func (w *wire) recordChanges(all *[]record.Record) { list(w, 4, all, 0, math.MaxInt32, w.recordChange) }

func (w *wire) recordKey(collection, key *string) {
	w.text(collection, 1)
	w.string(2, key)
	w.need(len(*key) <= record.MaxKey, "key of a record too long")
}

// recordChange is a record, or its deletion if it has no value.
func (w *wire) recordChange(r *record.Record) {
	w.recordKey(&r.Collection, &r.Key)
	num(w, 8, &r.Network)
	size := uint32(len(r.Value))
	num(w, 4, &size)
	w.need(size <= record.MaxValue, "record too long")
	w.need(size > 0 || r.Network == 0, "deletion of a record, with a network")
	if w.put {
		w.b = append(w.b, r.Value...)
	} else if w.err == nil {
		r.Value = string(w.take(int(size)))
	}
}

// A block of records ends after wantRecordsBlock bytes.
const (
	wantRecordsBlock = 256 << 10
	maxRecordsBlock  = wantRecordsBlock + 1<<10 + record.MaxKey + record.MaxValue
)

func (s *State) writeRecords(out *blockWriter) {
	for r := range s.storedRecords().All() {
		w := wire{b: out.b, put: true}
		w.recordChange(r)
		out.b = w.b
		out.flushAt(blockTable, wantRecordsBlock)
	}
	out.flush(blockTable)
}

func (s *State) readRecords(b []byte) error {
	w := wire{b: b}
	w.need(s.Feature() >= RecordsLevel, "records below their feature level")
	var all []record.Record
	for len(w.b) > 0 && w.err == nil {
		var r record.Record
		w.recordChange(&r)
		w.need(r.Value != "", "empty record")
		all = append(all, r)
	}
	count := s.Records.Len()
	s.Records = s.Records.With(all...)
	w.need(s.Records.Len() == count+len(all), "record repeated")
	return w.end()
}

// appendRecordsVersion appends nothing without stored records, so that the state of an older version keeps its hash.
func (s *State) appendRecordsVersion(b []byte) []byte {
	records := s.storedRecords()
	if records.Len() == 0 {
		return b
	}
	version := records.Version()
	for _, word := range []uint64{uint64(records.Len()), version[0], version[1]} {
		b = binary.BigEndian.AppendUint64(b, word)
	}
	return b
}
