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

// Raft compacts the log by the number of entries. But an entry may have 128 KiB, and the state may have gigabytes. So this file does it
// instead, by the bytes after the newest snapshot and those that are kept before it.

const (
	sizeInterval = time.Second // between checks of the size
	spanBytes    = 256 << 10   // the precision of logSizes

	// entryCost is added to the size of each entry. It stands for the time that a start needs to apply it.
	entryCost = 1 << 10
	// entryOverhead is about what Raft and the database add to an entry, in bytes.
	entryOverhead = 64

	// manyEntries get a snapshot before the limit of bytes, if it is smaller than they are. So a member with a small state starts quickly.
	manyEntries = 8192
	// keptForFollowers is how many times the limit the log may hold for a member that is catching up. One that receives faster than the
	// cluster writes needs at most two: the entries since the snapshot, and those that come while it receives the snapshot.
	keptForFollowers = 4
)

// logSizes has the approximate sizes of the entries in the log. Entries that were replaced still count.
type logSizes struct {
	unmeasured uint64 // the last entry that is not counted yet; belongs to the goroutine of limitLog

	mu    sync.Mutex
	spans []span // ascending; guarded by mu
}

// span is a series of entries, up to the index last.
type span struct{ last, entries, bytes uint64 }

func (s *span) add(entry *raft.Log) {
	s.entries++
	s.bytes += uint64(len(entry.Data))
}

func (s *span) cost() uint64 { return s.bytes + s.entries*entryCost }

// appended counts new entries at the end of the log.
func (s *logSizes) appended(entries []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range entries {
		if len(s.spans) == 0 || s.spans[len(s.spans)-1].cost() >= spanBytes {
			s.spans = append(s.spans, span{})
		}
		newest := &s.spans[len(s.spans)-1]
		newest.last = entry.Index
		newest.add(entry)
	}
}

// prepended counts an entry that comes before all others.
func (s *logSizes) prepended(entry *raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.spans) == 0 || s.spans[0].cost() >= spanBytes {
		s.spans = slices.Insert(s.spans, 0, span{last: entry.Index})
	}
	s.spans[0].add(entry)
}

// from forgets the entries before the first one of the log, and returns the others.
func (s *logSizes) from(first uint64) []span {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spans = slices.DeleteFunc(s.spans, func(x span) bool { return first == 0 || x.last < first })
	return slices.Clone(s.spans)
}

// logPosition is what a compaction depends on, besides the sizes.
type logPosition struct {
	applied uint64
	needed  uint64 // the first entry that a follower needs; [math.MaxUint64]: none
	isEager bool   // [manyEntries] count
}

// compaction is what the size of the log requires.
type compaction struct {
	snapshot   bool
	deleteUpTo uint64 // 0: nothing
}

// planCompaction limits the bytes on each side of the newest snapshot. The limit grows with the state, so that a large state is not
// written again for every few entries. A member that was away for longer is served faster by the snapshot.
func planCompaction(spans []span, snapshot raft.SnapshotMeta, at logPosition, minLimit uint64) compaction {
	size := uint64(snapshot.Size)
	limit := max(minLimit, size)
	var plan compaction
	var before, after, stored uint64
	for _, s := range slices.Backward(spans) {
		switch {
		case s.last > at.applied: // a snapshot would not include it
		case s.last > snapshot.Index:
			after += s.cost()
		case before < limit, s.last >= at.needed && stored < keptForFollowers*limit:
			before += s.cost()
			stored += s.bytes + s.entries*entryOverhead
		default:
			plan.deleteUpTo = max(plan.deleteUpTo, s.last)
		}
	}
	hasMany := at.isEager && at.applied >= snapshot.Index+manyEntries
	plan.snapshot = after >= limit || (hasMany && after >= size)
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
	var checked logPosition
	for nextEager := time.Now().Add(r.opts.SnapshotInterval); wait.Tick(ctx, sizeInterval); {
		r.measureOldEntries(ctx)
		first, _ := r.stores.disk.bounds()
		at := logPosition{r.opts.FSM.View().State().Index, r.transport.firstNeeded(first), time.Now().After(nextEager)}
		replays := node.AppliedIndex() < at.applied // after a start; Raft would give a snapshot too low an index
		if at == checked || replays || r.Trouble() != nil {
			continue
		}
		if at.isEager {
			nextEager = time.Now().Add(r.opts.SnapshotInterval)
		}
		checked = at
		err := r.compactBySize(ctx, r.sizes.from(first), at)
		if err != nil && ctx.Err() == nil {
			r.log.Warn("log not compacted; retrying later", "error", err)
			checked = logPosition{}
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

func (r *Replica) compactBySize(ctx context.Context, spans []span, at logPosition) error {
	var total span
	for _, s := range spans {
		total.entries, total.bytes = total.entries+s.entries, total.bytes+s.bytes
	}
	if total.cost() < r.opts.SnapshotBytes && (!at.isEager || total.entries < manyEntries) {
		return nil
	}
	plan, err := r.deleteOldEntries(spans, at)
	if err != nil || !plan.snapshot || r.restoring.Load() {
		return err
	}
	if err := r.Snapshot(ctx); err != nil {
		return err
	}
	first, _ := r.stores.disk.bounds()
	at.needed = r.transport.firstNeeded(first) // a large snapshot takes a while
	_, err = r.deleteOldEntries(spans, at)
	return err
}

// deleteOldEntries plans a compaction, and deletes what that allows.
func (r *Replica) deleteOldEntries(spans []span, at logPosition) (compaction, error) {
	snapshot, err := r.newestSnapshot()
	if err != nil {
		return compaction{}, err
	}
	plan := planCompaction(spans, snapshot, at, r.opts.SnapshotBytes)
	if first, _ := r.stores.disk.bounds(); first == 0 || plan.deleteUpTo < first {
		return plan, nil
	}
	if err := r.stores.log.DeleteRange(0, plan.deleteUpTo); err != nil {
		return plan, fmt.Errorf("delete the entries up to %d: %w", plan.deleteUpTo, err)
	}
	return plan, nil
}
