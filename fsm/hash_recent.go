package fsm

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// recentHashesKept covers more than a minute of [Health] entries.
const recentHashesKept = 16

// recentHashes are the state hashes after the last [Health] entries. The leader writes them regularly, also in an idle cluster. So
// members that keep up have hashes at the same indexes, and none of them is old.
type recentHashes struct {
	mu     sync.Mutex
	hashes []IndexedHash // ascending by index; guarded by mu
}

func (r *recentHashes) add(index uint64, s *State) {
	hash := s.Hash()
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.hashes); n > 0 && r.hashes[n-1].Index >= index {
		return // Raft passes entries again after a start
	}
	if len(r.hashes) == recentHashesKept {
		r.hashes = slices.Delete(r.hashes, 0, 1)
	}
	r.hashes = append(r.hashes, IndexedHash{index, hash})
}

// lastHealthEntry returns the position of the last [Health] entry in a batch, or -1. One hash for each batch keeps a replay fast.
func lastHealthEntry(batch []*raft.Log) int {
	for i, l := range slices.Backward(batch) {
		if isHealthEntry(l) {
			return i
		}
	}
	return -1
}

// RecentHashes returns the state hashes after the last [Health] entries, ascending by index. Any goroutine may call it.
func (f *FSM) RecentHashes() []IndexedHash {
	f.recent.mu.Lock()
	defer f.recent.mu.Unlock()
	return slices.Clone(f.recent.hashes)
}
