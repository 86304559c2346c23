package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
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
