package link

import (
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/transport/udp"
)

// reader receives datagrams from one socket.
type reader struct {
	link     *Link
	conn     udp.Conn
	batch    []udp.Message
	inbound  []Inbound // packets of this turn
	turn     uint64    // from 1; ends when the packets are handed over
	now      int64     // link's clock, of this batch
	pieces   *assembler
	replies  *Sender
	nonce    nonce
	counters counterSet
}

func newReader(l *Link, c udp.Conn) *reader {
	r := &reader{
		link: l, conn: c, batch: newBatch(), inbound: make([]Inbound, 0, batchLen), turn: 1,
		pieces: new(assembler), replies: l.NewSender(),
	}
	l.register(&r.counters)
	return r
}

// run reads until the socket is closed.
func (r *reader) run() error {
	for {
		n, err := r.conn.Read(r.batch)
		if err != nil {
			return err
		}
		r.take(r.batch[:n])
	}
}

// take handles one batch.
func (r *reader) take(batch []udp.Message) {
	r.now = r.link.now()
	for i := range batch {
		r.datagram(batch[i].Buf[:batch[i].N], batch[i].Addr)
	}
	r.deliver()
	r.replies.Flush()
}

// deliver hands over the packets of this turn. Afterwards their memory may be reused.
func (r *reader) deliver() {
	if len(r.inbound) > 0 {
		r.link.o.Handler(r.inbound)
		clear(r.inbound)
		r.inbound = r.inbound[:0]
	}
	r.turn++
}

// datagram authenticates a datagram before anything else. One that is refused changes a counter only.
func (r *reader) datagram(b []byte, from netip.AddrPort) {
	if len(b) <= overhead {
		add(&r.counters.Short, 1)
		return
	}
	index, counter, ok := parseHeader(b)
	if !ok {
		add(&r.counters.Version, 1)
		return
	}
	k := r.link.keys.find(index)
	if k == nil {
		add(&r.counters.UnknownKey, 1)
		return
	}
	if r.now >= k.until.Load() {
		add(&r.counters.Expired, 1)
		return
	}
	content, err := k.decrypt(b, counter, &r.nonce)
	if err != nil {
		add(&r.counters.Forged, 1)
		return
	}
	if !k.fresh(counter) {
		add(&r.counters.Replayed, 1)
		return
	}
	add(&r.counters.Received, 1)
	m := k.member
	if m.heardUDP.Load() != r.now {
		m.heardUDP.Store(r.now)
		m.heard.Store(r.now)
	}
	if !k.heard.Load() {
		r.link.confirm(k, r.now)
	}
	if !r.content(k, counter, content, from) {
		add(&r.counters.Malformed, 1)
	}
}

// content handles the content of an authentic datagram. It returns false if that is malformed.
func (r *reader) content(k *session, counter uint64, b []byte, from netip.AddrPort) bool {
	m := k.member
	switch b[0] {
	case typePiece:
		return r.piece(k, counter, b[1:])
	case typePacked:
		return r.unpack(m, b[1:])
	case typeProbe:
		if len(b) != probeLen {
			return false
		}
		h := head(b)
		h[0] = typeEcho
		r.echo(m, from, h, probeLen)
		return true
	case typeSizeProbe:
		if len(b) < sizeProbeLen {
			return false
		}
		r.echo(m, from, sizeEchoHead(binary.BigEndian.Uint32(b[2:])), sizeEchoLen)
		return true
	}
	return r.message(m, b)
}

// message is [Link.message] for the content of a datagram.
func (r *reader) message(m *member, b []byte) bool {
	in, ok := r.link.message(m, b, r.now, &r.counters)
	if in.Member != 0 {
		r.keep(in)
	}
	return ok
}

// keep keeps a packet until the end of the turn. Packed datagrams bring more packets than a batch has room for.
func (r *reader) keep(in Inbound) {
	r.inbound = append(r.inbound, in)
	if len(r.inbound) == cap(r.inbound) {
		r.deliver()
	}
}

// echo answers a probe on the path of the probe, and also by TCP while datagrams may not reach the member.
func (r *reader) echo(m *member, from netip.AddrPort, h head, n int) {
	at := m.pathTo(from)
	if k, err := r.replies.sessionFor(m, at); err == nil {
		r.replies.datagram(k, at, h, n, nil) //nolint:errcheck // counted; the other side probes again
	}
	if s := m.stream.Load(); s != nil && m.udpUnsure.Load() {
		s.queue.control(h, n)
	}
}

func (r *reader) piece(k *session, counter uint64, b []byte) bool {
	p, ok := parsePiece(b, k.local, counter)
	if !ok {
		return false
	}
	if r.pieces.clashes(&p, r.turn) {
		r.deliver()
	}
	packet, lost := r.pieces.add(&p, r.turn)
	if lost {
		add(&r.counters.Incomplete, 1)
	}
	if packet != nil {
		r.keep(r.counters.inbound(k.member, p.peer, packet))
	}
	return true
}

// message handles content that comes in datagrams and on streams. It returns a relayed packet if it is one, and false if
// the content is malformed.
func (l *Link) message(m *member, b []byte, now int64, t *counterSet) (in Inbound, ok bool) {
	switch b[0] {
	case typeRelay:
		if len(b) < relayLen {
			return in, false
		}
		return t.inbound(m, parseAddress(b[1:]), b[relayLen:]), true
	case typeNotification:
		if len(b) < notificationLen {
			return in, false
		}
		add(&t.Notified, 1)
		l.o.Notified(m.id, b[1], b[notificationLen:])
	case typeEcho:
		if len(b) != probeLen {
			return in, false
		}
		if p := m.pathNumber(b[1]); p != nil {
			p.echo(binary.BigEndian.Uint32(b[2:]), int64(binary.BigEndian.Uint64(b[6:])), now)
		}
	case typeSizeEcho:
		if len(b) < sizeEchoLen {
			return in, false
		}
		number, size := parseSizeID(binary.BigEndian.Uint32(b[1:]))
		if p := m.pathNumber(number); p != nil {
			p.sizeEcho(size, now, l.o.ProbeInterval)
		}
	case typeDoubt:
		if len(b) < doubtLen {
			return in, false
		}
		l.noteDoubt(m, b[1:])
	case typeHeard:
		if len(b) < heardLen {
			return in, false
		}
		l.noteWitness(b[1:], now)
	default:
		return in, false
	}
	return in, true
}

// inbound counts a packet that is handed over.
func (t *counterSet) inbound(m *member, peer uint64, payload []byte) Inbound {
	add(&t.Inbound, 1)
	return Inbound{Member: m.id, Peer: peer, Payload: payload}
}

const assemblyBits = 8

// assembler joins the pieces of packets. It belongs to one reader.
//
// The session and the counter of the first piece identify a packet. They never repeat, so no clock is needed: an
// incomplete packet stays until another one needs its slot. There are many more slots than incomplete packets, because
// the pieces of a packet follow each other on the wire.
type assembler struct {
	slots [1 << assemblyBits]assembly
}

type assembly struct {
	session uint32 // local index
	base    uint64 // counter of piece 0
	peer    uint64
	length  int
	count   int
	have    uint16 // bit n: piece n is here; 0: the slot is empty
	turn    uint64 // in which it was completed: the slot must not change before the turn ends
	buf     [MaxPayload]byte
}

// piece is the content of one datagram.
type piece struct {
	session uint32
	base    uint64
	peer    uint64
	length  int
	no      int
	count   int
	data    []byte
}

// pieceSize is the length of all pieces of a packet but the last.
func pieceSize(length, count int) int { return (length + count - 1) / count }

// parsePiece decodes the content of a datagram, after the type. It accepts only what sendPieces produces.
func parsePiece(b []byte, session uint32, counter uint64) (p piece, ok bool) {
	if len(b) < pieceLen-1 {
		return p, false
	}
	p = piece{
		session: session, peer: parseAddress(b),
		no: int(b[5] >> 4), count: int(b[5] & 15),
		length: int(b[6])<<8 | int(b[7]), data: b[pieceLen-1:],
	}
	p.base = counter - uint64(p.no)
	if p.count < 2 || p.no >= p.count || uint64(p.no) > counter || p.length > MaxPayload {
		return p, false
	}
	size := pieceSize(p.length, p.count)
	want := min(size, p.length-p.no*size)
	return p, want > 0 && len(p.data) == want
}

func (a *assembler) slot(p *piece) *assembly {
	h := (p.base ^ uint64(p.session)<<32) * 0x9E3779B97F4A7C15
	return &a.slots[h>>(64-assemblyBits)]
}

// clashes reports whether the slot of a piece holds another packet that was completed in this turn. That packet must be
// handed over first.
func (a *assembler) clashes(p *piece, turn uint64) bool {
	s := a.slot(p)
	return s.have != 0 && s.turn == turn && !s.is(p)
}

func (s *assembly) is(p *piece) bool { return s.session == p.session && s.base == p.base }

func (s *assembly) complete() bool { return s.have == 1<<s.count-1 }

// add stores a piece. It returns the packet once that is complete; it is valid until the turn ends. Lost reports that an
// incomplete packet was removed.
func (a *assembler) add(p *piece, turn uint64) (packet []byte, lost bool) {
	s := a.slot(p)
	if s.have == 0 || !s.is(p) {
		lost = s.have != 0 && !s.complete()
		s.session, s.base, s.peer, s.length, s.count = p.session, p.base, p.peer, p.length, p.count
		s.have, s.turn = 0, 0
	}
	if s.peer != p.peer || s.length != p.length || s.count != p.count { // malformed
		return nil, lost
	}
	copy(s.buf[p.no*pieceSize(p.length, p.count):], p.data)
	s.have |= 1 << p.no
	if !s.complete() {
		return nil, lost
	}
	s.turn = turn
	return s.buf[:s.length], lost
}
