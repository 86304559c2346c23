package table

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/rootd/rootd/transport/vl1"
)

// MemberID identifies a member of the cluster in the log. Zero means no member.
type MemberID uint16

// Epoch is the start of the time scale of [Record.LastSeen].
var Epoch = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

const (
	// MaxPlanet is the largest [Record.Planet] that can be stored. Larger values are stored as this one.
	MaxPlanet = 1<<48 - 1
	MaxFlags  = 1<<formShift>>flagsShift - 1 // the largest [Record.Flags] that can be stored
)

// ErrRecord is returned by [Table.Put] for a record that the table cannot hold.
var ErrRecord = errors.New("not a record of a peer")

// Record is the state of one peer in the log. It is comparable and has no pointers into the table.
type Record struct {
	Address vl1.Address
	Key     vl1.PublicKey

	// V4 and V6 are where the peer was last seen, by address family. The zero value means nowhere. Zones are not stored.
	V4, V6 netip.AddrPort
	// V4Member and V6Member are the members that the peer is attached to, or zero. V4Epoch and V6Epoch are the epochs of these
	// members at that time. An attachment is valid only while its member is in the same epoch.
	V4Member, V6Member MemberID
	V4Epoch, V6Epoch   uint16

	LastSeen uint32 // seconds since Epoch, in log time
	Planet   uint64 // timestamp of the planet that the peer has, in ms; 0: unknown; at most MaxPlanet

	Protocol, Major, Minor uint8
	Revision               uint16

	Position [3]int16 // unit vector from the centre of the Earth, times 32767; all zero if unknown
	Flags    uint8    // stored without interpretation; at most MaxFlags

	// Handoff is the state of the peer's handoffs. It is stored beside the key unless it is zero.
	Handoff Handoff
}

func (r *Record) check() error {
	switch {
	case r.Address.Reserved():
		return fmt.Errorf("peer %v: %w: the address is reserved", r.Address, ErrRecord)
	case r.V4.IsValid() && !r.V4.Addr().Is4():
		return fmt.Errorf("peer %v: %w: V4 is %v", r.Address, ErrRecord, r.V4)
	case r.V6.IsValid() && !r.V6.Addr().Is6():
		return fmt.Errorf("peer %v: %w: V6 is %v", r.Address, ErrRecord, r.V6)
	case r.Flags > MaxFlags:
		return fmt.Errorf("peer %v: %w: flags are %#x", r.Address, ErrRecord, r.Flags)
	}
	return nil
}

// A slot holds a record without its key and its handoff, in eight words:
//
//	word  bits 63..0
//	0     address (40), sequence (24)
//	1     IPv4 address (32), port (16), member (16)
//	2     IPv4 epoch (16), IPv6 epoch (16), last seen (32)
//	3, 4  IPv6 address (128)
//	5     IPv6 port (16), IPv6 member (16), revision (16), where the entry is in the segment (16)
//	6     planet (48), major (8), minor (8)
//	7     form (2), flags (6), protocol (8), position (3 x 16, the first one in the lowest bits)
//
// Fields that change together share a word where possible: a keep-alive changes only word 2. The form is 0 in [Words]; in a slot, see seal.
const slotWords = 8

type words [slotWords]uint64

// pack fills words 1 to 7 of w from r, without the placement of the entry.
func (r *Record) pack(w *words) {
	w[1] = uint64(r.V4Member)
	if r.V4.IsValid() {
		ip := r.V4.Addr().As4()
		w[1] |= uint64(binary.BigEndian.Uint32(ip[:]))<<32 | uint64(r.V4.Port())<<16
	}
	w[2] = uint64(r.V4Epoch)<<48 | uint64(r.V6Epoch)<<32 | uint64(r.LastSeen)
	w[3], w[4] = 0, 0
	w[5] = uint64(r.V6Member)<<32 | uint64(r.Revision)<<16
	if r.V6.IsValid() {
		ip := r.V6.Addr().As16()
		w[3], w[4] = binary.BigEndian.Uint64(ip[:8]), binary.BigEndian.Uint64(ip[8:])
		w[5] |= uint64(r.V6.Port()) << 48
	}
	w[6] = min(r.Planet, MaxPlanet)<<16 | uint64(r.Major)<<8 | uint64(r.Minor)
	w[7] = uint64(r.Flags)<<flagsShift | uint64(r.Protocol)<<48 | uint64(uint16(r.Position[2]))<<32 | uint64(uint16(r.Position[1]))<<16 | uint64(uint16(r.Position[0]))
}

// unpack fills r from w, without the key and the handoff.
func (r *Record) unpack(w *words) {
	w1, w2, w3, w4, w5, w6, w7 := w[1], w[2], w[3], w[4], w[5], w[6], w[7] // read once, because the compiler must assume that r and w overlap
	r.Position[0], r.Position[1], r.Position[2] = int16(w7), int16(w7>>16), int16(w7>>32)
	r.Protocol, r.Flags = uint8(w7>>48), uint8(w7>>flagsShift)
	r.Planet, r.Major, r.Minor = w6>>16, uint8(w6>>8), uint8(w6)
	r.V4Member, r.V6Member, r.Revision = MemberID(w1), MemberID(w5>>32), uint16(w5>>16)
	r.V4Epoch, r.V6Epoch, r.LastSeen = uint16(w2>>48), uint16(w2>>32), uint32(w2)
	r.Address = addressOf(w[0])
	r.V4, r.V6 = endpoint4(w1), endpoint6(w3, w4, w5)
}

func endpoint4(w1 uint64) netip.AddrPort {
	if w1>>16 == 0 {
		return netip.AddrPort{}
	}
	var ip [4]byte
	binary.BigEndian.PutUint32(ip[:], uint32(w1>>32))
	return netip.AddrPortFrom(netip.AddrFrom4(ip), uint16(w1>>16))
}

func endpoint6(w3, w4, w5 uint64) netip.AddrPort {
	if w3|w4|w5>>48 == 0 {
		return netip.AddrPort{}
	}
	var ip [16]byte
	binary.BigEndian.PutUint64(ip[:8], w3)
	binary.BigEndian.PutUint64(ip[8:], w4)
	return netip.AddrPortFrom(netip.AddrFrom16(ip), uint16(w5>>48))
}

// Besides words 1 to 7 of a record, a slot holds the placement of the entry and usually a tag: the first two bytes of the key. A
// change without a key identifies the peer by these bytes. With the tag in the slot, applying it does not need the entry.
//
// Software versions leave room for the tag: records with major version 0 to 2 and a revision below 256 are stored in the form major
// + 1, with the revision in the byte of the major version and the tag in the place of the revision. All others are stored unchanged,
// in form 0, without a tag.

// A tag is the first two bytes of a key, the first byte in the lower half.
type tag uint16

const tagLen = 2

// tagOf returns the tag of a key that begins with these bytes, at least tagLen.
func tagOf(key []byte) tag { return tag(binary.LittleEndian.Uint16(key)) }

const (
	placeWord = 5 // its lowest 16 bits are the placement of the entry
	placeMask = 1<<16 - 1

	flagsShift = 56 // in word 7
	formShift  = 62
	forms      = 4

	sealed = 1<<5 | 1<<6 | 1<<7 // one bit for each word that seal may change
)

// seal converts words 5 to 7 of a record to those of a slot.
func seal(w5, w6, w7 uint64, p placement, t tag) (_, _, _ uint64) {
	major, revision := w6>>8&0xff, w5>>16&0xffff
	if major >= forms-1 || revision > 0xff {
		return w5 | uint64(p), w6, w7
	}
	return w5&^(0xffff<<16) | uint64(t)<<16 | uint64(p), w6&^0xff00 | revision<<8, w7 | (major+1)<<formShift
}

func unseal(w5, w6, w7 uint64) (_, _, _ uint64) {
	form := w7 >> formShift
	if form == 0 {
		return w5 &^ placeMask, w6, w7
	}
	return w5&^(1<<32-1) | w6&0xff00<<8, w6&^0xff00 | (form-1)<<8, w7 & (1<<formShift - 1)
}

// tagIn returns the tag in words 5 and 7 of a slot, and false if there is none.
func tagIn(w5, w7 uint64) (tag, bool) { return tag(w5 >> 16), w7>>formShift != 0 }

// seal converts the words of a record to those of a slot, without word 0.
func (w *words) seal(p placement, t tag) { w[5], w[6], w[7] = seal(w[5], w[6], w[7], p, t) }

// unseal converts the words of a slot to those of a record, and returns the placement of the entry.
func (w *words) unseal() placement {
	p := w.place()
	w[5], w[6], w[7] = unseal(w[5], w[6], w[7])
	return p
}

// place returns the placement of the entry of the peer with these words.
func (w *words) place() placement { return placement(w[placeWord]) }

// setPlace changes the placement after an entry has moved.
func (w *words) setPlace(p placement) { w[placeWord] = w[placeWord]&^placeMask | uint64(p) }

// Words is a record as the table stores it, without address and key: words 1 to 7 of its slot, without the placement of the entry,
// and words 8 to 10 of its entry. See [slotWords] and entry for the layout. Word 0 is zero. Equal records have equal words. The zero
// value means that nothing is known.
type Words [entryWords]uint64

// Words fills w with r.
func (r *Record) Words(w *Words) {
	w[0] = 0
	r.pack(w.slot())
	r.Handoff.pack(w.handoff())
}

// Record fills r from w, but leaves address and key unchanged.
func (w *Words) Record(r *Record) {
	a := r.Address
	r.unpack(w.slot())
	r.Address = a
	r.Handoff.unpack(w.handoff())
}

func (w *Words) slot() *words               { return (*words)(w[:slotWords]) }
func (w *Words) handoff() *handoffWords     { return (*handoffWords)(w[keyWords:]) }
func (w *Words) LastSeen() uint32           { return uint32(w[2]) }
func (w *Words) SetLastSeen(seconds uint32) { w[2] = w[2]&^0xffffffff | uint64(seconds) }

// Endpoint returns V4 or V6 of the [Record].
func (w *Words) Endpoint(v6 bool) netip.AddrPort {
	if v6 {
		return endpoint6(w[3], w[4], w[5])
	}
	return endpoint4(w[1])
}

// Located reports whether the peer has an endpoint in the family.
func (w *Words) Located(v6 bool) bool {
	if v6 {
		return w[3]|w[4]|w[5]>>48 != 0
	}
	return w[1]>>16 != 0
}

// Attached returns member and epoch of the [Record] for the family.
func (w *Words) Attached(v6 bool) (MemberID, uint16) {
	if v6 {
		return MemberID(w[5] >> 32), uint16(w[2] >> 32)
	}
	return MemberID(w[1]), uint16(w[2] >> 48)
}

// Attach4 sets V4, which must be an IPv4 endpoint, V4Member and V4Epoch.
func (w *Words) Attach4(at netip.AddrPort, to MemberID, epoch uint16) {
	ip := at.Addr().As4()
	w[1] = uint64(binary.BigEndian.Uint32(ip[:]))<<32 | uint64(at.Port())<<16 | uint64(to)
	w[2] = w[2]&^(0xffff<<48) | uint64(epoch)<<48
}

// Attach6 sets V6, which must be an IPv6 endpoint, V6Member and V6Epoch.
func (w *Words) Attach6(at netip.AddrPort, to MemberID, epoch uint16) {
	ip := at.Addr().As16()
	w[3], w[4] = binary.BigEndian.Uint64(ip[:8]), binary.BigEndian.Uint64(ip[8:])
	w[5] = w[5]&0xffffffff | uint64(at.Port())<<48 | uint64(to)<<32
	w[2] = w[2]&^(0xffff<<32) | uint64(epoch)<<32
}

// Software returns Protocol, Major, Minor and Revision of the [Record].
func (w *Words) Software() (protocol, major, minor uint8, revision uint16) {
	return uint8(w[7] >> 48), uint8(w[6] >> 8), uint8(w[6]), uint16(w[5] >> 16)
}

// SetSoftware sets Protocol, Major, Minor and Revision of the [Record].
func (w *Words) SetSoftware(protocol, major, minor uint8, revision uint16) {
	w[5] = w[5]&^(0xffff<<16) | uint64(revision)<<16
	w[6] = w[6]&^0xffff | uint64(major)<<8 | uint64(minor)
	w[7] = w[7]&^(0xff<<48) | uint64(protocol)<<48
}

func (w *Words) Planet() uint64             { return w[6] >> 16 }
func (w *Words) SetPlanet(timestamp uint64) { w[6] = w[6]&0xffff | min(timestamp, MaxPlanet)<<16 }
func (w *Words) Flags() uint8               { return uint8(w[7] >> flagsShift) }

// Position returns the three numbers separately, because an array would be passed through memory.
func (w *Words) Position() (x, y, z int16) { return int16(w[7]), int16(w[7] >> 16), int16(w[7] >> 32) }

// SetPosition sets Position and Flags of the [Record]. Flags is at most [MaxFlags].
func (w *Words) SetPosition(at [3]int16, flags uint8) {
	w[7] = w[7]&(0xff<<48) | uint64(flags&MaxFlags)<<flagsShift | uint64(uint16(at[2]))<<32 | uint64(uint16(at[1]))<<16 | uint64(uint16(at[0]))
}

func (w *Words) HandedOff() bool       { return !w.handoff().zero() }
func (w *Words) SetHandoff(h *Handoff) { h.pack(w.handoff()) }

// Handoff is the state of a peer's handoffs: one that is under way, and the history that limits the next. The zero value means that
// there was none. Times are seconds since [Epoch], in log time.
type Handoff struct {
	// Target is the member that the peer is being sent to, or zero. From is the member that sends it or sent it last. V6 is the
	// address family of both.
	Target, From MemberID
	V6           bool
	// At is when the last handoff began or when its last push was due, whichever is later. Pushes counts the pushes in a row;
	// clients ignore pushes after a limit.
	At     uint32
	Pushes uint8
	// Prio4 and Prio6 are the assumed priorities of the peer's paths. 0 and 1 mean that it was never redirected.
	Prio4, Prio6 uint8
	// Fails counts the failed handoffs in a row. Failed is the target of the last one.
	Fails  uint8
	Failed MemberID
	// Moves counts the handoffs of the peer. It decreases over time: see [Handoff.MovesAt].
	Moves uint8
	// Since4 and Since6 are when the peer attached to its current member, by address family. 0: unknown.
	Since4, Since6 uint32
}

// MoveDecay is the number of seconds after which one move is forgotten.
const MoveDecay = 20 * 60

// MovesAt returns the number of moves that still count.
func (h *Handoff) MovesAt(now uint32) uint8 {
	if now <= h.At {
		return h.Moves
	}
	return h.Moves - uint8(min(uint32(h.Moves), (now-h.At)/MoveDecay))
}

// Prio returns the assumed priority of the peer's path in a family, at least 1.
func (h *Handoff) Prio(v6 bool) uint8 {
	if v6 {
		return max(1, h.Prio6)
	}
	return max(1, h.Prio4)
}

// Since returns when the peer attached to its current member in a family. 0: unknown.
func (h *Handoff) Since(v6 bool) uint32 {
	if v6 {
		return h.Since6
	}
	return h.Since4
}

// An entry is the cold part of a record: the key and the state of handoffs, in eleven words.
//
//	word  bits 63..0
//	0..7  key (64 bytes)
//	8     target (16), from (16), at (32)
//	9     failed (16), IPv4 priority (8), IPv6 priority (8), attached since, IPv4 (32)
//	10    attached since, IPv6 (32), moves (8), pushes (8), fails (8), family of the handoff (8): 1 is IPv6
//
// The key takes two units of four words. The handoff takes a third one, unless it is zero, as for a peer that was never moved. Entries are
// immutable: each change allocates a new one.
type entry [entryWords]uint64

// handoffWords are words 8 to 10 of an entry.
type handoffWords [entryWords - keyWords]uint64

// zero reports whether the words are those of the zero Handoff.
func (w *handoffWords) zero() bool { return w[0]|w[1]|w[2] == 0 }

const (
	keyWords   = 8
	entryWords = 11

	unitWords      = 4
	blockUnits     = 1024 // of a block of entries
	maxEntryBlocks = 22   // enough for three times the peers of the fullest segment, and stale entries: see segment.overfull
)

// An entryBlock is the unit of memory for entries: 32 KiB. All segments need their next block at about the same time, because they
// hold similar numbers of peers. Small blocks keep that step small.
type entryBlock [blockUnits * unitWords]atomic.Uint64

// word returns a word of the block, like [block.slot].
func (b *entryBlock) word(i uint32) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Add(unsafe.Pointer(b), i%(blockUnits*unitWords)*8))
}

// A placement locates an entry in its segment: the number of its first unit, and longEntry if it has a handoff.
type placement uint16

const longEntry placement = 1 << 15

func (p placement) unit() uint32  { return uint32(p &^ longEntry) }
func (p placement) units() int    { return 2 + int(p>>15) }
func (p placement) words() uint32 { return keyWords + uint32(p>>15)*(entryWords-keyWords) }

func (e *entry) pack(r *Record) {
	e.packKey(&r.Key)
	r.Handoff.pack(e.handoff())
}

func (e *entry) packKey(k *vl1.PublicKey) {
	for i := range keyWords {
		e[i] = binary.LittleEndian.Uint64(k[8*i:])
	}
}

func (e *entry) tag() tag               { return tag(e[0]) }
func (e *entry) handoff() *handoffWords { return (*handoffWords)(e[keyWords:]) }

func (h *Handoff) pack(w *handoffWords) {
	family := uint64(0)
	if h.V6 {
		family = 1
	}
	w[0] = uint64(h.Target)<<48 | uint64(h.From)<<32 | uint64(h.At)
	w[1] = uint64(h.Failed)<<48 | uint64(h.Prio4)<<40 | uint64(h.Prio6)<<32 | uint64(h.Since4)
	w[2] = uint64(h.Since6)<<32 | uint64(h.Moves)<<24 | uint64(h.Pushes)<<16 | uint64(h.Fails)<<8 | family
}

func (e *entry) unpack(r *Record) {
	e.unpackKey(&r.Key)
	r.Handoff.unpack(e.handoff())
}

func (h *Handoff) unpack(w *handoffWords) {
	if w.zero() {
		*h = Handoff{}
		return
	}
	*h = Handoff{
		Target: MemberID(w[0] >> 48), From: MemberID(w[0] >> 32), At: uint32(w[0]),
		Failed: MemberID(w[1] >> 48), Prio4: uint8(w[1] >> 40), Prio6: uint8(w[1] >> 32), Since4: uint32(w[1]),
		Since6: uint32(w[2] >> 32), Moves: uint8(w[2] >> 24), Pushes: uint8(w[2] >> 16), Fails: uint8(w[2] >> 8), V6: w[2]&1 != 0,
	}
}

func (e *entry) unpackKey(k *vl1.PublicKey) {
	for i, v := range e[:keyWords] {
		binary.LittleEndian.PutUint64(k[8*i:], v)
	}
}

func (s *segment) placeOf(i uint32) placement { return s.slot(i).place() }

// entryAt returns the block of an entry and its first word there. It returns nil only to a reader of a replaced segment.
func (s *segment) entryAt(p placement) (b *entryBlock, word uint32) {
	u := p.unit()
	if u >= maxEntryBlocks*blockUnits || u%blockUnits+uint32(p.units()) > blockUnits {
		return nil, 0
	}
	return s.cold[u/blockUnits].Load(), u % blockUnits * unitWords
}

// loadEntry reads the entry at a placement. It returns false if there is none.
func (s *segment) loadEntry(p placement, e *entry) bool {
	b, at := s.entryAt(p)
	if b == nil {
		return false
	}
	for j := range uint32(keyWords) {
		e[j] = b.word(at + j).Load()
	}
	e[8], e[9], e[10] = 0, 0, 0
	if p&longEntry != 0 {
		b.loadHandoff(at, e.handoff())
	}
	return true
}

// loadHandoff reads the handoff of the entry that begins at a word. The entry must have one.
func (b *entryBlock) loadHandoff(at uint32, h *handoffWords) {
	for j := range h {
		h[j] = b.word(at + keyWords + uint32(j)).Load()
	}
}

// addEntry stores an entry behind the last one, within one block.
func (s *segment) addEntry(e *entry) (placement, error) {
	p := placement(0)
	if !e.handoff().zero() {
		p = longEntry
	}
	if left := blockUnits - s.used%blockUnits; left < p.units() {
		s.used += left
	}
	p |= placement(s.used)
	at := &s.cold[s.used/blockUnits]
	b := at.Load()
	if b == nil {
		var err error
		if b, _, err = s.mem.entries.get(s.mem); err != nil {
			return 0, err
		}
		at.Store(b)
	}
	s.used += p.units()
	s.units += p.units()
	first := p.unit() % blockUnits * unitWords
	for j := range p.words() {
		fill(b.word(first+j), e[j])
	}
	return p, nil
}
