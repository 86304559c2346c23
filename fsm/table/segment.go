package table

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	seqBits = 16
	seqMask = 1<<seqBits - 1

	addressShift = 24 // of the address in word 0: 16 bits of sequence and 8 bits of hops lie below it

	blockSlots = 1024 // slots of one block
	blockShift = 10
	maxBlocks  = 7 // slot blocks of a segment before it splits; a shortcut has room for this many

	// tombstone is the address in word 0 of a slot whose peer was deleted. No real address equals it, and searches continue past it.
	tombstone = vl1.Address(1<<40 - 1)
)

// A slot is eight words, one cache line. See [slotWords] for the content and [segment] for who may access it.
type slot [slotWords]atomic.Uint64

// A block is the unit of memory for slots: 64 KiB.
type block [blockSlots]slot

// slot returns a slot of the block; indices beyond the end wrap around. It uses pointer arithmetic, because Go would first read the
// start of the array for a nil check, which costs a cache miss.
func (b *block) slot(i uint32) *slot {
	return (*slot)(unsafe.Add(unsafe.Pointer(b), i%blockSlots*(slotWords*8)))
}

func addressOf(w0 uint64) vl1.Address { return vl1.Address(w0 >> addressShift) }
func word0(a vl1.Address) uint64      { return uint64(a) << addressShift }

// next returns word 0 with the address a and a sequence that is n higher.
func next(w0 uint64, a vl1.Address, n uint64) uint64 {
	return uint64(a)<<addressShift | w0&(1<<addressShift-1)&^seqMask | (w0+n)&seqMask
}

// place returns the placement of the entry of the peer in the slot.
func (s *slot) place() placement { return placement(s[placeWord].Load()) }

func (s *slot) load(w *words) {
	for i := range s {
		w[i] = s[i].Load()
	}
}

// A segment holds the peers of one range of hashes: those that begin with the first depth bits of prefix. Slots are roughly in the
// order of the hash, entries in the order of arrival.
//
// Only the writer of the table changes a segment. Any goroutine that got it from the directory may read it:
//
//   - hot, slots, depth, prefix, born and mem are set before the segment is published and never change.
//   - Words of slots and entries are atomic. Word 0 makes a slot visible and is written last: see fill and store. Later changes use the
//     sequence number in word 0: see [Table.overwrite].
//   - An entry never changes once a slot points to it.
//   - cold and saves are atomic pointers, written by the writer. The last [Frozen.Release] also sets saves to nil.
//   - live, filled, limit, used and units belong to the writer.
//
// When a segment is replaced, its blocks are reused while readers may still look at them. So a reader must check after reading that
// the directory still points to the segment.
type segment struct {
	hot    slotBlocks
	slots  uint32 // number of usable slots: a multiple of blockSlots; 0 only in a closed table
	depth  uint8
	prefix uint64
	saves  atomic.Pointer[saveSet]
	mem    *arena // keeps the blocks mapped as long as the segment can be reached
	born   uint64 // epoch of the table when it was made

	live   int // slots that hold a peer
	filled int // slots that hold or held a peer
	limit  int // number of filled slots at which the segment is rebuilt or split
	used   int // units of entries that were ever allocated
	units  int // units that live peers use

	loading sync.Mutex // held by the [Loader] that fills the segment, while the table is private

	cold [maxEntryBlocks]atomic.Pointer[entryBlock]
}

// slot returns slot i, which must be less than s.slots.
func (s *segment) slot(i uint32) *slot { return s.hot.slot(i) }

// home returns the home slot for hash h: its position in the segment's range.
func (s *segment) home(h uint64) uint32 { return home(h, s.depth, s.slots) }

func home(h uint64, depth uint8, slots uint32) uint32 {
	return uint32((h << (depth & 63) >> 32) * uint64(slots) >> 32)
}

// find returns the slot of a, or the empty slot where it would be stored. Only for the writer.
func (s *segment) find(h uint64, a vl1.Address) (i uint32, found bool) {
	home := s.home(h)
	if i, _, found := s.hot.search(home, s.slots, a); found {
		return i, true
	}
	return s.empty(home), false
}

// empty returns the first empty slot for a peer of that home.
func (s *segment) empty(home uint32) uint32 {
	if i, found := s.emptyNear(home, neighbours); found {
		return i
	}
	i := walk(home, s.slots)
	for addressOf(s.slot(i)[0].Load()) != 0 { // terminates: see overfull
		i = after(i, 1, s.slots)
	}
	return i
}

// emptyNear returns the home or the first of its neighbours that is empty, and false if there is none.
func (s *segment) emptyNear(home, among uint32) (i uint32, found bool) {
	for k := range among + 1 {
		if i = neighbour(home, k); addressOf(s.slot(i)[0].Load()) == 0 {
			return i, true
		}
	}
	return 0, false
}

// full reports whether the segment should be replaced before it takes another peer or entry, because it has too many peers or too
// many unused units.
func (s *segment) full() bool {
	return s.filled >= s.limit || s.used-s.units >= int(s.slots)/4
}

// overfull reports whether a full segment must be replaced at once.
func (s *segment) overfull() bool {
	return s.filled >= int(s.slots)*27/32 || s.used-s.units >= int(s.slots)*3/8
}

func (s *segment) has(h uint64) bool { return (h^s.prefix)>>(64-s.depth) == 0 }

// end returns the first hash after the segment's range, or zero.
func (s *segment) end() uint64 { return s.prefix + 1<<(64-s.depth) }

// A directory maps the first bits of a hash to a segment and its shortcut. Readers load the current directory atomically. The writer
// replaces segments in place, but first copies a directory that a [Frozen] may use.
type directory struct {
	shift     uint8 // 64 - depth
	born      uint64
	shortcuts []shortcut
	segs      []atomic.Pointer[segment]
}

// A shortcut leads directly from a hash to the slots of a segment. All shortcuts lie in one array that stays in the second-level cache, so
// a lookup waits only for the slot itself.
//
// To change a shortcut, the writer stores the segment in the directory, makes the change counter in shape odd, stores the blocks, makes
// the counter even, and only then reuses the old blocks. A reader that finds the same even counter before and after has read the
// current segment. Otherwise it uses the segment itself, without waiting.
type shortcut struct {
	shape atomic.Uint64 // count of changes (48), depth of the segment (8), blocks (8)
	hot   slotBlocks
}

const (
	shortcutChange   = 1 << 16 // one change, in shape
	shortcutChanging = shortcutChange
)

// shortcutDepth and shortcutSlots unpack the shape of a shortcut.
func shortcutDepth(shape uint64) uint8  { return uint8(shape >> 8) }
func shortcutSlots(shape uint64) uint32 { return uint32(shape&0xff) << blockShift }

// set points l to s. Unused block pointers keep their old value, so that a late reader still finds a block.
func (l *shortcut) set(s *segment) {
	count := l.shape.Load() &^ (shortcutChange - 1)
	l.shape.Store(count + shortcutChange)
	blocks := s.slots >> blockShift
	for i := range blocks {
		l.hot[i].Store(s.hot[i].Load())
	}
	l.shape.Store(count + 2*shortcutChange | uint64(s.depth)<<8 | uint64(blocks))
}

func newDirectory(depth uint8, born uint64) *directory {
	n := 1 << depth
	return &directory{shift: 64 - depth, born: born, shortcuts: make([]shortcut, n), segs: make([]atomic.Pointer[segment], n)}
}

func (d *directory) segment(h uint64) *segment   { return d.segs[h>>d.shift].Load() }
func (d *directory) shortcut(h uint64) *shortcut { return &d.shortcuts[h>>d.shift] }

func (d *directory) set(i int, s *segment) {
	d.segs[i].Store(s)
	d.shortcuts[i].set(s)
}

// put stores s at all places of its range.
func (d *directory) put(s *segment) {
	first := int(s.prefix >> d.shift)
	for i := range 1 << (64 - d.shift - s.depth) {
		d.set(first+i, s)
	}
}

// copy returns a directory with the same segments and at least the same depth.
func (d *directory) copy(depth uint8, born uint64) *directory {
	c := newDirectory(depth, born)
	wider := d.shift - c.shift
	for i := range c.segs {
		c.set(i, d.segs[i>>wider].Load())
	}
	return c
}

// Hops are eight bits in word 0 of a home slot that locate the peers that could not be stored at home. Bit k-1 is set if one is in
// neighbour k, the last bit if one is farther away. So a lookup reads one or two slots; linear probing would read more than two, and
// seven for an unknown peer. The writer sets a bit after it has filled the slot, and never clears it while the segment is in the
// directory.
type hops uint8

const (
	neighbours = 7               // slots with a bit of their own
	farHop     = 1 << neighbours // set for all others

	hopShift = seqBits // in word 0
	hopMask  = 0xff << hopShift
)

// The neighbours of a home lie in the same 64 slots, which are one 4 KiB page, so reading them costs no extra TLB miss. They are
// spread over the page. If they were the next slots, as in hopscotch hashing, a run of full homes would compete for the same
// neighbours.
const (
	vicinity = 64 // slots, a power of two that divides blockSlots

	// nearest is the number of neighbours that are prefetched together with a home, and among which clear makes room. More lines
	// would take longer to arrive.
	nearest = 3

	// distances has the distance of each neighbour from the home within the vicinity: byte k for neighbour k.
	distances uint64 = 1<<8 | 5<<16 | 18<<24 | 27<<32 | 39<<40 | 48<<48 | 58<<56
)

// neighbour returns the slot of neighbour k of a home; 0 is the home itself.
func neighbour(home, k uint32) uint32 {
	return home&^(vicinity-1) | (home+uint32(distances>>(8*k&63)))&(vicinity-1)
}

func hopsOf(w0 uint64) hops { return hops(w0 >> hopShift) }

// hopTo returns the bit for a peer in slot i, which is not its home.
func hopTo(home, i uint32) hops {
	if (home^i)/vicinity != 0 {
		return farHop
	}
	return hopAfter[(i-home)%vicinity]
}

// hopAfter has the bit for each distance within the vicinity.
var hopAfter = func() (bit [vicinity]hops) {
	for i := range bit {
		bit[i] = farHop
	}
	for k := uint32(1); k <= neighbours; k++ {
		bit[neighbour(0, k)] = 1 << (k - 1)
	}
	return bit
}()

// first returns the neighbour of the lowest bit and the remaining bits. The lowest bit must exist and must not be farHop.
func (h hops) first() (k uint32, rest hops) {
	return uint32(bits.TrailingZeros8(uint8(h))) + 1, h & (h - 1)
}

// near reports whether there are neighbours to check before a walk.
func (h hops) near() bool { return h&^farHop != 0 }

// addHop records in a peer's home that the peer is in slot i.
func (s *segment) addHop(home, i uint32) {
	sl := s.slot(home)
	store(&sl[0], sl[0].Load()|uint64(hopTo(home, i))<<hopShift)
}

// dropHop undoes addHop if slot i is a neighbour. The bit for distant peers stays, because they share it. The segment must not
// have readers.
func (s *segment) dropHop(home, i uint32) {
	sl := s.slot(home)
	fill(&sl[0], sl[0].Load()&^(uint64(hopTo(home, i)&^farHop)<<hopShift))
}

// slotBlocks are the slots of a segment.
type slotBlocks [maxBlocks]atomic.Pointer[block]

func (b *slotBlocks) slot(i uint32) *slot { return b[i>>blockShift].Load().slot(i) }

// search returns the slot of a peer and its word 0. It always terminates, even if the segment was replaced and its slots were
// overwritten. slots is the number of slots, not 0.
func (b *slotBlocks) search(home, slots uint32, a vl1.Address) (i uint32, w0 uint64, found bool) {
	w0 = b.slot(home)[0].Load()
	if addressOf(w0) == a {
		return home, w0, true
	}
	return b.searchOn(home, slots, hopsOf(w0), a)
}

// searchOn continues search for a peer that is not at home, with the hops of the home.
func (b *slotBlocks) searchOn(home, slots uint32, h hops, a vl1.Address) (i uint32, w0 uint64, found bool) {
	far := h&farHop != 0
	vicinity := b[home>>blockShift].Load()
	for h.near() {
		var k uint32
		k, h = h.first()
		i = neighbour(home, k)
		if w0 = vicinity.slot(i)[0].Load(); addressOf(w0) == a {
			return i, w0, true
		}
	}
	if !far {
		return 0, 0, false
	}
	i = walk(home, slots)
	for range slots {
		switch w0 = b.slot(i)[0].Load(); addressOf(w0) {
		case a:
			return i, w0, true
		case 0:
			return 0, 0, false
		}
		i = after(i, 1, slots)
	}
	return 0, 0, false
}

// walk returns where to look for a peer that is in no neighbour of its home. From there the search goes from slot to slot.
func walk(home, slots uint32) uint32 { return after(home, 2, slots) } // the next one is a neighbour

// after returns the slot n places after slot i, wrapping around.
func after(i, n, slots uint32) uint32 {
	if i += n; i >= slots {
		i -= slots
	}
	return i
}
