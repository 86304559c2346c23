package table

import (
	"runtime"
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/transport/vl1"
)

// Prefetch brings the slots of these peers into the cache in parallel, so that the following lookups do not wait for one miss after
// the other. It has no effect on results.
func (t *Table) Prefetch(as []vl1.Address) {
	d := t.dir.Load()
	if len(as) <= few {
		for _, a := range as {
			d.prefetchNearest(Hash(a))
		}
	} else {
		d.prefetchMany(as)
	}
	runtime.KeepAlive(d)
}

// For a small batch, home and nearest neighbours are prefetched together instead of one after the other. Nearly all peers are in one of
// these slots, and lines of the same page arrive at about the same time.
const few = 4

func (d *directory) prefetchNearest(h uint64) {
	l := d.shortcut(h)
	at, ok := l.home(h)
	if !ok {
		return
	}
	b := l.hot[at>>blockShift].Load()
	prefetch.Four(unsafe.Pointer(b.slot(at)), unsafe.Pointer(b.slot(neighbour(at, 1))), unsafe.Pointer(b.slot(neighbour(at, 2))),
		unsafe.Pointer(b.slot(neighbour(at, 3))))
}

// prefetchMany prefetches all home slots, and then the other slots that they point to.
func (d *directory) prefetchMany(as []vl1.Address) {
	var lines prefetch.Lines
	for _, a := range as {
		h := Hash(a)
		l := d.shortcut(h)
		if at, ok := l.home(h); ok {
			lines.Add(unsafe.Pointer(l.hot.slot(at)))
		}
	}
	lines.Fetch()
	for _, a := range as {
		d.prefetchHops(Hash(a), a, &lines)
	}
	lines.Fetch()
}

// home returns the home slot of a peer for a prefetch, and false while l changes for the first time.
func (l *shortcut) home(h uint64) (at uint32, ok bool) {
	shape := l.shape.Load()
	slots := shortcutSlots(shape)
	return home(h, shortcutDepth(shape), slots), slots != 0
}

// prefetchHops reads the home, and prefetches the other slots where the peer may be.
func (d *directory) prefetchHops(h uint64, a vl1.Address, lines *prefetch.Lines) {
	l := d.shortcut(h)
	at, ok := l.home(h)
	if !ok {
		return
	}
	w0 := l.hot.slot(at)[0].Load()
	if addressOf(w0) == a {
		return
	}
	for near := hopsOf(w0); near.near(); {
		var k uint32
		k, near = near.first()
		lines.Add(unsafe.Pointer(l.hot.slot(neighbour(at, k))))
	}
}

func (s *segment) prefetchNext(lines *prefetch.Lines) {
	if b := s.cold[s.used/blockUnits].Load(); b != nil {
		lines.Add(unsafe.Pointer(b.word(uint32(s.used) % blockUnits * unitWords)))
	}
}

func (s *segment) prefetchEntry(p placement, lines *prefetch.Lines) {
	b, at := s.entryAt(p)
	if b == nil {
		return
	}
	lines.Add(unsafe.Pointer(b.word(at)))
	if p&longEntry != 0 || at%slotWords != 0 { // otherwise it is a single cache line
		lines.Add(unsafe.Pointer(b.word(at + p.words() - 1)))
	}
}
