package replica

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

// progress wakes the goroutines that wait for a step of an entry. Raft has no callbacks for that. So this file derives the steps from
// Raft's calls to the log and the state machine.
type progress struct {
	writing atomic.Pointer[[]*raft.Log] // the append that is running, or nil
	toSend  wait.Signal                 // an append has begun, or the commit index has risen
	written wait.Signal                 // an append has ended
	applied wait.Signal                 // the view shows more entries

	restoring atomic.Bool // the state machine is in the middle of a restore, and refuses snapshots
}

// beingWritten returns the entries of the append that is running.
func (p *progress) beingWritten() []*raft.Log {
	if entries := p.writing.Load(); entries != nil {
		return *entries
	}
	return nil
}

// notifyingFSM is the state machine that Raft sees. Raft uses ApplyBatch for all entries.
type notifyingFSM struct {
	*fsm.FSM
	replica *Replica
}

var _ raft.BatchingFSM = notifyingFSM{}

func (f notifyingFSM) ApplyBatch(entries []*raft.Log) []any {
	f.replica.toSend.Notify() // first, so that followers apply the entries at the same time
	defer f.replica.applied.Notify()
	responses := f.FSM.ApplyBatch(entries)
	f.replica.restoring.Store(f.FSM.Restoring())
	return responses
}

func (f notifyingFSM) Restore(snapshot io.ReadCloser) error {
	defer f.replica.applied.Notify()
	if err := f.FSM.Restore(snapshot); err != nil {
		return err
	}
	f.replica.dropStaleEntries()
	return nil
}

// notifyingLog is the log that Raft sees.
type notifyingLog struct {
	*commitLog
	replica *Replica
}

var _ raft.LogStore = notifyingLog{}

func (l notifyingLog) StoreLogs(entries []*raft.Log) error {
	if node := l.replica.node(); node != nil {
		l.stage(node.CommitIndex())
	}
	defer l.replica.sizes.appended(entries)
	l.replica.writing.Store(&entries)
	l.replica.toSend.Notify()
	defer l.replica.written.Notify()
	defer l.replica.writing.Store(nil)
	return l.commitLog.StoreLogs(entries)
}

// GetLog is called by a follower right after it has committed the entry. For an entry that bypasses the state machine, that is the only
// sign of the commit.
func (l notifyingLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.commitLog.GetLog(index, entry)
	if errors.Is(err, ErrDamaged) {
		return l.replica.damagedEntry(index, err)
	}
	if err == nil && !changesState(entry) {
		l.replica.applied.Notify()
	}
	return err
}

// notifyCommit is for the leader's entries that bypass the state machine.
func (r *Replica) notifyCommit() {
	r.toSend.Notify()
	r.applied.Notify()
}

// notifyFirstCommits reports the commit of the no-op with which a leader begins its term. Raft gives no sign of it, so this polls for one
// round trip after each election.
func (r *Replica) notifyFirstCommits(ctx context.Context, node *raft.Raft) {
	committedInTerm := func() bool {
		var entry raft.Log
		return r.stores.log.GetLog(node.CommitIndex(), &entry) == nil && entry.Term == node.CurrentTerm()
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-node.LeaderCh():
			wait.Until(ctx, time.Millisecond, func() bool { return node.State() != raft.Leader || committedInTerm() })
			r.notifyCommit()
		}
	}
}
