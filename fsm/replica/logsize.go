package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

// Raft compacts the log by the number of entries, and checks that every few minutes. But an entry may have 128 KiB, so this file also
// limits the bytes: those after the newest snapshot, and those that are kept before it.

const (
	sizeInterval = time.Second // between checks of the size
	spanBytes    = 256 << 10   // the precision of logSizes
)

// logSizes has the approximate sizes of the entries in the log. Entries that were replaced still count.
type logSizes struct {
	unmeasured uint64 // the last entry that is not counted yet; belongs to the goroutine of limitLog

	mu    sync.Mutex
	spans []span // ascending; guarded by mu
}

// span is a series of entries, up to the index last.
type span struct{ last, bytes uint64 }

// appended counts new entries at the end of the log.
func (s *logSizes) appended(entries []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range entries {
		if len(s.spans) == 0 || s.spans[len(s.spans)-1].bytes >= spanBytes {
			s.spans = append(s.spans, span{})
		}
		newest := &s.spans[len(s.spans)-1]
		newest.last = entry.Index
		newest.bytes += uint64(len(entry.Data))
	}
}

// prepended counts an entry that comes before all others.
func (s *logSizes) prepended(entry *raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.spans) == 0 || s.spans[0].bytes >= spanBytes {
		s.spans = slices.Insert(s.spans, 0, span{last: entry.Index})
	}
	s.spans[0].bytes += uint64(len(entry.Data))
}

// from forgets the entries before the first one of the log, and returns the others.
func (s *logSizes) from(first uint64) []span {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spans = slices.DeleteFunc(s.spans, func(x span) bool { return first == 0 || x.last < first })
	return slices.Clone(s.spans)
}

// compaction is what the size of the log requires.
type compaction struct {
	snapshot   bool
	deleteUpTo uint64 // 0: nothing
}

// planCompaction limits the bytes on each side of the newest snapshot. The limit grows with the state, so that a large state is not
// written again for every few entries. A member that lags by more than that is served faster by the snapshot.
func planCompaction(spans []span, snapshot raft.SnapshotMeta, applied, minLimit uint64) compaction {
	limit := max(minLimit, uint64(snapshot.Size))
	var plan compaction
	var before, after uint64
	for _, s := range slices.Backward(spans) {
		switch {
		case s.last > applied: // a snapshot would not include it
		case s.last > snapshot.Index:
			after += s.bytes
		case before < limit:
			before += s.bytes
		default:
			plan.deleteUpTo = max(plan.deleteUpTo, s.last)
		}
	}
	plan.snapshot = after >= limit
	return plan
}

// maintainLog stores the commit index and limits the size of the log, until ctx ends. It hangs if the disk hangs.
func (r *Replica) maintainLog(ctx context.Context, node *raft.Raft) {
	var limiting sync.WaitGroup
	limiting.Go(func() { r.limitLog(ctx, node) })
	r.noteCommits(ctx, node)
	limiting.Wait()
}

func (r *Replica) limitLog(ctx context.Context, node *raft.Raft) {
	for wait.Tick(ctx, sizeInterval) {
		r.measureOldEntries(ctx)
		err := r.compactBySize(ctx, node)
		if err != nil && ctx.Err() == nil {
			r.log.Warn("log not compacted; retrying later", "error", err)
			wait.For(ctx, r.opts.SnapshotInterval)
		}
	}
}

// measureOldEntries counts the entries that were in the log when it was opened. It reads each of them once.
func (r *Replica) measureOldEntries(ctx context.Context) {
	for ; r.sizes.unmeasured > 0 && ctx.Err() == nil; r.sizes.unmeasured-- {
		var entry raft.Log
		if r.stores.log.GetLog(r.sizes.unmeasured, &entry) != nil { // the log begins here
			r.sizes.unmeasured = 0
			return
		}
		r.sizes.prepended(&entry)
	}
}

func (r *Replica) compactBySize(ctx context.Context, node *raft.Raft) error {
	first, _ := r.stores.disk.bounds()
	spans := r.sizes.from(first)
	var total uint64
	for _, s := range spans {
		total += s.bytes
	}
	applied := r.opts.FSM.View().State().Index
	replays := node.AppliedIndex() < applied // after a start; Raft would give a snapshot too low an index
	if total < r.opts.SnapshotBytes || replays || r.Trouble() != nil {
		return nil
	}
	snapshot, err := r.newestSnapshot()
	if err != nil {
		return err
	}
	plan := planCompaction(spans, snapshot, applied, r.opts.SnapshotBytes)
	if plan.deleteUpTo > 0 {
		if err := r.stores.log.DeleteRange(0, plan.deleteUpTo); err != nil {
			return fmt.Errorf("delete the entries up to %d: %w", plan.deleteUpTo, err)
		}
	}
	if plan.snapshot && !r.restoring.Load() {
		return r.Snapshot(ctx)
	}
	return nil
}
