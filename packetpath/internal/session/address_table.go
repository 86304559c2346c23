package session

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	// Shards is the number of shards of a table, a power of two. An insertion rebuilds one shard at most.
	Shards = 256
	// VisitBatch is the number of entries whose memory is loaded at once.
	VisitBatch = 32

	minSlots = 16 // of a shard
)

// AddressTable finds an entry by the address of a peer.
//
// Readers take no lock and write nothing: they load the slot array of a shard, and two words of each slot. Writers hold the mutex of the
// shard. A slot keeps its address as long as the array exists. So a concurrent reader finds every entry that was there when it started,
// and reads no other entries. A full array is replaced as a whole; readers of the old array see an earlier state.
type AddressTable[T any] struct {
	Shards [Shards]addressShard[T]
	count  atomic.Int64
}

type addressShard[T any] struct {
	Slots atomic.Pointer[[]addressSlot[T]]
	mu    sync.Mutex // guards used and all stores to Slots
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

// Prepare must be called before any other method.
func (t *AddressTable[T]) Prepare() {
	for i := range t.Shards {
		s := make([]addressSlot[T], minSlots)
		t.Shards[i].Slots.Store(&s)
	}
}

// HashAddress spreads addresses. They are digests already, but an attacker can choose among many.
func HashAddress(a vl1.Address) uint64 {
	x := uint64(a) * 0x9e3779b97f4a7c15
	return x ^ x>>29
}

// Home returns the first slot of a probe for a.
func (t *AddressTable[T]) Home(a vl1.Address) *addressSlot[T] {
	h := HashAddress(a)
	slots := *t.Shards[h%Shards].Slots.Load()
	return &slots[h/Shards&uint64(len(slots)-1)]
}

// Get returns the entry of a, or nil.
func (t *AddressTable[T]) Get(a vl1.Address) *T {
	h := HashAddress(a)
	slots := *t.Shards[h%Shards].Slots.Load()
	if sl, found := probe(slots, h, a); found {
		return sl.entry.Load()
	}
	return nil
}

// probe returns the slot of a, whose hash is h, or else the free slot where it belongs.
func probe[T any](slots []addressSlot[T], h uint64, a vl1.Address) (sl *addressSlot[T], found bool) {
	mask := uint64(len(slots) - 1)
	for i := h / Shards & mask; ; i = (i + 1) & mask {
		sl = &slots[i]
		switch sl.address.Load() {
		case 0:
			return sl, false
		case uint64(a):
			return sl, true
		}
	}
}

// Add adds e, or returns the present entry of the address. It returns nil if the table has reached a number of entries.
func (t *AddressTable[T]) Add(a vl1.Address, e *T, limit int64) *T {
	h := HashAddress(a)
	sh := &t.Shards[h%Shards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if old := t.Get(a); old != nil {
		return old
	}
	if t.count.Load() >= limit {
		return nil
	}
	slots := *sh.Slots.Load()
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
			sl, _ := probe(slots, HashAddress(a), a)
			sl.fill(a, e)
		}
	}
	sh.used = live
	sh.Slots.Store(&slots)
	return slots
}

// Drop removes e if it is still the entry of the address, and reports whether it was.
func (t *AddressTable[T]) Drop(a vl1.Address, e *T) bool {
	h := HashAddress(a)
	sh := &t.Shards[h%Shards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sl, _ := probe(*sh.Slots.Load(), h, a)
	if !sl.entry.CompareAndSwap(e, nil) {
		return false
	}
	t.count.Add(-1)
	return true
}

// NextBatch fills an empty batch with the first entries of slots, and returns the slots that are left.
func NextBatch[T any](batch []*T, slots []addressSlot[T]) (filled []*T, rest []addressSlot[T]) {
	for ; len(slots) > 0 && len(batch) < cap(batch); slots = slots[1:] {
		if e := slots[0].entry.Load(); e != nil {
			batch = append(batch, e)
		}
	}
	return batch, slots
}

// From yields all entries, beginning at a place that a random number selects.
func (t *AddressTable[T]) From(random uint64) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for i := range uint64(Shards) {
			slots := *t.Shards[(random+i)%Shards].Slots.Load()
			for j := range uint64(len(slots)) {
				e := slots[(random/Shards+j)%uint64(len(slots))].entry.Load()
				if e != nil && !yield(e) {
					return
				}
			}
		}
	}
}

// Len returns the number of entries.
func (t *AddressTable[T]) Len() int { return int(t.count.Load()) }
