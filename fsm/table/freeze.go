package table

import (
	"runtime"
	"slices"
	"sync/atomic"
)

// pageSlots is the number of slots that are saved together before one of them changes: 1 KiB.
const pageSlots = 16

// Frozen is the table as it was at [Table.Freeze], while the table itself changes. Any goroutine may call its methods. Until it is
// released, the first change of each page costs a copy, and replaced segments are kept. This can double the memory of the table.
type Frozen struct {
	t     *Table
	dir   *directory
	epoch uint64
}

// Freeze returns the current state of the table. It takes the same short time for any size. Only the writer may call it. Several can
// exist at once; each must be released.
//
// Freeze copies nothing. It starts a new epoch: the writer saves a page of slots before its first change in the epoch. A reader of
// the Frozen copies the page from the table and then checks whether it was saved. If not, the copy is from before the first change.
// Entries never change and need no copy. Replaced segments are kept, and the directory is copied before its next change.
func (t *Table) Freeze() *Frozen {
	t.freezeMu.Lock()
	defer t.freezeMu.Unlock()
	t.epoch++
	t.frozen = append(t.frozen, t.epoch)
	t.active.Store(int32(len(t.frozen)))
	return &Frozen{t: t, dir: t.dir.Load(), epoch: t.epoch}
}

// Release frees the state. Do not call Range during or after it. A second Release does nothing.
func (f *Frozen) Release() {
	t := f.t
	t.freezeMu.Lock()
	var drop []savedRef
	if i, ok := slices.BinarySearch(t.frozen, f.epoch); ok {
		t.frozen = slices.Delete(t.frozen, i, i+1)
		if len(t.frozen) == 0 {
			drop, t.saved = t.saved, nil
		}
		t.active.Store(int32(len(t.frozen)))
	}
	t.freezeMu.Unlock()
	for _, ref := range drop {
		ref.seg.saves.CompareAndSwap(ref.set, nil) // fails if the writer has begun another set, which replaces this one
	}
}

// Range calls yield for every record of the freeze, in ascending order of [Hash], until it returns false. Tables with the same
// records give the same sequence. The record is reused for the next call.
func (f *Frozen) Range(yield func(*Record) bool) {
	type live struct {
		hash uint64
		slot uint32
	}
	var (
		slots = make([]words, maxBlocks*blockSlots)
		order = make([]live, 0, maxBlocks*blockSlots)
		e     entry
		r     Record
	)
	for i := 0; i < len(f.dir.segs); {
		s := f.dir.segs[i].Load()
		order = order[:0]
		for first := uint32(0); first < s.slots; first += pageSlots {
			page := slots[first : first+pageSlots]
			f.readPage(s, first, page)
			for j := range page {
				if a := addressOf(page[j][0]); a != 0 && a != tombstone {
					order = append(order, live{Hash(a), first + uint32(j)})
				}
			}
		}
		slices.SortFunc(order, func(a, b live) int {
			if a.hash < b.hash {
				return -1
			}
			return 1
		})
		for _, l := range order {
			w := &slots[l.slot]
			s.loadEntry(w.unseal(), &e)
			r.unpack(w)
			e.unpack(&r)
			if !yield(&r) {
				return
			}
		}
		i += 1 << (64 - f.dir.shift - s.depth)
	}
	runtime.KeepAlive(f)
}

// readPage copies the page of s that begins at slot first, as it was at the freeze.
func (f *Frozen) readPage(s *segment, first uint32, page []words) {
	p := s.savedPage(f.epoch, first)
	if p == nil {
		for j := range page {
			s.slot(first + uint32(j)).load(&page[j])
		}
		p = s.savedPage(f.epoch, first)
	}
	if p != nil {
		copy(page, p[:])
	}
}

// A savedPage is a page as it was at a freeze. It is complete before it is published and never changes.
type savedPage [pageSlots]words

// A saveSet holds the saved pages of one segment and epoch. The writer publishes the set in the segment, and each page in the set,
// with an atomic store.
type saveSet struct {
	epoch uint64
	older *saveSet // of an earlier epoch that a Frozen may still need
	pages []atomic.Pointer[savedPage]
}

type savedRef struct {
	seg *segment
	set *saveSet
}

// savedPage returns the page that begins at slot first as it was in the given epoch, or nil if it has not changed since.
func (s *segment) savedPage(epoch uint64, first uint32) (p *savedPage) {
	for set := s.saves.Load(); set != nil && set.epoch >= epoch; set = set.older {
		if q := set.pages[first/pageSlots].Load(); q != nil {
			p = q
		}
	}
	return p
}

// frozenUses reports whether a Frozen may refer to something made in the given epoch.
func (t *Table) frozenUses(born uint64) bool { return born < t.epoch && t.active.Load() > 0 }

// save saves the page of slot i of s if a Frozen may need it. The writer calls it before any change of the slot.
func (t *Table) save(s *segment, i uint32) {
	if t.active.Load() == 0 || s.born >= t.epoch { // a cheap test for the usual case: no freeze
		return
	}
	set := s.saves.Load()
	if set == nil || set.epoch != t.epoch {
		if set = t.beginSaves(s, set); set == nil {
			return
		}
	}
	first := i &^ (pageSlots - 1)
	p := &set.pages[first/pageSlots]
	if p.Load() != nil {
		return
	}
	page := new(savedPage)
	for j := range page {
		s.slot(first + uint32(j)).load(&page[j])
	}
	p.Store(page)
}

// beginSaves publishes an empty set for the current epoch. It returns nil if the last Frozen was just released.
func (t *Table) beginSaves(s *segment, older *saveSet) *saveSet {
	t.freezeMu.Lock()
	defer t.freezeMu.Unlock()
	if len(t.frozen) == 0 {
		return nil
	}
	set := &saveSet{epoch: t.epoch, pages: make([]atomic.Pointer[savedPage], s.slots/pageSlots)}
	if older != nil && older.epoch >= t.frozen[0] {
		set.older = older
	}
	t.saved = append(t.saved, savedRef{s, set})
	s.saves.Store(set)
	return set
}
