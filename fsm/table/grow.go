package table

import (
	"errors"
	"math"

	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/transport/vl1"
)

// A table grows by one segment at a time. When a segment is full, deleted peers included, it is replaced by one with enough blocks
// to be filled to at most fillAfter. If that needs more than maxBlocks, two segments replace it, each for half of the range. So a
// segment grows from 4 blocks to 5, 6 and 7, and then becomes two of 4. It is between 0.62 and 0.81 full. The limits differ slightly
// between segments (limitSpread), because otherwise all would grow at the same time.
const (
	fillAfter   = 0.715
	limitLeast  = 0.75
	limitSpread = 0.0625

	// replaceInterval is the number of new peers or entries between two replacements, unless one cannot wait. It spreads the work: a log
	// entry with a thousand new peers triggers at most three replacements.
	replaceInterval = 300

	maxDepth = 28 // limits the directory to 2^28 segments, whatever the addresses are
)

var errTooDeep = errors.New("too many peers in one range of hashes")

// blocksFor returns the number of slot blocks for n peers with room to grow. If it is more than maxBlocks, they need several
// segments.
func blocksFor(n int) int { return blocksAt(n, fillAfter) }

// blocksAt returns the number of blocks that n peers fill to at most the given load.
func blocksAt(n int, load float64) int {
	return max(1, int(math.Ceil(float64(n)/(load*blockSlots))))
}

// geometry returns depth and blocks of the segments of a new table for n peers.
func geometry(n int) (depth uint8, blocks int) {
	for ; ; depth++ {
		each := float64(n) / float64(uint64(1)<<depth)
		blocks = blocksAt(int(each+4*math.Sqrt(each)), limitLeast) // the fullest of many segments has about this many peers
		if blocks <= maxBlocks || depth == maxDepth {
			return depth, min(blocks, maxBlocks)
		}
	}
}

// newSegment returns an empty segment that is not in the directory yet.
func (t *Table) newSegment(prefix uint64, depth uint8, blocks int) (*segment, error) {
	s := &segment{prefix: prefix, depth: depth, slots: uint32(blocks * blockSlots), mem: t.mem, born: t.epoch}
	chance := float64((prefix+uint64(depth))*0x9e3779b97f4a7c15>>40&0xffff) / 0x10000
	s.limit = int(float64(s.slots) * (limitLeast + limitSpread*chance))
	for i := range blocks {
		b, dirty, err := t.mem.slots.get(t.mem)
		if err != nil {
			t.free(s)
			return nil, err
		}
		s.hot[i].Store(b)
		if dirty {
			for j := range b {
				fill(&b[j][0], 0)
			}
		}
	}
	return s, nil
}

// free returns the blocks of s to the arena. Readers may still use them; they discard what they read.
func (t *Table) free(s *segment) {
	for i := range s.hot {
		t.mem.slots.put(t.mem, s.hot[i].Load())
	}
	for i := range s.cold {
		t.mem.entries.put(t.mem, s.cold[i].Load())
	}
}

// makeRoom rebuilds or splits s until the segment for hash h can take another key, and returns that segment.
func (t *Table) makeRoom(s *segment, h uint64) (*segment, error) {
	for s.full() {
		if err := t.replace(s); err != nil {
			return nil, err
		}
		s = t.dir.Load().segment(h)
	}
	return s, nil
}

// replace puts one or two new segments with the live peers of s into the directory and retires s.
func (t *Table) replace(s *segment) error {
	blocks := blocksFor(s.live)
	split := blocks > maxBlocks
	if split && s.depth == maxDepth {
		return errTooDeep
	}
	var low, high *segment // equal if there is no split
	var err error
	if split {
		low, high, err = t.newHalves(s)
	} else {
		low, err = t.newSegment(s.prefix, s.depth, blocks)
		high = low
	}
	if err != nil {
		return err
	}
	if err := t.copyInto(s, low, high); err != nil {
		t.free(low)
		if split {
			t.free(high)
		}
		return err
	}

	d := t.dir.Load()
	depth := max(64-d.shift, low.depth)
	grown := d
	if depth != 64-d.shift || t.frozenUses(d.born) {
		grown = d.copy(depth, t.epoch)
	}
	grown.put(low)
	t.stats.slots.Add(int64(low.slots))
	if split {
		grown.put(high)
		t.stats.slots.Add(int64(high.slots))
		t.stats.splits.Add(1)
	} else {
		t.stats.rebuilds.Add(1)
	}
	t.dir.Store(grown)
	t.moves++
	t.stats.slots.Add(-int64(s.slots))
	if t.frozenUses(s.born) {
		t.retired = append(t.retired, s)
	} else {
		t.free(s)
	}
	return nil
}

// newHalves returns two empty segments for the two halves of the range of s.
func (t *Table) newHalves(s *segment) (low, high *segment, err error) {
	bit := 63 - s.depth
	n := 0 // peers of the upper half
	for i := range s.slots {
		if a := addressOf(s.slot(i)[0].Load()); a != 0 && a != tombstone {
			n += int(Hash(a) >> bit & 1)
		}
	}
	low, err = t.newSegment(s.prefix, s.depth+1, min(blocksFor(s.live-n), maxBlocks))
	if err != nil {
		return nil, nil, err
	}
	high, err = t.newSegment(s.prefix|1<<bit, s.depth+1, min(blocksFor(n), maxBlocks))
	if err != nil {
		t.free(low)
		return nil, nil, err
	}
	return low, high, nil
}

// copyInto adds every live peer of s to the half that its hash belongs to.
func (t *Table) copyInto(s, low, high *segment) error {
	var w words
	var e entry
	half := func(h uint64) *segment {
		if h>>(63-s.depth)&1 != 0 {
			return high
		}
		return low
	}
	var lines prefetch.Lines
	t.late = t.late[:0]
	for i := range s.slots {
		if i%group == 0 { // segments consist of whole groups
			for j := range uint32(group) {
				s.prefetchEntry(s.slot(after(i, group+j, s.slots)).place(), &lines)
			}
			lines.Fetch()
		}
		sl := s.slot(i)
		sl.load(&w)
		a := addressOf(w[0])
		if a == 0 || a == tombstone {
			continue
		}
		h := Hash(a)
		to := half(h)
		s.loadEntry(w.place(), &e)
		place, err := to.addEntry(&e)
		if err != nil {
			return err
		}
		w.setPlace(place)
		if !to.fillHome(h, a, &w) {
			t.late = append(t.late, w)
		}
	}
	settle(t.late, half)
	return nil
}

// fillHome puts a new peer into its home slot, and returns false if that is taken. Fill all homes first and settle the rest
// afterwards: then 72 of 100 peers are at home.
func (s *segment) fillHome(h uint64, a vl1.Address, w *words) bool {
	home := s.home(h)
	if addressOf(s.slot(home)[0].Load()) != 0 {
		return false
	}
	s.fillSlot(home, h, a, w)
	return true
}

// settle places the peers whose home slots were taken: first next to their home, then by moving others, then anywhere. Peers that
// are already in the segment are skipped. The segment must not have readers.
func settle(late []words, to func(hash uint64) *segment) {
	rooms := [...]func(s *segment, home uint32) (i uint32, found bool){
		func(s *segment, home uint32) (uint32, bool) { return s.emptyNear(home, nearest) },
		(*segment).clear,
		func(s *segment, home uint32) (uint32, bool) { return s.empty(home), true },
	}
	for _, room := range rooms {
		rest := late[:0]
		for i := range late {
			w := &late[i]
			a := addressOf(w[0])
			h := Hash(a)
			s := to(h)
			home := s.home(h)
			if _, _, known := s.hot.search(home, s.slots, a); known {
				continue
			}
			if i, found := room(s, home); found {
				s.fillSlot(i, h, a, w)
			} else {
				rest = append(rest, *w)
			}
		}
		late = rest
	}
}

// maxMoves is how many peers may move to make room for one near its home. In simulated restored tables, 70 of 1,000 peers end up
// far from home without moves, 21 with one, 7 with two. Three would give 3 for twice the work.
const maxMoves = 2

// clear frees the home slot or one of its nearest neighbours, by moving its peer to another slot near that peer's home. This can require further moves.
func (s *segment) clear(home uint32) (i uint32, cleared bool) {
	for moves := 1; moves <= maxMoves; moves++ { // fewer moves leave more peers at home
		for k := range uint32(nearest + 1) {
			if i := neighbour(home, k); s.vacate(i, moves) {
				return i, true
			}
		}
	}
	return 0, false
}

// vacate moves the peer in slot i near its home with the given number of moves, and reports whether that was possible.
func (s *segment) vacate(i uint32, moves int) bool {
	a := addressOf(s.slot(i)[0].Load())
	if a == tombstone {
		return false
	}
	home := s.home(Hash(a))
	for k := range uint32(nearest + 1) {
		to := neighbour(home, k)
		if to == i {
			continue
		}
		if addressOf(s.slot(to)[0].Load()) == 0 || moves > 1 && s.vacate(to, moves-1) {
			s.move(i, to, home)
			return true
		}
	}
	return false
}

// move moves the peer in slot i, which has the given home, into an empty slot. The caller must fill slot i, because searches end at empty slots.
func (s *segment) move(i, to, home uint32) {
	from, sl := s.slot(i), s.slot(to)
	for j := 1; j < slotWords; j++ {
		fill(&sl[j], from[j].Load())
	}
	w0 := from[0].Load()
	fill(&sl[0], word0(addressOf(w0))|sl[0].Load()&hopMask)
	fill(&from[0], w0&hopMask)
	if i != home {
		s.dropHop(home, i)
	}
	if to != home {
		s.addHop(home, to)
	}
}

// freeRetired frees a few of the segments that were kept for a Frozen, once all are released.
func (t *Table) freeRetired() {
	for range 4 {
		n := len(t.retired)
		if n == 0 || t.active.Load() > 0 {
			return
		}
		t.free(t.retired[n-1])
		t.retired[n-1] = nil
		t.retired = t.retired[:n-1]
	}
}
