package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/safefs"
)

// Survey is the content of a replica's directory.
type Survey struct {
	Snapshot  uint64       // index of the newest snapshot; 0: none
	Committed uint64       // index of the last entry that is known to be committed
	First     uint64       // of the first entry of the log; 0: it is empty
	Last      uint64       // of the last entry; those after Committed may be committed or not
	LastTerm  uint64       // of the last entry; 0: unknown
	Term      uint64       // the highest term that this member has seen
	Servers   []fsm.Server // of the last configuration
}

// Examine applies the whole log in o.Dir to o.FSM, committed or not, and returns what is there. o.FSM must be new. Examine needs only
// Dir and FSM of the options. It writes nothing. While the replica runs, it returns [ErrInUse]; for a damaged log, a [*Damage].
func Examine(o Options) (*Survey, error) {
	o = o.withDefaults()
	if _, err := safefs.Stat(filepath.Join(o.Dir, databaseName)); errors.Is(err, fs.ErrNotExist) {
		mark, _ := readHighWater(o.Dir)
		return nil, &Damage{Path: o.Dir, Err: fmt.Errorf("%w: there is no log", ErrDamaged), Committed: mark.Commit}
	}
	st, closeStores, err := openStoresToRead(o)
	if err != nil {
		return nil, err
	}
	defer closeStores()
	rec, err := recoverState(st, o)
	if err != nil {
		return nil, err
	}
	first, last := st.disk.bounds()
	s := &Survey{Snapshot: rec.snapshot, First: first, Committed: max(rec.snapshot, st.log.persisted()), Last: max(rec.snapshot, last)}
	if rec.sole {
		s.Committed = s.Last
	}
	re := replay{s: st, fsm: o.FSM, rec: &rec}
	if err := re.run(s.Committed+1, last, true); err != nil {
		return nil, err
	}
	var lastEntry raft.Log
	if last == s.Last && st.log.GetLog(last, &lastEntry) == nil {
		s.LastTerm = lastEntry.Term
	}
	s.Term, err = st.disk.GetUint64(termKey)
	if err != nil {
		return nil, fmt.Errorf("read term from %s: %w", st.path, err)
	}
	s.Servers = o.FSM.View().State().Voters.Servers
	return s, nil
}

// SeedOptions are what a new log begins with. Last and Commands are optional.
type SeedOptions struct {
	Dir         string   // missing or empty
	ID, Address string   // of the only server
	FSM         *fsm.FSM // holds the state
	Term        uint64   // higher than all earlier terms of the log
	Last        uint64   // index of the last entry that ever existed; 0: that of the state
	Now         int64    // ms since 1970: when the commands are logged
	// Commands are applied to the state first, like log entries. All of them must succeed.
	Commands []fsm.Command
}

// Seed creates the directory of a replica. Its log begins with a snapshot of o.FSM after the commands. Its configuration has one server,
// which votes. Members that join get the snapshot.
func Seed(o SeedOptions) error {
	index := max(o.Last, o.FSM.View().State().Index)
	for _, c := range o.Commands {
		entry, err := fsm.Encode(c)
		if err != nil {
			return err
		}
		fsm.Stamp(entry, max(0, o.FSM.View().State().SteadyAt(o.Now)))
		index++
		if r, ok := o.FSM.Apply(&raft.Log{Index: index, Term: o.Term, Type: raft.LogCommand, Data: entry}).(fsm.Response); !ok || r.Err != nil {
			return fmt.Errorf("seed log: apply %v: %w", c.Kind(), r.Err)
		}
	}
	conf := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(o.ID), Address: raft.ServerAddress(o.Address)}}}
	index++
	o.FSM.StoreConfiguration(index, conf)

	st, err := openStores(Options{Dir: o.Dir, ID: o.ID}.withDefaults())
	if err != nil {
		return err
	}
	if err := errors.Join(st.seed(&o, index, conf), st.close()); err != nil {
		return fmt.Errorf("create log in %s: %w", o.Dir, err)
	}
	return nil
}

func (s *stores) seed(o *SeedOptions, index uint64, conf raft.Configuration) error {
	exists, err := raft.HasExistingState(s.log, s.disk, s.snapshots)
	if err != nil {
		return err
	}
	if exists {
		return fs.ErrExist
	}
	if err := s.claim(o.ID); err != nil {
		return err
	}
	state, err := o.FSM.Snapshot()
	if err != nil {
		return err
	}
	defer state.Release()
	_, tr := raft.NewInmemTransport(raft.ServerAddress(o.Address)) // only encodes the address
	sink, err := s.snapshots.Create(raft.SnapshotVersionMax, index, o.Term, conf, index, tr)
	if err != nil {
		return err
	}
	if err := state.Persist(sink); err != nil {
		return err
	}
	return s.disk.SetUint64(termKey, o.Term)
}
