package limiter

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/transport/vl1"
)

// PairTable remembers when an action was last due for a pair of peers, in any order.
//
// A slot is one word: 32 bits of the pair's hash, and 32 bits of the time in milliseconds. Eight slots are a set, which is one cache line.
// A pair may be in any slot of its set, and a new one replaces the oldest. So a pair is forgotten only if the table is full, and then it is
// due again. One in 2^28 pairs is mistaken for another, and waits for it. The time wraps after 50 days; a pair that returns just then waits
// for one interval.
type PairTable struct {
	seed  maphash.Seed
	shift int
	sets  []pairSet
}

type pairSet [8]atomic.Uint64

// pairSkew is how far the clocks of two callers may differ, in milliseconds.
const pairSkew = 60_000

// NewPairTable returns a table for at least the given number of pairs, with 8 bytes each.
func NewPairTable(slots int) *PairTable {
	log := bits.Len(uint((max(slots, 1) - 1) / len(pairSet{})))
	return &PairTable{seed: maphash.MakeSeed(), shift: 64 - log, sets: make([]pairSet, 1<<log)}
}

// Due reports whether interval ms have passed since the pair was last due, and if so starts a new interval. If several goroutines call it
// at once, only one gets true.
func (t *PairTable) Due(a, b vl1.Address, now, interval int64) bool {
	set, tag := t.setOf(a, b)
	word := uint64(tag)<<32 | uint64(uint32(now))
	for range 4 {
		i, old, due := set.find(tag, now, interval)
		if !due {
			return false
		}
		if set[i].CompareAndSwap(old, word) {
			return true
		}
	}
	return true // many pairs compete for this set; true is the safe answer
}

// Stale is like Due, but does not start a new interval.
func (t *PairTable) Stale(a, b vl1.Address, now, interval int64) bool {
	set, tag := t.setOf(a, b)
	_, _, due := set.find(tag, now, interval)
	return due
}

// PutOff makes a pair that is due wait for a pause, but for no longer than the interval. It leaves any other pair as it is.
func (t *PairTable) PutOff(a, b vl1.Address, now, interval, pause int64) {
	set, tag := t.setOf(a, b)
	if i, old, due := set.find(tag, now, interval); due {
		began := now - max(0, interval-pause)
		set[i].CompareAndSwap(old, uint64(tag)<<32|uint64(uint32(began))) // if that fails, the pair stays due
	}
}

// Forget makes a pair due.
func (t *PairTable) Forget(a, b vl1.Address) {
	set, tag := t.setOf(a, b)
	for i := range set {
		if word := set[i].Load(); uint32(word>>32) == tag {
			set[i].CompareAndSwap(word, 0)
		}
	}
}

// PrefetchPair adds the cache line of a pair to lines. It is no method, because package packetpath exports the methods of the table.
func PrefetchPair(t *PairTable, a, b vl1.Address, lines *prefetch.Lines) {
	set, _ := t.setOf(a, b)
	lines.Add(unsafe.Pointer(set))
}

// setOf returns the set of the pair and its tag, which is never 0.
func (t *PairTable) setOf(a, b vl1.Address) (*pairSet, uint32) {
	h := maphash.Comparable(t.seed, [2]vl1.Address{min(a, b), max(a, b)})
	return &t.sets[h>>t.shift], uint32(h) | 1
}

// find returns the slot of a pair, or the slot that it may use: an empty one, or else the oldest. It also returns the word in it, and
// whether the pair is due.
func (s *pairSet) find(tag uint32, now, interval int64) (slot int, word uint64, due bool) {
	oldest := int64(-1)
	for i := range s {
		w := s[i].Load()
		age := int64(uint32(now) - uint32(w))
		if age > 1<<32-pairSkew {
			age = 0 // from a clock that is ahead
		}
		if uint32(w>>32) == tag {
			return i, w, age >= interval
		}
		if w == 0 {
			age = 1 << 32
		}
		if age > oldest {
			slot, word, oldest = i, w, age
		}
	}
	return slot, word, true
}
