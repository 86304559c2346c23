// Package fsm is the deterministic state machine that gives the cluster's log its meaning, and the view of it that the packet path
// reads.
//
// It applies committed log entries. Each is one [Command] in the encoding of [Encode], with the time that its leader stamped on it;
// the state machine has no other clock. The result is a [View] whose [State] is replaced once per batch of entries, with the peers
// in a [table.Table]. It also produces snapshots, and a state hash that members compare.
//
// Raft calls Apply, ApplyBatch, StoreConfiguration, Snapshot and Restore from one goroutine. Persist runs concurrently. Any
// goroutine may call Freeze, View, State and Hash.
//
// Guarantees:
//
//   - The same log gives the same state, byte for byte, however it is split into batches and wherever a snapshot was restored.
//   - An entry is applied completely or not at all. Only the changes in a [Changes] entry are independent of each other.
//   - The first valid identity of an address wins as long as the peer is known.
//   - An entry that this binary cannot read is never skipped. The state machine halts, and the member serves from the last state.
//
// No command changes two addresses together, so the peers could be divided among several Raft groups.
package fsm

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// Options configure an [FSM].
type Options struct {
	Logger *slog.Logger  // nil: no logging
	Table  table.Options // options of the peer table
	// Machine is the clock of this machine, for the [Clock] of the view. nil: [time.Now].
	Machine MachineClock
}

// Response is the result of applying an entry, returned by raft.ApplyFuture.Response.
type Response struct {
	// Err is why the entry was refused. All members refuse it for the same reason.
	Err    error
	Epoch  uint16         // the new epoch, after a [MemberUp]
	Index  uint64         // the index of the entry, set by the replica that appended it
	Member table.MemberID // the ID of the new member, after a [MemberJoin]
	// Before and After are the state just before and just after a change, so that its answer does not show the effects of other changes.
	// Only a [Watch] and the methods that propose set them.
	Before, After *State
}

// FSM is the state machine.
type FSM struct {
	log  *slog.Logger
	opts Options
	view View

	// mu prevents changes while the state is frozen. The packet path never takes it.
	mu sync.Mutex

	// The following fields belong to the goroutine that applies entries. It changes st under mu.
	st     State // the next state to publish
	dec    decoder
	rec    table.Record  // scratch
	as     []vl1.Address // addresses in the current entry
	staged *staged       // the restore in progress, or nil
	at     uint64        // index of the current entry
	resp   Response      // response to the current entry
	nets   *network.Writer
	feed   *Feed // nil: nobody follows

	haltedBy error // see [FSM.Halted]

	watches    watches
	hashes     hashRing
	recent     recentHashes
	restoredAt atomic.Uint64 // see [FSM.RestoredAt]
}

var (
	_ raft.BatchingFSM        = (*FSM)(nil)
	_ raft.ConfigurationStore = (*FSM)(nil)
)

// New returns a state machine for an empty log.
func New(o Options) (*FSM, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	t, err := table.New(o.Table)
	if err != nil {
		return nil, fmt.Errorf("make peer table: %w", err)
	}
	f := &FSM{log: o.Logger, opts: o, st: State{Settings: DefaultSettings(), peers: t}, nets: network.NewWriter(nil)}
	if o.Machine == nil {
		o.Machine = MachineClockFunc(nil)
	}
	f.view.clock.view, f.view.clock.machine = &f.view, o.Machine
	f.publish()
	return f, nil
}

// View returns the view. The pointer is always the same; only the state behind it changes.
func (f *FSM) View() *View { return &f.view }

// Hash returns the hash of the current state. Equal states have equal hashes. Compare hashes at the same index.
func (f *FSM) Hash() Hash { return f.view.State().Hash() }

// Apply implements [raft.FSM]. The result is a [Response].
func (f *FSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements [raft.BatchingFSM]. It publishes one state for the whole batch, and skips entries that were applied before a
// restart.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	checkpoint := lastHealthEntry(logs)
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, l := range logs {
		if !isHealthEntry(l) {
			f.noteChange(l.Index)
		}
		out[i] = f.applyLog(l)
		if i == checkpoint && f.st.Index == l.Index {
			f.recent.add(l.Index, &f.st)
		}
	}
	f.publish()
	f.watches.notify()
	return out
}

func (f *FSM) StoreConfiguration(index uint64, c raft.Configuration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if index > f.st.Index && f.st.Halted == "" {
		f.hashes.record(&f.st, index)
		f.configure(index, c)
		f.noteChange(index)
		f.publish()
	}
}

func (f *FSM) applyLog(l *raft.Log) Response {
	switch {
	case f.st.Halted != "":
		return Response{Err: fmt.Errorf("%w: %s", ErrHalted, f.st.Halted)}
	case l.Index <= f.st.Index:
		return Response{}
	}
	f.hashes.record(&f.st, l.Index)
	switch l.Type {
	case raft.LogConfiguration:
		f.configure(l.Index, raft.DecodeConfiguration(l.Data))
		return Response{}
	case raft.LogCommand:
		f.at = l.Index
		resp := f.apply(l.Data)
		if f.st.Halted == "" {
			f.st.Index = l.Index
			f.feed.add(&f.st, false)
		} else {
			f.log.Error("log application halted", "index", l.Index, "reason", f.st.Halted)
		}
		return resp
	}
	return Response{}
}

func (f *FSM) configure(index uint64, c raft.Configuration) {
	f.st.Voters, f.st.Index = ConfigurationOf(index, c), index
}

// publish makes f.st visible to readers. Its slices and pointers are never changed afterwards, only replaced.
func (f *FSM) publish() {
	st := f.st
	f.view.clock.follow(st.Steady())
	f.view.state.Store(&st)
	f.view.published.Notify()
}

// noteChange raises [View.LastChange]. It must come before the state with that entry is published.
func (f *FSM) noteChange(index uint64) { f.view.lastChange.Store(max(index, f.view.LastChange())) }
