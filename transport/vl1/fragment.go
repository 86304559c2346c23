package vl1

import (
	"cmp"
	"encoding/binary"
	"net/netip"
)

// Fragments carry the rest of a packet larger than a datagram. They have no MAC: that of the packet
// covers the whole. Piece 0 is the packet's head with the flag that fragments follow.
//
//	 0  8  packet ID
//	 8  5  destination
//	13  1  0xff, which no source address begins with
//	14  1  number of pieces << 4 | number of this piece
//	15  1  hops
//	16  …  data
const (
	FragmentHeaderLen = 16

	fragmentMark = 0xff
	offTotal     = 14
	offFragHops  = 15
)

// IsFragment reports whether a datagram is a fragment. It does not check its numbers: see [Fragment.Check].
func IsFragment(b []byte) bool { return len(b) >= FragmentHeaderLen && b[offSource] == fragmentMark }

// Fragment is a datagram for which IsFragment is true.
type Fragment []byte

func (f Fragment) ID() uint64    { return binary.BigEndian.Uint64(f) }
func (f Fragment) Dest() Address { return AddressFrom(f[offDest:]) }

// Total returns the number of pieces, the head included.
func (f Fragment) Total() int { return int(f[offTotal] >> 4) }

// No returns the number of this piece; the head is 0.
func (f Fragment) No() int { return int(f[offTotal] & 0x0f) }

// Hops returns how often the fragment was relayed.
func (f Fragment) Hops() uint8 { return f[offFragHops] & maskHops }

// SetHops sets the hop count, modulo 8.
func (f Fragment) SetHops(n uint8) { f[offFragHops] = f[offFragHops]&^maskHops | n&maskHops }

func (f Fragment) Data() []byte { return f[FragmentHeaderLen:] }

// Check returns ErrFragment if the numbers are impossible or there is no data.
func (f Fragment) Check() error {
	if f.Total() < 2 || f.Total() > MaxPieces || f.No() < 1 || f.No() >= f.Total() || len(f.Data()) == 0 {
		return ErrFragment
	}
	return nil
}

// Split emits an armored packet as datagrams of at most mtu bytes: the packet itself, or its head and fragments. For fragments, call
// [Packet.SetFragmented] before Armor. emit must not keep the datagram. Split overwrites the packet. It returns ErrFragment, without
// emitting anything, if more than MaxPieces are needed.
func Split(p Packet, mtu int, emit func(datagram []byte)) error {
	if len(p) <= mtu {
		emit(p)
		return nil
	}
	if mtu <= HeaderLen {
		return ErrFragment
	}
	data := mtu - FragmentHeaderLen
	total := 1 + (len(p)-mtu+data-1)/data
	if total > MaxPieces || !p.Fragmented() {
		return ErrFragment
	}
	var head [FragmentHeaderLen]byte
	copy(head[:], p[:offSource])
	head[offSource] = fragmentMark
	head[offFragHops] = p.Hops()
	emit(p[:mtu])
	no := 1
	for at := mtu; at < len(p); at += data {
		head[offTotal] = byte(total<<4 | no)
		piece := p[at-FragmentHeaderLen : min(at+data, len(p))]
		copy(piece, head[:])
		emit(piece)
		no++
	}
	return nil
}

const (
	assemblyExpiry = 1000 // milliseconds after the first piece

	defaultAssemblies          = 64
	defaultAssembliesPerSource = 16
)

// Assembler puts fragmented packets together. It holds a limited number of packets, in total and for each source IP address, and
// drops the oldest to make room. Incomplete packets expire after a second. It belongs to one goroutine at a time.
//
// Pieces are matched by packet ID and destination. Neither is authenticated; the MAC of the whole packet shows whether the pieces
// were genuine.
type Assembler struct {
	slots     []assembly
	perSource int
	out       []byte
}

// assembly is an incomplete packet.
type assembly struct {
	id     uint64
	dest   Address
	source netip.Addr // where the first piece came from
	born   int64      // milliseconds; when the first piece came
	live   bool
	total  int // 0: unknown, because only the head has arrived
	have   int // number of pieces
	pieces [MaxPieces][]byte
}

// NewAssembler returns an assembler for at most n packets at a time, and perSource from one IP
// address; 0 means a default.
func NewAssembler(n, perSource int) *Assembler {
	return &Assembler{slots: make([]assembly, cmp.Or(n, defaultAssemblies)), perSource: cmp.Or(perSource, defaultAssembliesPerSource)}
}

// Head takes the first piece of a fragmented packet from source. It returns the packet if it is now complete, otherwise nil. now is
// in milliseconds, on a clock that never goes back. The result is valid until the next call.
func (a *Assembler) Head(p Packet, source netip.Addr, now int64) Packet {
	s := a.slot(p.ID(), p.Dest(), source, now)
	return a.add(s, 0, p)
}

// Fragment takes a later piece, like [Assembler.Head]. It ignores fragments with invalid numbers, and those that contradict earlier
// ones.
func (a *Assembler) Fragment(f Fragment, source netip.Addr, now int64) Packet {
	if f.Check() != nil {
		return nil
	}
	s := a.slot(f.ID(), f.Dest(), source, now)
	if s.total == 0 {
		s.total = f.Total()
	}
	if s.total != f.Total() {
		return nil
	}
	return a.add(s, f.No(), f.Data())
}

// slot returns the slot of the packet, or takes one for it: a free or expired one, otherwise the oldest of the source if it has too
// many, otherwise the oldest of all.
func (a *Assembler) slot(id uint64, dest Address, source netip.Addr, now int64) *assembly {
	var free, oldest, oldestOfSource *assembly
	ofSource := 0
	for i := range a.slots {
		s := &a.slots[i]
		if !s.live || now-s.born > assemblyExpiry {
			free = s
			continue
		}
		if s.id == id && s.dest == dest {
			return s
		}
		if oldest == nil || s.born < oldest.born {
			oldest = s
		}
		if s.source == source {
			ofSource++
			if oldestOfSource == nil || s.born < oldestOfSource.born {
				oldestOfSource = s
			}
		}
	}
	s := free
	switch {
	case ofSource >= a.perSource:
		s = oldestOfSource
	case free == nil:
		s = oldest
	}
	for i := range s.pieces {
		s.pieces[i] = s.pieces[i][:0]
	}
	*s = assembly{id: id, dest: dest, source: source, born: now, live: true, pieces: s.pieces}
	return s
}

// add keeps a piece and returns the packet if it is complete.
func (a *Assembler) add(s *assembly, no int, data []byte) Packet {
	if len(s.pieces[no]) > 0 || len(data) > MaxPacket {
		return nil
	}
	s.pieces[no] = append(s.pieces[no], data...)
	s.have++
	if s.have != s.total {
		return nil
	}
	s.live = false
	a.out = a.out[:0]
	for _, piece := range s.pieces[:s.total] {
		a.out = append(a.out, piece...)
	}
	if len(a.out) > MaxPacket {
		return nil
	}
	return a.out
}
