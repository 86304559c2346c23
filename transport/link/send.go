package link

import (
	"encoding/binary"

	"github.com/rootd/rootd/transport/udp"
)

// Sender encrypts datagrams into a batch of its own, and sends the batch when it is full or flushed. It belongs to one
// goroutine.
type Sender struct {
	link     *Link
	out      []outbox // one for each of Link.ports
	nonce    nonce
	counters counterSet

	stream *stream // destination of frames
	frames []byte
}

// outbox is the batch for one socket.
type outbox struct {
	to    udp.Sender
	batch []udp.Message // with buffers of bufferLen
	slots [batchLen]slot
	n     int // filled
}

// NewSender returns a sender. Senders are never released: create one per worker, not one per task.
func (l *Link) NewSender() *Sender {
	s := &Sender{link: l, out: make([]outbox, len(l.ports)), frames: make([]byte, 0, chunkLen)}
	for i := range s.out {
		s.out[i] = outbox{to: l.ports[i].NewSender(batchLen), batch: newBatch()}
	}
	l.register(&s.counters)
	return s
}

// newBatch returns messages with adjacent buffers.
func newBatch() []udp.Message {
	batch, memory := make([]udp.Message, batchLen), make([]byte, batchLen*bufferLen)
	for i := range batch {
		batch[i].Buf = memory[i*bufferLen : (i+1)*bufferLen : (i+1)*bufferLen]
	}
	return batch
}

// Send queues a packet for a peer that is attached to another member: as datagrams, or for TCP while UDP is blocked. It
// does not keep payload. Errors are [ErrUnknownMember], [ErrNoKey], [ErrNoRoute] and [ErrTooLong], unwrapped; they are
// counted too.
func (s *Sender) Send(member uint16, peer uint64, payload []byte) error {
	m, err := s.member(member)
	if err != nil {
		return err
	}
	if len(payload) > MaxPayload {
		add(&s.counters.TooLong, 1)
		return ErrTooLong
	}
	if !m.relayed.Load() {
		m.relayed.Store(true)
	}
	if to := m.detour.Load(); to != nil {
		s.frame(to, relayHead(peer), relayLen, payload)
		add(&s.counters.Relayed, 1)
		add(&s.counters.ByTCP, 1)
		return nil
	}
	at := m.route.Load()
	k, err := s.sessionFor(m, at)
	if err != nil {
		return err
	}
	if len(payload) > int(at.room.Load())-overhead-relayLen {
		return s.sendPieces(k, at, peer, payload)
	}
	if err := s.pack(k, at, relayHead(peer), relayLen, payload); err != nil {
		return err
	}
	add(&s.counters.Relayed, 1)
	s.takeAlong(m)
	return nil
}

// Notify queues a notification: a message of at most MaxBody bytes that may be lost. Errors are those of Send.
func (s *Sender) Notify(member uint16, kind byte, body []byte) error {
	m, err := s.member(member)
	if err != nil {
		return err
	}
	if len(body) > MaxBody {
		add(&s.counters.TooLong, 1)
		return ErrTooLong
	}
	h, to, at := head{typeNotification, kind}, m.detour.Load(), m.route.Load()
	if to == nil && at != nil && len(body) > int(at.room.Load())-overhead-notificationLen {
		to = m.stream.Load() // otherwise the system sends it in fragments, which may be lost
	}
	if to != nil {
		s.frame(to, h, notificationLen, body)
		return nil
	}
	k, err := s.sessionFor(m, at)
	if err != nil {
		return err
	}
	return s.pack(k, at, h, notificationLen, body)
}

// NotifyUrgently queues a short notification that may arrive twice. While relays take TCP, it takes UDP too: if the cause is loss, TCP
// stalls for seconds. Errors are those of Send.
func (s *Sender) NotifyUrgently(member uint16, kind byte, body []byte) error {
	m, err := s.member(member)
	if err != nil {
		return err
	}
	if len(body) > largeLen {
		add(&s.counters.TooLong, 1)
		return ErrTooLong
	}
	return s.bothWays(m, head{typeNotification, kind}, notificationLen, body)
}

// bothWays queues the first n bytes of h and the body in a datagram, and also for the stream if relays take that.
func (s *Sender) bothWays(m *member, h head, n int, body []byte) error {
	if to := m.detour.Load(); to != nil {
		s.frame(to, h, n, body)
	}
	at := m.route.Load()
	k, err := s.sessionFor(m, at)
	if err != nil {
		return err
	}
	return s.datagram(k, at, h, n, body)
}

// Flush sends what is queued. Datagrams that the system rejects are counted and lost, as on any network.
func (s *Sender) Flush() {
	for i := range s.out {
		if s.out[i].n > 0 {
			s.flush(&s.out[i])
		}
	}
	s.handOver()
}

func (s *Sender) flush(o *outbox) {
	for i := range o.n {
		if o.slots[i].isOpen {
			s.seal(o, i, false)
		}
	}
	clear(o.slots[:o.n])
	sent, _ := o.to.Write(o.batch[:o.n]) // errors are counted as unsent datagrams
	add(&s.counters.Sent, sent)
	add(&s.counters.Unsent, o.n-sent)
	o.n = 0
}

// member looks up the member to send to.
func (s *Sender) member(id uint16) (*member, error) {
	m := s.link.members.Load().get(id)
	if m == nil {
		add(&s.counters.UnknownMember, 1)
		return nil, ErrUnknownMember
	}
	return m, nil
}

// sessionFor returns the session for datagrams to a member. It fails if there is none, or if the path is nil.
func (s *Sender) sessionFor(m *member, at *path) (*session, error) {
	k := m.sending.Load()
	switch {
	case k == nil:
		add(&s.counters.NoKey, 1)
		return nil, ErrNoKey
	case at == nil:
		add(&s.counters.NoRoute, 1)
		return nil, ErrNoRoute
	}
	return k, nil
}

// buffer returns the buffer of the next datagram.
func (s *Sender) buffer(at *path) []byte {
	o := &s.out[at.port]
	if o.n == len(o.batch) {
		s.flush(o)
	}
	return o.batch[o.n].Buf
}

// finish encrypts the datagram in the buffer, whose content ends at n, and queues it. If whole is set, it is dropped if it does not fit
// one packet.
func (s *Sender) finish(k *session, at *path, n int, counter uint64, whole bool) {
	o := &s.out[at.port]
	o.slots[o.n] = slot{k: k, at: at, counter: counter, end: n}
	s.seal(o, o.n, whole)
	o.n++
}

// seal encrypts a datagram of an outbox.
func (s *Sender) seal(o *outbox, i int, whole bool) {
	d, m := &o.slots[i], &o.batch[i]
	m.N, m.Addr, m.Whole = d.k.encrypt(m.Buf, d.end, d.counter, &s.nonce), d.at.addr, whole
	d.isOpen = false
	if m.N > largeLen && !whole && !d.at.large.Load() {
		d.at.large.Store(true)
	}
}

// datagram queues one datagram: the first n bytes of h, then the body.
func (s *Sender) datagram(k *session, at *path, h head, n int, body []byte) error {
	if err := s.open(k, at, h, n, body); err != nil {
		return err
	}
	o := &s.out[at.port]
	s.seal(o, o.n-1, false)
	return nil
}

// open is [Sender.datagram], but leaves the encryption for later.
func (s *Sender) open(k *session, at *path, h head, n int, body []byte) error {
	counter, ok := k.take(1)
	if !ok {
		add(&s.counters.NoKey, 1)
		return ErrNoKey
	}
	b := s.buffer(at)
	n = headerLen + copy(b[headerLen:], h[:n])
	n += copy(b[n:], body)
	o := &s.out[at.port]
	o.slots[o.n] = slot{k: k, at: at, counter: counter, end: n, isOpen: true}
	o.n++
	return nil
}

// sendPieces queues a packet that does not fit one datagram, in pieces of equal size.
func (s *Sender) sendPieces(k *session, at *path, peer uint64, payload []byte) error {
	room := int(at.room.Load()) - overhead - pieceLen
	count := (len(payload) + room - 1) / room
	size := pieceSize(len(payload), count)
	counter, ok := k.take(uint64(count))
	if !ok {
		add(&s.counters.NoKey, 1)
		return ErrNoKey
	}
	rest := payload
	for no := range count {
		b := s.buffer(at)
		p := b[headerLen:]
		p[0] = typePiece
		putAddress(p[1:], peer)
		p[6] = byte(no<<4 | count)
		binary.BigEndian.PutUint16(p[7:], uint16(len(payload)))
		n := copy(p[pieceLen:], rest[:min(size, len(rest))])
		rest = rest[n:]
		s.finish(k, at, headerLen+pieceLen+n, counter+uint64(no), false)
	}
	add(&s.counters.Relayed, 1)
	add(&s.counters.Split, 1)
	return nil
}

// probeSize queues a datagram that fills an IP packet of the given size.
func (s *Sender) probeSize(k *session, at *path, size int) {
	counter, ok := k.take(1)
	if !ok {
		return
	}
	b := s.buffer(at)
	n := size - headersOf(at.addr.Addr().Is4()) - tagLen
	content := b[headerLen:n]
	clear(content)
	content[0] = typeSizeProbe
	binary.BigEndian.PutUint32(content[2:], sizeID(at.number, size))
	s.finish(k, at, n, counter, true)
}

// frame queues a frame for a stream: the first n bytes of h, then the body.
func (s *Sender) frame(to *stream, h head, n int, body []byte) {
	if to != s.stream || len(s.frames)+frameLen+n+len(body) > cap(s.frames) {
		s.handOver()
		s.stream = to
	}
	s.frames = appendFrame(s.frames, h[:n], body)
}

// handOver gives the frames to their stream.
func (s *Sender) handOver() {
	if len(s.frames) > 0 {
		add(&s.counters.TCPDropped, s.stream.queue.put(s.frames))
	}
	s.stream, s.frames = nil, s.frames[:0]
}
