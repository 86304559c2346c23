package fsm

import (
	"bytes"
	"encoding/binary"

	"github.com/rootd/rootd/fsm/internal/ordered"
)

// recent is a bounded map that forgets its oldest values first. A copy of it is not affected by later changes, so it can be part of a
// [State]. The zero value is empty.
type recent[V coder[V]] struct {
	byID  ordered.Tree[recentSlot] // nil: never used
	order [][16]byte               // the IDs, oldest first; only appended to, and cut at the front

	added, forgotten uint64 // numbers of values since the cluster began
	bytes            int    // of the encoded items
	sum              sum    // over the items
}

// recentSlot holds a *recentItem. It is not generic, for the reason that package ordered gives.
type recentSlot struct {
	id   [16]byte
	item any
}

// unshared must come before each change of a tree, because earlier copies of the [recent] read it.
//
//go:noinline
func unshared(byID ordered.Tree[recentSlot]) ordered.Tree[recentSlot] {
	if byID != nil {
		return ordered.Fork(byID)
	}
	const degree = 8 // small, because each change copies a node of each level
	return ordered.New(degree, func(a, b recentSlot) bool { return bytes.Compare(a.id[:], b.id[:]) < 0 })
}

// coder is a value with an encoding. Its method encodes it, or decodes it and returns the result.
type coder[V any] interface{ coded(*wire) V }

// limits are the bounds of a [recent].
type limits struct{ count, bytes int }

// recentItem is immutable.
type recentItem[V coder[V]] struct {
	id    [16]byte
	at    int64 // log time when it was added
	value V
}

func (i *recentItem[V]) wire(w *wire) {
	w.bytes(i.id[:])
	w.time(&i.at)
	if v := i.value.coded(w); !w.put {
		i.value = v
	}
}

// measure returns the size and the hash of the encoded item.
func (i *recentItem[V]) measure() (size int, x, y uint64) {
	x, y = hashWire(func(w *wire) {
		i.wire(w)
		size = len(w.b)
	})
	return size, x, y
}

func (r *recent[V]) item(id [16]byte) (*recentItem[V], bool) {
	if r.byID == nil {
		return nil, false
	}
	slot, _ := r.byID.Get(recentSlot{id: id})
	item, ok := slot.item.(*recentItem[V])
	return item, ok
}

func (r *recent[V]) get(id [16]byte) (v V, ok bool) {
	item, ok := r.item(id)
	if ok {
		v = item.value
	}
	return v, ok
}

// all yields the items, oldest first.
func (r *recent[V]) all(yield func(*recentItem[V]) bool) {
	for _, id := range r.order {
		if item, _ := r.item(id); !yield(item) {
			return
		}
	}
}

// add stores a value with a new ID.
func (r *recent[V]) add(id [16]byte, now int64, v V, most limits) {
	r.order = append(r.order, id)
	r.added++
	r.put(&recentItem[V]{id, now, v}, most)
}

// replace changes the value of a known ID. Its age stays.
func (r *recent[V]) replace(id [16]byte, v V, most limits) {
	old, _ := r.item(id)
	r.put(&recentItem[V]{id, old.at, v}, most)
}

func (r *recent[V]) put(item *recentItem[V], most limits) {
	r.byID = unshared(r.byID)
	if old, ok := r.byID.ReplaceOrInsert(recentSlot{item.id, item}); ok {
		r.subtract(old)
	}
	size, x, y := item.measure()
	r.bytes += size
	r.sum.plus(x, y)
	for len(r.order) > most.count || r.bytes > most.bytes {
		r.forgetOldest()
	}
}

func (r *recent[V]) subtract(slot recentSlot) {
	size, x, y := slot.item.(*recentItem[V]).measure()
	r.bytes -= size
	r.sum.minus(x, y)
}

func (r *recent[V]) forgetOldest() {
	oldest, _ := r.byID.Delete(recentSlot{id: r.order[0]})
	r.subtract(oldest)
	r.order = r.order[1:]
	r.forgotten++
}

// forgetBefore forgets the values that were added before a time.
func (r *recent[V]) forgetBefore(ms int64) {
	if len(r.order) > 0 {
		r.byID = unshared(r.byID)
	}
	for item := range r.all {
		if item.at >= ms {
			return
		}
		r.forgetOldest()
	}
}

// read adds the next item of a snapshot.
func (r *recent[V]) read(w *wire, most limits) {
	var item recentItem[V]
	item.wire(w)
	_, twice := r.item(item.id)
	if w.need(!twice, "an ID is remembered twice"); w.err == nil {
		r.add(item.id, item.at, item.value, most)
	}
}

func (r *recent[V]) appendHash(b []byte) []byte {
	return r.sum.append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.added), r.forgotten))
}
