package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

// WaitApplied waits until the view shows all entries up to the index. [fsm.Response] has the index of a command. The index may also be that
// of a no-op or a barrier of Raft, which never becomes the index of the view.
//
// A follower applies an entry half a round trip after the leader has committed it (pipeline.go).
func (r *Replica) WaitApplied(ctx context.Context, index uint64) error {
	if !r.applied.Until(ctx, func() bool { return r.viewShows(index) }) {
		return fmt.Errorf("wait for entry %d: %w", index, ctx.Err())
	}
	return nil
}

func (r *Replica) viewShows(index uint64) bool {
	viewIndex := r.opts.FSM.View().State().Index
	if viewIndex >= index {
		return true
	}
	if node := r.node(); node == nil || node.CommitIndex() < index {
		return false
	}
	for ; index > viewIndex; index-- {
		var entry raft.Log
		if err := r.stores.log.GetLog(index, &entry); err != nil {
			return errors.Is(err, raft.ErrLogNotFound) // a snapshot has replaced the entry, and the view is at least as new
		}
		if changesState(&entry) {
			return false
		}
	}
	return true
}

// changesState reports whether Raft passes the entry to the state machine.
func changesState(entry *raft.Log) bool {
	return entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration
}

// Raft has no callback for its commit index. The rest of this file derives the replica's two signals, committed and applied, from what Raft
// does after a commit.

// notifyingFSM is the state machine that Raft sees. Raft uses ApplyBatch for all entries.
type notifyingFSM struct {
	*fsm.FSM
	replica *Replica
}

var _ raft.BatchingFSM = notifyingFSM{}

func (f notifyingFSM) ApplyBatch(entries []*raft.Log) []any {
	f.replica.committed.Notify() // first, so that followers apply the entries at the same time
	defer f.replica.applied.Notify()
	return f.FSM.ApplyBatch(entries)
}

func (f notifyingFSM) Restore(snapshot io.ReadCloser) error {
	defer f.replica.applied.Notify()
	return f.FSM.Restore(snapshot)
}

// notifyingLog is the log that Raft sees. A follower reads each entry right after it has committed it. For an entry that bypasses the state
// machine, that is the only sign of the commit.
type notifyingLog struct {
	*commitLog
	replica *Replica
}

var _ raft.CommitTrackingLogStore = notifyingLog{}

func (l notifyingLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.commitLog.GetLog(index, entry)
	if err == nil && !changesState(entry) {
		l.replica.applied.Notify()
	}
	return err
}

// notifyCommit is for the leader's entries that bypass the state machine.
func (r *Replica) notifyCommit() {
	r.committed.Notify()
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
