package table

import (
	"encoding/binary"
	"sync/atomic"
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/transport/vl1"
)

// A Cursor visits peers in a given order and lets the writer change each one. It prefetches the memory of the next peers while the
// current one is processed, so changes rarely wait for a cache miss.
//
// Nothing else may change the table between Next and the following Store, Insert or Delete.
type Cursor struct {
	t     *Table
	as    []vl1.Address
	keys  bool // most entries will be read: see Visit
	next  int  // index in as
	ring  [ringSize]spot
	lines prefetch.Lines

	// State of the current peer.
	spot
	place  placement
	tag    tag // if tagged
	tagged bool
	held   Words
	now    Words
}

// A spot is the location of a peer in the table, as far as the cursor has found it.
type spot struct {
	hash  uint64
	seg   *segment
	moves uint64 // Table.moves when seg was current
	slot  uint32 // the home slot, then the peer's slot if it was found
	known bool   // the peer was found
	at    *slot  // the slot; nil in a closed table and for reserved addresses
}

// The memory of a peer is prefetched in three steps, each when the previous one has probably arrived: the home slot; the slot of the
// peer and the part of the segment header that leads to its entry; the entry, if it is needed. Each step is done for a group of
// peers, because a processor can run only a short way ahead of an instruction that waits for an address translation.
const (
	group    = 16 // peers
	steps    = 3
	ringSize = 4 * group // a power of two, large enough for all steps
)

// Visit sets the peers that c visits. keys is a hint that most of them will need their entry, for the key or a handoff.
func (t *Table) Visit(c *Cursor, as []vl1.Address, keys bool) {
	c.t, c.as, c.keys, c.next = t, as, keys, 0
	for i := (1 - steps) * group; i < 0; i += group {
		c.prefetchGroups(i)
	}
}

// prefetchGroups takes the next steps for the group that begins at i, whose entries are needed now, and for the two groups after it.
func (c *Cursor) prefetchGroups(i int) {
	d := c.t.dir.Load()
	for n := i + 2*group; n < min(i+3*group, len(c.as)); n++ {
		c.prefetchHome(n, d)
	}
	for n := max(0, i+group); n < min(i+2*group, len(c.as)); n++ {
		c.prefetchSlot(n)
	}
	for n := max(0, i); n < min(i+group, len(c.as)); n++ {
		c.prefetchEntry(n)
	}
	c.lines.Fetch()
}

func (c *Cursor) upcoming(i int) *spot { return &c.ring[i%ringSize] }

// prefetchHome finds the home slot through the shortcut, which stays in a cache, not through the segment.
func (c *Cursor) prefetchHome(i int, d *directory) {
	p := c.upcoming(i)
	h := Hash(c.as[i])
	s, l := d.segment(h), d.shortcut(h)
	p.hash, p.seg, p.moves, p.known, p.at = h, s, c.t.moves, false, nil
	if at, ok := l.home(h); ok && !c.as[i].Reserved() { // reserved addresses mark empty slots and deleted peers
		p.slot, p.at = at, l.hot.slot(at)
		c.lines.Add(unsafe.Pointer(p.at))
	}
}

// prefetchSlot prefetches the slots where the peer may be if it is not at home. For a new or distant peer it prefetches the two slots
// that a new peer would get.
func (c *Cursor) prefetchSlot(i int) {
	p := c.upcoming(i)
	if p.at == nil {
		return
	}
	s := p.seg
	w0 := p.at[0].Load()
	if addressOf(w0) == c.as[i] {
		p.known = true
		if place := p.at.place(); c.needs(place) {
			c.lines.Add(unsafe.Pointer(&s.cold[place.unit()/blockUnits%maxEntryBlocks]))
		}
		return
	}
	c.lines.Add(unsafe.Pointer(s))
	c.lines.Add(unsafe.Pointer(&s.used))
	near := hopsOf(w0)
	if !near.near() && w0 != 0 {
		near = 1<<0 | 1<<1
	}
	l := c.t.dir.Load().shortcut(p.hash)
	for near.near() {
		var k uint32
		k, near = near.first()
		c.lines.Add(unsafe.Pointer(l.hot.slot(neighbour(p.slot, k))))
	}
}

// needs reports whether to prefetch the entry at a placement.
func (c *Cursor) needs(p placement) bool { return c.keys || p&longEntry != 0 }

// prefetchEntry prefetches the entry of a known peer if it is needed, otherwise the place of the next new entry.
func (c *Cursor) prefetchEntry(i int) {
	p := c.upcoming(i)
	if p.at == nil {
		return
	}
	s := p.seg
	if !p.known {
		var at uint32
		if at, _, p.known = s.hot.search(p.slot, s.slots, c.as[i]); !p.known {
			s.prefetchNext(&c.lines)
			return
		}
		p.slot, p.at = at, s.slot(at)
	}
	if place := p.at.place(); c.needs(place) {
		s.prefetchEntry(place, &c.lines)
	}
}

// Next moves to the next peer, which must exist, and reports whether the table has it.
func (c *Cursor) Next() bool {
	i := c.next
	c.next++
	if i%group == 0 {
		c.prefetchGroups(i)
	}
	a := c.as[i]
	c.spot = *c.upcoming(i)
	if !c.known || c.moves != c.t.moves || addressOf(c.at[0].Load()) != a {
		c.find(a)
	}
	if !c.known {
		c.held, c.now = Words{}, Words{}
		return false
	}
	c.load()
	return true
}

// find looks the current peer up again, because the table may have changed since the prefetch.
func (c *Cursor) find(a vl1.Address) {
	s := c.t.dir.Load().segment(c.hash)
	c.seg, c.known = s, false
	if s.slots == 0 || a.Reserved() {
		return
	}
	if c.slot, c.known = s.find(c.hash, a); c.known {
		c.at = s.slot(c.slot)
	}
}

func (c *Cursor) load() {
	for j := 1; j < placeWord; j++ {
		x := c.at[j].Load()
		c.held[j], c.now[j] = x, x
	}
	w5, w6, w7 := c.at[5].Load(), c.at[6].Load(), c.at[7].Load()
	c.place = placement(w5)
	c.tag, c.tagged = tagIn(w5, w7)
	w5, w6, w7 = unseal(w5, w6, w7)
	c.held[5], c.held[6], c.held[7] = w5, w6, w7
	c.now[5], c.now[6], c.now[7] = w5, w6, w7
	if c.place&longEntry == 0 {
		for j := keyWords; j < entryWords; j++ {
			c.held[j], c.now[j] = 0, 0
		}
		return
	}
	b, at := c.seg.entryAt(c.place)
	b.loadHandoff(at, c.held.handoff())
	*c.now.handoff() = *c.held.handoff()
}

func (c *Cursor) Address() vl1.Address { return c.as[c.next-1] }

// Held returns the stored words of the current peer, or zero.
func (c *Cursor) Held() *Words { return &c.held }

// Words returns the words that Store or Insert will write. It starts as a copy of Held.
func (c *Cursor) Words() *Words { return &c.now }

// Record fills r from Words. For an unknown peer the key is empty.
func (c *Cursor) Record(r *Record) {
	r.Address = c.Address()
	c.now.Record(r)
	r.Key = vl1.PublicKey{}
	if c.known {
		var e entry
		c.seg.loadEntry(c.place, &e)
		e.unpackKey(&r.Key)
	}
}

// KeyBegins reports whether the key of the current, known peer begins with these bytes, at most 64.
func (c *Cursor) KeyBegins(with []byte) bool {
	if len(with) == tagLen && c.tagged {
		return tagOf(with) == c.tag
	}
	word := c.keyWord()
	for ; len(with) >= 8; with = with[8:] {
		if word.Load() != binary.LittleEndian.Uint64(with) {
			return false
		}
		word = (*atomic.Uint64)(unsafe.Add(unsafe.Pointer(word), 8))
	}
	if len(with) == 0 {
		return true
	}
	for x := word.Load(); len(with) > 0; x, with = x>>8, with[1:] {
		if byte(x) != with[0] {
			return false
		}
	}
	return true
}

// Store writes Words to the current, known peer. Bit i of the result is set if word i changed. Errors are those of Put.
func (c *Cursor) Store() (changed uint64, err error) {
	t := c.t
	if t.closed {
		return 0, ErrClosed
	}
	t.freeRetired()
	for j := 1; j < entryWords; j++ {
		if c.held[j] != c.now[j] {
			changed |= 1 << j
		}
	}
	if changed>>keyWords == 0 { // the entry does not change
		w := c.now.slot()
		if changed&sealed == 0 {
			t.save(c.seg, c.slot)
			t.overwrite(c.at, w, changed)
			return changed, nil
		}
		w5, w6, w7 := w[5], w[6], w[7]
		w.seal(c.place, c.keyTag())
		t.update(w, c.seg, c.slot)
		w[5], w[6], w[7] = w5, w6, w7
		return changed, nil
	}
	w := *c.now.slot()
	var e entry
	c.seg.loadEntry(c.place, &e)
	*e.handoff() = *c.now.handoff()
	return changed, t.put(c.Address(), &w, &e, c.seg, c.hash, c.slot, true)
}

// keyTag returns the tag of the current, known peer, even if its slot has none.
func (c *Cursor) keyTag() tag {
	if c.tagged {
		return c.tag
	}
	return tag(c.keyWord().Load())
}

// keyWord returns the first word of the key of the current, known peer.
func (c *Cursor) keyWord() *atomic.Uint64 {
	b, at := c.seg.entryAt(c.place)
	return b.word(at)
}

// Insert adds the current, unknown peer with this key and Words. Errors are those of Put.
func (c *Cursor) Insert(key *vl1.PublicKey) error {
	t, a := c.t, c.Address()
	switch {
	case t.closed:
		return ErrClosed
	case a.Reserved():
		return (&Record{Address: a}).check()
	}
	t.freeRetired()
	w := *c.now.slot()
	var e entry
	e.packKey(key)
	*e.handoff() = *c.now.handoff()
	return t.put(a, &w, &e, c.seg, c.hash, c.slot, false)
}

// Delete removes the current peer.
func (c *Cursor) Delete() {
	if c.known {
		c.t.remove(c.seg, c.slot)
	}
}
