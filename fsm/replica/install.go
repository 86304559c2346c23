package replica

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"
)

// When Raft installs the leader's snapshot, it keeps the old log, even if that is from another history (hashicorp/raft#697). It compares
// the leader's next message with that log and not with the snapshot, refuses the message, and gets the snapshot again, without end. If
// the member leads later, it can also send the stale entries to others as committed ones.

// dropStaleEntries deletes the entries up to the newest snapshot, unless the log leads to that snapshot. It runs after a snapshot was
// restored, and so also at the start after a crash. Stale entries after the snapshot stay: Raft has their index in memory, and replaces
// them like any others that are not committed.
func (r *Replica) dropStaleEntries() {
	if err := r.deleteUnlessLeadsToSnapshot(); err != nil {
		r.log.Warn("stale log entries not deleted; retrying at the next start or snapshot from the leader", "error", err)
	}
}

func (r *Replica) deleteUnlessLeadsToSnapshot() error {
	snapshot, err := r.newestSnapshot()
	first, _ := r.stores.disk.bounds()
	if err != nil || first == 0 || first > snapshot.Index {
		return err
	}
	var entry raft.Log
	err = r.stores.log.GetLog(snapshot.Index, &entry)
	switch {
	case err == nil && entry.Term == snapshot.Term:
		return nil
	case err != nil && !errors.Is(err, raft.ErrLogNotFound):
		return fmt.Errorf("read entry %d: %w", snapshot.Index, err)
	}
	return r.stores.log.DeleteRange(0, snapshot.Index)
}

// newestSnapshot describes the newest snapshot on the disk. Its index is 0 if there is none.
func (r *Replica) newestSnapshot() (raft.SnapshotMeta, error) {
	all, err := r.stores.snapshots.List()
	if err != nil {
		return raft.SnapshotMeta{}, fmt.Errorf("list snapshots: %w", err)
	}
	if len(all) == 0 {
		return raft.SnapshotMeta{}, nil
	}
	return *all[0], nil
}

// continueSnapshot returns a message that Raft accepts although the entry before it is only in the snapshot.
func (r *Replica) continueSnapshot(message *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	node := r.node()
	first, _ := r.stores.disk.bounds()
	inLog := first != 0 && message.PrevLogEntry >= first
	if node == nil || inLog || message.PrevLogEntry == 0 {
		return message
	}
	stats := node.Stats() // Raft has no other way to get the snapshot that it has restored
	index, indexErr := strconv.ParseUint(stats["last_snapshot_index"], 10, 64)
	term, termErr := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	if indexErr != nil || termErr != nil {
		return message
	}
	return afterSnapshot(message, index, term)
}

// afterSnapshot returns the part of a message that follows the last entry of a snapshot. It names no previous entry, so Raft does not
// look for one. A message that does not contain or continue that entry is returned as it is.
func afterSnapshot(message *raft.AppendEntriesRequest, index, term uint64) *raft.AppendEntriesRequest {
	last := message.PrevLogEntry + uint64(len(message.Entries))
	if index < message.PrevLogEntry || index > last {
		return message
	}
	covered := index - message.PrevLogEntry
	leaderTerm := message.PrevLogTerm
	if covered > 0 {
		leaderTerm = message.Entries[covered-1].Term
	}
	if leaderTerm != term {
		return message
	}
	rest := *message
	rest.PrevLogEntry, rest.PrevLogTerm = 0, 0
	rest.Entries = message.Entries[covered:]
	rest.LeaderCommitIndex = min(message.LeaderCommitIndex, last) // stale entries may follow the message
	return &rest
}
