package replica

import "github.com/hashicorp/raft"

// Store is store for tests.
type Store = store

// WrapStore makes Open wrap its database with f, so that tests can inject disk faults.
func (o *Options) WrapStore(f func(Store) Store) { o.wrapStore = f }

// Pacer is pacer for tests.
type Pacer = pacer

// Next is pacer.next for tests.
var Next = (*pacer).next

// OpenSnapshots is openSnapshots for tests.
var OpenSnapshots = openSnapshots

// Failed is snapshots.failed for tests.
func (s *snapshots) Failed(err error) { s.failed(err) }

// The addresses that a transport dials, for tests.
var (
	MemberAddress = memberAddress
	ParseAddress  = parseAddress
)

// Bounds returns the first and the last index of the log, as Raft sees them.
func (r *Replica) Bounds() (first, last uint64) {
	first, _ = r.stores.disk.FirstIndex()
	last, _ = r.stores.disk.LastIndex()
	return first, last
}

// MaxMessage is maxMessage for tests.
const MaxMessage = maxMessage

// CommitIndexIn is commitIndexIn for tests.
func (r *Replica) CommitIndexIn(term uint64) uint64 { return r.commitIndexIn(term) }

// IsSnapshotDue decides, with the default limit, for some entries of one size after a snapshot.
func IsSnapshotDue(state, entries, size uint64) bool {
	spans, at := []span{{entries, entries, entries * size}}, logPosition{applied: entries, isEager: true}
	return planCompaction(spans, raft.SnapshotMeta{Size: int64(state)}, at, Options{}.withDefaults().SnapshotBytes).snapshot
}
