package table

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

// ErrClosed is returned by [Table.Put] after [Table.Close].
var ErrClosed = errors.New("peer table is closed")

// Options of a table. The zero value is a small table. A table grows without a limit; the state machine enforces max_peers.
type Options struct {
	Capacity  int  // number of peers to make room for at once; loading that many needs no rebuild
	HugePages bool // ask the system for 2 MiB pages: faster reads, slower first touches
	OnHeap    bool // use the Go heap, which the race detector can see, instead of mapped memory
}

// Hash maps an address to its position among all peers. Segments are ranges of it. Members must agree on it, so it never changes.
// Different addresses have different hashes.
func Hash(a vl1.Address) uint64 {
	h := uint64(a) + 0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// Table holds all peers. Any goroutine may call Lookup, LookupHot, LookupSteered, Prefetch, Scan, Len and Stats at any time. All
// other methods belong to one goroutine, the writer.
type Table struct {
	dir  atomic.Pointer[directory] // writer stores, readers load: see directory
	undo undo

	peers atomic.Int64 // the writer adds, anyone loads; the same for stats
	stats struct{ slots, splits, rebuilds atomic.Int64 }

	// The following fields belong to the writer.
	mem          *arena
	epoch        uint64     // number of freezes
	moves        uint64     // changes of the directory
	late         []words    // scratch space of copyInto
	sinceReplace int        // entries stored since the last replacement of a segment
	retired      []*segment // replaced segments that a Frozen may still read
	closed       bool

	growing sync.Mutex // held by the [Loader] that replaces a segment

	// active is the number of unreleased Frozen. It is written under freezeMu and loaded by the writer without it.
	active   atomic.Int32
	freezeMu sync.Mutex // guards the following fields; held briefly by Freeze, Release and the first save in a segment
	frozen   []uint64   // epochs of the active ones, ascending
	saved    []savedRef // save sets to remove when the last one is released
}

// New returns an empty table.
func New(o Options) (*Table, error) {
	t := &Table{mem: newArena(o)}
	depth, blocks := geometry(o.Capacity)
	d := newDirectory(depth, 0)
	for i := range d.segs {
		s, err := t.newSegment(uint64(i)<<(64-depth), depth, blocks)
		if err != nil {
			return nil, err
		}
		d.set(i, s)
		t.stats.slots.Add(int64(s.slots))
	}
	t.dir.Store(d)
	return t, nil
}

// maxTries limits the attempts of a lookup. An attempt fails only if the writer changes this peer or replaces its segment at the
// same moment.
const maxTries = 64

// Lookup fills r with the record of a and reports whether there is one. It does not wait, allocate, or write shared memory. The
// result is a state that existed at some moment during the call.
func (t *Table) Lookup(a vl1.Address, r *Record) bool {
	var w words
	var e entry
	d := t.dir.Load()
	d.prefetchNearest(Hash(a)) // key lookups are not prefetched by callers, and the path through the segment is longer
	runtime.KeepAlive(d)
	if !t.read(a, &w, &e) {
		return false
	}
	w.unseal()
	r.unpack(&w)
	e.unpack(r)
	return true
}

// LookupHot returns the words of a record without key and handoff. It reads a single cache line. If the peer is unknown, w is
// undefined.
func (t *Table) LookupHot(a vl1.Address, w *Words) bool {
	*w.handoff() = handoffWords{}
	_, known := t.readHot(a, w.slot())
	return known
}

// LookupSteered returns the words of a record without the key, which is what steering needs. It reads only the slot for peers that
// were never handed off. If the peer is unknown, w is undefined.
func (t *Table) LookupSteered(a vl1.Address, w *Words) bool {
	*w.handoff() = handoffWords{}
	p, known := t.readHot(a, w.slot())
	if !known || p&longEntry == 0 {
		return known
	}
	var e entry
	if !t.read(a, w.slot(), &e) {
		return false
	}
	w.slot().unseal()
	w[0] = 0
	*w.handoff() = *e.handoff()
	return true
}

// readHot reads words 1 to 7 of the record of a and returns the placement of its entry.
func (t *Table) readHot(a vl1.Address, w *words) (p placement, known bool) {
	if a.Reserved() {
		return 0, false
	}
	h := Hash(a)
	d := t.dir.Load()
	p, v := d.shortcut(h).read(h, a, w)
	runtime.KeepAlive(d) // keeps the blocks mapped until here
	if v == torn || t.dir.Load() != d {
		var e entry
		known = t.read(a, w, &e)
		w[0] = 0
		return w.unseal(), known
	}
	return p, v == found
}

// read copies the slot of a and its entry.
func (t *Table) read(a vl1.Address, w *words, e *entry) bool {
	if a.Reserved() {
		return false
	}
	h := Hash(a)
	s := t.dir.Load().segment(h)
	for range maxTries {
		v := t.readIn(s, h, a, w, e)
		now := t.dir.Load().segment(h)
		runtime.KeepAlive(s)
		if now == s && v != torn {
			return v == found
		}
		s = now
	}
	return false
}

// Results of one attempt of a lookup.
type attempt int

const (
	absent attempt = iota
	found
	torn // the slot changed during the read
)

// read is readHot through the shortcut l, which nearly always succeeds. The result counts only if the directory has not changed.
func (l *shortcut) read(h uint64, a vl1.Address, w *words) (p placement, v attempt) {
	shape := l.shape.Load()
	slots := shortcutSlots(shape)
	i := home(h, shortcutDepth(shape), slots)
	if slots == 0 {
		return 0, torn
	}
	sl := l.hot.slot(i)
	w0 := sl[0].Load()
	if addressOf(w0) != a {
		var known bool
		if i, w0, known = l.hot.searchOn(i, slots, hopsOf(w0), a); !known {
			if shape&shortcutChanging != 0 || l.shape.Load() != shape {
				return 0, torn
			}
			return 0, absent
		}
		sl = l.hot.slot(i)
	}
	w5 := sl[placeWord].Load()
	w[0], w[1], w[2], w[3], w[4] = 0, sl[1].Load(), sl[2].Load(), sl[3].Load(), sl[4].Load()
	w[5], w[6], w[7] = unseal(w5, sl[6].Load(), sl[7].Load())
	if sl[0].Load() != w0 || w0&1 != 0 || shape&shortcutChanging != 0 || l.shape.Load() != shape {
		return 0, torn
	}
	return placement(w5), found
}

// readIn looks for a in s and copies its slot. The result counts only if s is still in the directory afterwards.
func (t *Table) readIn(s *segment, h uint64, a vl1.Address, w *words, e *entry) attempt {
	if s.slots == 0 {
		return absent
	}
	i, w0, known := s.hot.search(s.home(h), s.slots, a)
	if !known {
		return absent
	}
	sl := s.slot(i)
	for j := 1; j < slotWords; j++ {
		w[j] = sl[j].Load()
	}
	if w0&1 != 0 {
		t.undo.load(w)
	}
	if sl[0].Load() != w0 {
		return torn
	}
	w[0] = w0
	if !s.loadEntry(w.place(), e) {
		return torn
	}
	return found
}

func (t *Table) Len() int { return int(t.peers.Load()) }

// Stats describes a table.
type Stats struct {
	Peers    int
	Slots    int     // room for peers; the table grows before all slots are taken
	Load     float64 // Peers / Slots
	Bytes    int64   // memory in use for peers
	Unused   int64   // memory from the system that is not in use
	Splits   int64   // segments split in two since the table was made
	Rebuilds int64   // segments rebuilt to grow or to drop deleted peers
}

// Stats returns statistics. They are exact only while the writer is idle.
func (t *Table) Stats() Stats {
	st := Stats{
		Peers:    t.Len(),
		Slots:    int(t.stats.slots.Load()),
		Splits:   t.stats.splits.Load(),
		Rebuilds: t.stats.rebuilds.Load(),
	}
	if m := t.dir.Load().segment(0).mem; m != nil { // nil after Close
		st.Unused = m.unused.Load()
		st.Bytes = m.total.Load() - st.Unused
	}
	if st.Slots > 0 {
		st.Load = float64(st.Peers) / float64(st.Slots)
	}
	return st
}

// Close empties the table permanently. Concurrent lookups finish normally, and a [Frozen] stays readable until it is released. The
// garbage collector triggers the release of the memory.
func (t *Table) Close() error {
	d := newDirectory(0, t.epoch)
	d.set(0, &segment{born: t.epoch})
	t.dir.Store(d)
	t.moves++
	t.peers.Store(0)
	t.stats.slots.Store(0)
	t.mem, t.retired, t.closed = nil, nil, true
	return nil
}

// Scan calls yield for at least n peers, if there are that many left, and returns the cursor for the next call. Start with cursor 0;
// done is true at the end. It stops only between segments, so it can yield up to 6,000 peers more.
//
// Any goroutine may call it while the table changes. Peers that are in the table during the whole scan are seen at least once.
// Other peers may be missed. The order is unspecified, and the record is reused for the next call. The writer may change or delete peers in
// yield.
func (t *Table) Scan(cursor uint64, n int, yield func(*Record)) (next uint64, done bool) {
	return t.ScanRange(0, 1<<40-1, cursor, n, yield)
}

// ScanRange is Scan for the peers with addresses from first to last. It skips the others quickly.
func (t *Table) ScanRange(first, last vl1.Address, cursor uint64, n int, yield func(*Record)) (next uint64, done bool) {
	var r Record
	for seen := 0; ; {
		s := t.dir.Load().segment(cursor)
		for i := range s.slots {
			a := addressOf(s.slot(i)[0].Load())
			if a >= first && a <= last && a != 0 && a != tombstone && Hash(a) >= cursor && t.Lookup(a, &r) {
				yield(&r)
				seen++
			}
		}
		runtime.KeepAlive(s)
		if t.dir.Load().segment(cursor) != s {
			return cursor, false // replaced meanwhile: the slots may already belong to another segment
		}
		if cursor = s.end(); cursor == 0 {
			return 0, true
		}
		if seen >= n {
			return cursor, false
		}
	}
}
