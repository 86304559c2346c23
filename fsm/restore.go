package fsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/fsm/table"
)

// ErrRestoring is wrapped by refusals of restore steps, and of Raft snapshots during a restore.
var ErrRestoring = errors.New("restore")

// RestoreID identifies a restore. It is random and not zero.
type RestoreID = [8]byte

// Restore is one step of restoring peers and settings of an archive into a running cluster. The log carries the data, so all members
// have it at the same index, even after a crash. Nothing changes before the last step.
//
// Begin allocates a second table, Part fills it in any order, and End replaces the present peers and settings if count and sum are
// right. Other entries between these steps act on the present state. Abandon aborts the restore, and so do a new Begin or a minute
// without a step. Members, tokens, planet and everything else stay. A restored attachment is valid if its member is still in the same epoch.
type Restore struct {
	ID    RestoreID
	Step  RestoreStep
	Peers uint64 // the number of peers, for Begin and End
	// Settings has the settings that are not at their default, ascending by key, for Begin. The feature level stays as it is.
	Settings []KeyValue
	// Seq numbers the parts from 0. Repeating a part changes nothing.
	Seq     uint32
	Records []table.Record // the peers of a Part: 1 to MaxRestoreRecords
	Sum     [16]byte       // the sum over all peers, for End: [State.PeersSum]
}

// RestoreNetworks is one step of restoring the networks of an archive: see [network.Writer.Restore]. Part and End belong to the [Restore]
// with the same ID, and take effect with its end. Without one, Begin starts a restore of networks alone, which End completes.
type RestoreNetworks struct {
	ID   RestoreID
	Step RestoreStep // any but RestoreAbandon
	// Seq numbers the parts from 0, and each must follow the one before. Repeating a part changes nothing. For End it is their number.
	Seq     uint32
	Data    []byte // records of a snapshot ([network.Set.Records]), cut anywhere into parts of 1 to MaxRestoreData bytes
	Readmit bool   // for End: also restore devices that lost their authorization after the archive was taken
}

// RestoreStep is the kind of a step. The numbers are part of the log format.
type RestoreStep uint8

// The steps.
const (
	RestoreBegin   RestoreStep = 1
	RestorePart    RestoreStep = 2
	RestoreEnd     RestoreStep = 3
	RestoreAbandon RestoreStep = 4
)

const (
	MaxRestoreRecords = 800     // the largest number of peers in one part
	MaxRestoreData    = 120_000 // the largest number of bytes in one part with networks

	levelKey = "feature_level" // this setting keeps its value in the running cluster

	maxRestoreParts = 1 << 20
	restoreTimeout  = 60_000 // how long a restore may pause before it is aborted, in ms of log time
)

// staged is a restore in progress. It belongs to the goroutine that applies the log. No snapshot is taken meanwhile, so it is never
// stored.
type staged struct {
	id       RestoreID
	at       int64 // time of the last step
	settings Settings
	peers    *table.Table // nil: networks alone
	sum      sum
	count    uint64
	seen     []uint64 // one bit for each part that was received

	loader  network.Loader
	parts   uint32       // number of parts with networks
	nets    *network.Set // nil: incomplete, or there are none
	readmit bool

	access  *Access      // nil: stays as it is
	records *record.Edit // nil: they stay as they are
}

func (*Restore) Kind() Kind         { return KindRestore }
func (*RestoreNetworks) Kind() Kind { return KindRestoreNetworks }

// PeersSum returns the sum over all peers. It is equal for equal peers, whatever their order.
func (s *State) PeersSum() [16]byte { return [16]byte(s.sum.append(nil)) }

// Restoring reports whether a restore is in progress. Only for the goroutine that applies the log, or while nothing is applied.
func (f *FSM) Restoring() bool { return f.staged != nil }

// RestoredAt returns the index of the entry that completed the last restore, or 0 if there was none since the snapshot that the
// state started from. Any goroutine.
func (f *FSM) RestoredAt() uint64 { return f.restoredAt.Load() }

var errRestoreAborted = fmt.Errorf("%w: it was given up, or another one has begun", ErrRestoring)

func (c *Restore) apply(f *FSM) error {
	s := f.staged
	switch {
	case c.Step != RestoreBegin && (s == nil || s.id != c.ID):
		return errRestoreAborted
	case (c.Step == RestorePart || c.Step == RestoreEnd) && s.peers == nil:
		return fmt.Errorf("%w: it has no peers", ErrRestoring)
	}
	switch c.Step {
	case RestoreBegin:
		return f.restoreBegin(c)
	case RestorePart:
		s.at = f.st.Time
		return f.restorePart(c)
	case RestoreEnd:
		return f.restoreEnd(c)
	}
	f.dropStaged()
	return nil
}

func (f *FSM) restoreBegin(c *Restore) error {
	err := f.st.checkKeys(c.Settings)
	if err != nil {
		return err
	}
	next := DefaultSettings()
	all := slices.DeleteFunc(slices.Clone(c.Settings), func(kv KeyValue) bool { return kv.Key == levelKey })
	all = append(all, KeyValue{levelKey, f.st.Settings.ExplicitValue(levelKey)})
	for _, kv := range all {
		if next, err = next.With(kv.Key, kv.Value); err != nil {
			return err
		}
	}
	if err := next.check(); err != nil {
		return err
	}
	if c.Peers > uint64(f.st.restoreLimit(&next)) {
		return fmt.Errorf("%w: %d peers, the setting max_peers allows %d", ErrRestoring, c.Peers, next.MaxPeers)
	}
	f.dropStaged()
	o := f.opts.Table
	o.Capacity = int(c.Peers)
	peers, err := table.New(o)
	if err != nil {
		f.halt(fmt.Errorf("make room for a restore: %w", err)) // other members may have enough memory
		return nil
	}
	f.staged = &staged{id: c.ID, at: f.st.Time, settings: next, peers: peers}
	return nil
}

func (f *FSM) restorePart(c *Restore) error {
	s := f.staged
	word, bit := int(c.Seq/64), uint64(1)<<(c.Seq%64)
	for len(s.seen) <= word {
		s.seen = append(s.seen, 0)
	}
	if s.seen[word]&bit != 0 {
		return nil
	}
	s.seen[word] |= bit
	for i := range c.Records {
		r := &c.Records[i]
		if err := s.peers.Put(r); err != nil {
			f.noMemory(r.Address, err)
			return nil
		}
		s.sum.add(r)
	}
	s.count += uint64(len(c.Records))
	return nil
}

func (f *FSM) restoreEnd(c *Restore) error {
	s := f.staged
	if got := [16]byte(s.sum.append(nil)); s.count != c.Peers || uint64(s.peers.Len()) != c.Peers || got != c.Sum {
		f.dropStaged()
		return fmt.Errorf("%w: %d peers with sum %x have arrived, %d with sum %x were sent", ErrRestoring, s.count, got, c.Peers, c.Sum)
	}
	if err := f.checkStagedRecords(); err != nil {
		return err
	}
	if s.parts > 0 {
		if err := f.replaceNetworks(); err != nil {
			return err
		}
	}
	s.settings = s.settings.withLevelOf(&f.st)
	// The old table is not closed, because readers may still use it.
	f.st.peers, f.st.sum, f.st.Peers, f.st.Settings = s.peers, s.sum, int(c.Peers), s.settings
	if s.access != nil {
		f.st.Access = *s.access
	}
	f.restored()
	return nil
}

// withLevelOf returns the settings with the feature level of a state that stores records. An upgrade may be finalized during a restore.
func (s Settings) withLevelOf(state *State) Settings {
	if state.Feature() >= RecordsLevel {
		s, _ = s.With(levelKey, state.Settings.ExplicitValue(levelKey)) // the log has taken that value
	}
	return s
}

func (f *FSM) restored() {
	if e := f.staged.records; e != nil {
		f.st.Records = f.st.Records.With(e.Changes...)
	}
	f.st.splitDocuments(f.nets.Set())
	f.st.Cluster.Restored = f.st.Time
	f.staged = nil
	f.restoredAt.Store(f.at)
}

func (c *RestoreNetworks) apply(f *FSM) error {
	if c.Step == RestoreBegin {
		f.dropStaged()
		f.staged = &staged{id: c.ID, at: f.st.Time}
		return nil
	}
	s := f.staged
	if s == nil || s.id != c.ID {
		return errRestoreAborted
	}
	s.at = f.st.Time
	switch {
	case c.Step == RestorePart && c.Seq < s.parts:
		return nil
	case c.Seq != s.parts || s.nets != nil:
		return fmt.Errorf("%w: part %d of the networks has arrived, expected %d", ErrRestoring, c.Seq, s.parts)
	}
	var err error
	if c.Step == RestorePart {
		s.parts++
		err = s.loader.Add(c.Data)
	} else {
		s.nets, err = s.loader.Set()
	}
	if err != nil {
		f.dropStaged()
		return fmt.Errorf("%w: %w", ErrRestoring, err)
	}
	if c.Step == RestorePart {
		return nil
	}
	if s.readmit = c.Readmit; s.peers != nil {
		return nil // the networks take effect together with the peers
	}
	if err := f.checkStagedRecords(); err != nil {
		return err
	}
	if err := f.replaceNetworks(); err != nil {
		return err
	}
	f.restored()
	return nil
}

func (f *FSM) replaceNetworks() error {
	s := f.staged
	err := fmt.Errorf("%w: the networks have not arrived", ErrRestoring)
	if s.nets != nil {
		err = f.nets.Restore(f.at, f.st.Time, s.nets, s.readmit)
	}
	if err != nil {
		f.dropStaged()
	}
	return err
}

// dropStaged aborts the restore in progress.
func (f *FSM) dropStaged() {
	if f.staged != nil && f.staged.peers != nil {
		_ = f.staged.peers.Close()
	}
	f.staged = nil
}

// dropStalledRestore aborts a restore without recent steps, because its sender is gone.
func (f *FSM) dropStalledRestore() {
	if s := f.staged; s != nil && f.st.Time-s.at > restoreTimeout {
		f.dropStaged()
	}
}

func (c *Restore) payload(w *wire) {
	w.id(&c.ID)
	num(w, 1, &c.Step)
	switch c.Step {
	case RestoreBegin:
		num(w, 8, &c.Peers)
		w.need(c.Peers <= maxRestoreParts*MaxRestoreRecords, "restore of too many peers")
		w.settings(&c.Settings, 0, 0xffff, 1)
	case RestorePart:
		num(w, 4, &c.Seq)
		w.need(c.Seq < maxRestoreParts, "part out of range")
		list(w, 2, &c.Records, 1, MaxRestoreRecords, w.record)
	case RestoreEnd:
		num(w, 8, &c.Peers)
		w.bytes(c.Sum[:])
	case RestoreAbandon:
	default:
		w.fail("unknown step of a restore")
	}
}

func (c *RestoreNetworks) payload(w *wire) {
	w.id(&c.ID)
	num(w, 1, &c.Step)
	switch c.Step {
	case RestoreBegin:
	case RestorePart:
		num(w, 4, &c.Seq)
		w.rest(&c.Data)
		w.need(len(c.Data) > 0 && len(c.Data) <= MaxRestoreData, "part of a wrong size")
	case RestoreEnd:
		num(w, 4, &c.Seq)
		w.flag(&c.Readmit)
	default:
		w.fail("unknown step of a restore")
	}
}

// record is a peer, as a snapshot has it.
func (w *wire) record(r *table.Record) {
	if w.put {
		w.b = appendRecord(w.b, r)
	} else if b := w.take(recordSize); b != nil {
		w.fail(readRecord((*[recordSize]byte)(b), r))
	}
}
