package packetpath

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	sessionShards   = 256 // a power of two; an insertion rebuilds one shard at most
	sessionMinSlots = 16
)

// addressTable finds an entry by the address of a peer.
//
// Readers take no lock and write nothing: they load the slot array of a shard, and two words of each slot. Writers hold the mutex of the
// shard. A slot keeps its address as long as the array exists. So a concurrent reader finds every entry that was there when it started,
// and reads no other entries. A full array is replaced as a whole; readers of the old array see an earlier state.
type addressTable[T any] struct {
	shards [sessionShards]addressShard[T]
	count  atomic.Int64
}

type addressShard[T any] struct {
	slots atomic.Pointer[[]addressSlot[T]]
	mu    sync.Mutex // guards used and all stores to slots
	used  int        // slots with an address
	_     [40]byte
}

// An addressSlot keeps its address after its entry was removed; entry is nil then.
type addressSlot[T any] struct {
	address atomic.Uint64 // 0: free; a probe ends here
	entry   atomic.Pointer[T]
}

// fill stores the entry first, because readers find it by the address.
func (sl *addressSlot[T]) fill(a vl1.Address, e *T) {
	sl.entry.Store(e)
	sl.address.Store(uint64(a))
}

// prepare must be called before any other method.
func (t *addressTable[T]) prepare() {
	for i := range t.shards {
		s := make([]addressSlot[T], sessionMinSlots)
		t.shards[i].slots.Store(&s)
	}
}

// hashAddress spreads addresses. They are digests already, but an attacker can choose among many.
func hashAddress(a vl1.Address) uint64 {
	x := uint64(a) * 0x9e3779b97f4a7c15
	return x ^ x>>29
}

// home returns the first slot of a probe for a.
func (t *addressTable[T]) home(a vl1.Address) *addressSlot[T] {
	h := hashAddress(a)
	slots := *t.shards[h%sessionShards].slots.Load()
	return &slots[h/sessionShards&uint64(len(slots)-1)]
}

// get returns the entry of a, or nil.
func (t *addressTable[T]) get(a vl1.Address) *T {
	h := hashAddress(a)
	slots := *t.shards[h%sessionShards].slots.Load()
	if sl, found := probe(slots, h, a); found {
		return sl.entry.Load()
	}
	return nil
}

// probe returns the slot of a, whose hash is h, or else the free slot where it belongs.
func probe[T any](slots []addressSlot[T], h uint64, a vl1.Address) (sl *addressSlot[T], found bool) {
	mask := uint64(len(slots) - 1)
	for i := h / sessionShards & mask; ; i = (i + 1) & mask {
		sl = &slots[i]
		switch sl.address.Load() {
		case 0:
			return sl, false
		case uint64(a):
			return sl, true
		}
	}
}

// add adds e, or returns the present entry of the address. It returns nil if the table has reached a number of entries.
func (t *addressTable[T]) add(a vl1.Address, e *T, limit int64) *T {
	h := hashAddress(a)
	sh := &t.shards[h%sessionShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if old := t.get(a); old != nil {
		return old
	}
	if t.count.Load() >= limit {
		return nil
	}
	slots := *sh.slots.Load()
	sl, found := probe(slots, h, a)
	if !found {
		if 4*(sh.used+1) > 3*len(slots) {
			sl, _ = probe(sh.rebuild(slots), h, a)
		}
		sh.used++
	}
	sl.fill(a, e)
	t.count.Add(1)
	return e
}

// rebuild replaces the array by one without removed entries. The new array is at most three eighths full.
func (sh *addressShard[T]) rebuild(old []addressSlot[T]) []addressSlot[T] {
	live := 0
	for i := range old {
		if old[i].entry.Load() != nil {
			live++
		}
	}
	size := len(old)
	if 8*(live+1) > 3*size {
		size *= 2
	}
	slots := make([]addressSlot[T], size)
	for i := range old {
		if e := old[i].entry.Load(); e != nil {
			a := vl1.Address(old[i].address.Load())
			sl, _ := probe(slots, hashAddress(a), a)
			sl.fill(a, e)
		}
	}
	sh.used = live
	sh.slots.Store(&slots)
	return slots
}

// drop removes e if it is still the entry of the address, and reports whether it was.
func (t *addressTable[T]) drop(a vl1.Address, e *T) bool {
	h := hashAddress(a)
	sh := &t.shards[h%sessionShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sl, _ := probe(*sh.slots.Load(), h, a)
	if !sl.entry.CompareAndSwap(e, nil) {
		return false
	}
	t.count.Add(-1)
	return true
}

// nextBatch fills an empty batch with the first entries of slots, and returns the slots that are left.
func nextBatch[T any](batch []*T, slots []addressSlot[T]) (filled []*T, rest []addressSlot[T]) {
	for ; len(slots) > 0 && len(batch) < cap(batch); slots = slots[1:] {
		if e := slots[0].entry.Load(); e != nil {
			batch = append(batch, e)
		}
	}
	return batch, slots
}

// from yields all entries, beginning at a place that a random number selects.
func (t *addressTable[T]) from(random uint64) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for i := range uint64(sessionShards) {
			slots := *t.shards[(random+i)%sessionShards].slots.Load()
			for j := range uint64(len(slots)) {
				e := slots[(random/sessionShards+j)%uint64(len(slots))].entry.Load()
				if e != nil && !yield(e) {
					return
				}
			}
		}
	}
}

func (t *addressTable[T]) len() int { return int(t.count.Load()) }
