package table

import (
	"fmt"
	"math/bits"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

// Put inserts a record or replaces the one of the same peer. The error is [ErrClosed], wraps [ErrRecord], or reports
// that the system is out of memory. After an error the table is unchanged.
func (t *Table) Put(r *Record) error {
	if err := r.check(); err != nil {
		return err
	}
	if t.closed {
		return ErrClosed
	}
	t.freeRetired()
	h := Hash(r.Address)
	s := t.dir.Load().segment(h)
	i, known := s.find(h, r.Address)
	var w words
	var e, held entry
	r.pack(&w)
	e.pack(r)
	if known {
		p := s.placeOf(i)
		if s.loadEntry(p, &held); e == held {
			w.seal(p, e.tag())
			t.update(&w, s, i)
			return nil
		}
	}
	return t.put(r.Address, &w, &e, s, h, i, known)
}

// put stores w and the entry e in slot i of s, which find returned for a. It seals w.
func (t *Table) put(a vl1.Address, w *words, e *entry, s *segment, h uint64, i uint32, known bool) error {
	t.sinceReplace++
	if s.full() && (t.sinceReplace >= replaceInterval || s.overfull()) {
		var err error
		if s, err = t.makeRoom(s, h); err != nil {
			return fmt.Errorf("peer %v: %w", a, err)
		}
		i, _ = s.find(h, a)
		t.sinceReplace = 0
	}
	place, err := s.addEntry(e)
	if err != nil {
		return fmt.Errorf("peer %v: %w", a, err)
	}
	w.seal(place, e.tag())
	if known {
		s.units -= s.placeOf(i).units()
		t.update(w, s, i)
		return nil
	}
	t.save(s, i)
	s.fillSlot(i, h, a, w)
	t.peers.Add(1)
	return nil
}

// update stores words 1 to 7 of w, sealed, in slot i of s, which already holds the peer.
func (t *Table) update(w *words, s *segment, i uint32) {
	t.save(s, i)
	sl := s.slot(i)
	t.overwrite(sl, w, sl.differs(w))
}

// remove deletes the peer in slot i of s.
func (t *Table) remove(s *segment, i uint32) {
	t.save(s, i)
	sl := s.slot(i)
	store(&sl[0], next(sl[0].Load(), tombstone, 2))
	s.live--
	s.units -= s.placeOf(i).units()
	t.peers.Add(-1)
}

// differs returns which of words 1 to 7 differ from those of w, one bit each.
func (s *slot) differs(w *words) (changed uint64) {
	for j := 1; j < slotWords; j++ {
		if s[j].Load() != w[j] {
			changed |= 1 << j
		}
	}
	return changed
}

// overwrite changes the words of a filled slot whose bit is set in the mask, bit j for word j.
//
// To change one word, the writer stores it and then a new sequence number. A concurrent copy has either the old or the new word, and
// sees the new sequence before any later change. To change several words, it first saves the old ones in undo and makes the sequence
// odd. Readers then use the saved words, so they never wait, even if the writer is descheduled half way.
func (t *Table) overwrite(sl *slot, w *words, changed uint64) {
	if changed == 0 {
		return
	}
	w0 := sl[0].Load()
	if changed&(changed-1) != 0 {
		t.begin(sl, changed)
	}
	for c := changed; c != 0; c &= c - 1 {
		j := bits.TrailingZeros64(c) % slotWords
		store(&sl[j], w[j])
	}
	store(&sl[0], next(w0, addressOf(w0), 2))
}

// begin saves the changing words of the slot in undo and makes its sequence odd.
func (t *Table) begin(sl *slot, changed uint64) {
	for c := changed; c != 0; c &= c - 1 {
		j := bits.TrailingZeros64(c) % slotWords
		store(&t.undo.w[j], sl[j].Load())
	}
	store(&t.undo.changed, changed)
	store(&sl[0], sl[0].Load()+1)
}

// undo holds the old words of the slot that is being changed.
//
// The writer fills it before it makes the sequence odd, and does not touch it again until the sequence is even. A reader that sees
// an odd sequence copies the slot, replaces the changing words by those of undo, and checks that the sequence is still the same.
// Then the copy is the state before the change. Otherwise it tries again.
type undo struct {
	_       [64]byte
	changed atomic.Uint64 // bit j: word j
	w       slot
	_       [56]byte
}

// load restores the old words in w, a copy of a slot with an odd sequence. The sequence must still be the same afterwards.
func (u *undo) load(w *words) {
	for c := u.changed.Load(); c != 0; c &= c - 1 {
		j := bits.TrailingZeros64(c) % slotWords
		w[j] = u.w[j].Load()
	}
}

// fillSlot stores a peer with hash h in the empty slot i. Word 0, which makes it visible, is written last, before the hop to it.
func (s *segment) fillSlot(i uint32, h uint64, a vl1.Address, w *words) {
	sl := s.slot(i)
	for j := 1; j < slotWords; j++ {
		fill(&sl[j], w[j])
	}
	store(&sl[0], word0(a)|sl[0].Load()&hopMask)
	s.live++
	s.filled++
	if home := s.home(h); home != i {
		s.addHop(home, i)
	}
}
