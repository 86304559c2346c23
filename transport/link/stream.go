package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
)

// Streams carry relays and notifications where UDP is blocked. Two members keep one TCP connection open for both
// directions: a firewall or NAT may let only one of them connect. It is idle while UDP works, so that nothing has to be
// set up when UDP stops.

const (
	chunkLen     = 16 << 10  // bytes written or read at a time: one TLS record
	queueLen     = 512 << 10 // bytes of relays that wait to be written
	controlLen   = 4 << 10   // the same for probes and echoes
	writeTimeout = 10 * time.Second

	// In probe intervals:
	beatEvery  = 5 // between probes of an idle stream
	streamDead = 8 // without an answer, until a stream is closed

	streamPath = 0 // number of a stream in probes; paths have others
)

// stream is a TCP connection to a member.
type stream struct {
	member *member
	conn   net.Conn
	queue  queue
	trip   path // used only to measure the round trip

	asked  atomic.Int64 // link's clock at the first probe since the last frame came; 0: none
	beatAt int64        // link's clock at the last probe; guarded by the link's mutex
	done   chan struct{}
	ending sync.Once
}

// end makes the stream stop. It does not wait.
func (s *stream) end() {
	s.ending.Do(func() {
		close(s.done)
		_ = s.conn.SetDeadline(time.Unix(1, 0))
	})
}

// Serve accepts the connections of other members from a listener of [mux.Link], until ctx ends or the listener is
// closed. It closes the listener and returns nil then, after all connections have ended.
func (l *Link) Serve(ctx context.Context, ln net.Listener) error {
	return mux.Serve(ctx, ln, func(ctx context.Context, c net.Conn) {
		var m *member
		if from, ok := c.(interface{ Peer() (pki.Peer, bool) }); ok {
			if peer, ok := from.Peer(); ok {
				m = l.members.Load().get(uint16(peer.ID))
			}
		}
		if m == nil { // it has just joined or left; if it joined, it tries again
			_ = c.Close()
			return
		}
		l.carry(ctx, m, c)
	})
}

// wantsStream reports whether it is time to connect to a member. The link is locked.
func (l *Link) wantsStream(m *member, now int64) bool {
	// Keys are agreed over the same port: if that fails, connecting fails too.
	if l.o.Dial == nil || m.stream.Load() != nil || m.dialing || m.removed || m.noStreams || m.failures > 0 || len(m.sessions) == 0 {
		return false
	}
	return now >= m.nextDial
}

// dialSoon allows the next connection to a member. A member with a lower number connects first, so the dial to it waits a little longer.
// The link is locked.
func (m *member) dialSoon(now int64) {
	if m.link.o.Self > m.id {
		now += 2 * int64(m.link.o.ProbeInterval)
	}
	m.nextDial = max(m.nextDial, now)
}

// connect opens a stream to a member and serves it until it ends.
func (l *Link) connect(ctx context.Context, m *member) {
	began := l.now()
	dialing, cancel := context.WithTimeout(ctx, exchangeTimeout)
	c, err := l.o.Dial(dialing, m.id)
	cancel()
	if err == nil {
		l.carry(ctx, m, c)
	} else if ctx.Err() == nil {
		l.log.Debug("no TCP connection for relays", "member", m.String(), "error", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m.dialing = false
	m.noStreams = errors.Is(err, mux.ErrUnknownProto)
	if time.Duration(l.now()-began) > maxRetry {
		m.dialFailures = 0
	}
	m.nextDial = l.now() + int64(retryAfter(m.dialFailures))
	m.dialFailures++
}

// carry serves a connection until it ends, and closes it.
func (l *Link) carry(ctx context.Context, m *member, c net.Conn) {
	defer c.Close()
	s := &stream{member: m, conn: c, done: make(chan struct{})}
	s.queue.init()
	if !l.attach(s) {
		return
	}
	defer l.detach(s)
	defer context.AfterFunc(ctx, s.end)()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer s.end()
	writer.Go(func() {
		s.write()
		s.end()
	})
	if err := s.read(); ctx.Err() == nil {
		l.log.Debug("TCP connection for relays ended", "member", m.String(), "error", err)
	}
}

// attach makes a stream available to senders. It returns false if its member has been removed.
func (l *Link) attach(s *stream) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := s.member
	if l.closed || m.removed {
		return false
	}
	if len(m.streams) >= 2 { // one from each side; a third one means that the oldest is dead
		m.streams[0].end()
	}
	m.streams = append(m.streams, s)
	m.stream.Store(s)
	l.wakeUp()
	return true
}

func (l *Link) detach(s *stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := s.member
	m.streams = slices.DeleteFunc(m.streams, func(o *stream) bool { return o == s })
	var next *stream
	if n := len(m.streams); n > 0 {
		next = m.streams[n-1]
	}
	m.stream.CompareAndSwap(s, next)
	m.detour.CompareAndSwap(s, next)
	m.dialSoon(l.now())
	l.wakeUp()
}

// beat probes the streams of a member, and ends those that do not answer. The link is locked.
func (m *member) beat(now int64) {
	interval := int64(m.link.o.ProbeInterval)
	every := beatEvery * interval
	switch {
	case m.udpUnsure.Load():
		every = interval
	case !m.inUse:
		every = quietBeats * interval
	}
	k := m.sending.Load()
	for _, s := range m.streams {
		if asked := s.asked.Load(); asked > 0 && now-asked > streamDead*interval {
			s.end()
			continue
		}
		if s.beatAt == 0 || now-s.beatAt >= every {
			s.beatAt = now
			s.asked.CompareAndSwap(0, now)
			s.queue.control(probeHead(streamPath, s.trip.probe(), now), probeLen)
		}
		if k != nil && !k.heard.Load() {
			s.queue.control(sessionHead(k.remote), sessionLen)
		}
	}
}

// isStalled reports whether two probes of the stream have had no answer, besides the last one, whose answer may be on its way.
func (s *stream) isStalled() bool {
	s.trip.mu.Lock()
	defer s.trip.mu.Unlock()
	return s.trip.history().Missed() > 2
}

// read handles frames until the connection ends.
func (s *stream) read() error {
	l := s.member.link
	buf, n := make([]byte, chunkLen), 0
	batch := make([]Inbound, 0, batchLen)
	deliver := func() {
		if len(batch) > 0 {
			l.o.Handler(batch)
			clear(batch)
			batch = batch[:0]
		}
	}
	for {
		got, err := s.conn.Read(buf[n:])
		if err != nil {
			return err
		}
		n += got
		now := l.now()
		s.asked.Store(0)
		s.member.heard.Store(now)
		rest := buf[:n]
		for len(rest) >= frameLen {
			size := int(binary.BigEndian.Uint16(rest))
			if size == 0 || size > maxFrame {
				deliver()
				return fmt.Errorf("frame of %d bytes", size)
			}
			if len(rest) < frameLen+size {
				break
			}
			in, ok := s.frame(rest[frameLen:frameLen+size], now)
			rest = rest[frameLen+size:]
			if !ok {
				add(&l.counters.Malformed, 1) // perhaps a type of a later version
			}
			if in.Member == 0 {
				continue
			}
			if batch = append(batch, in); len(batch) == cap(batch) {
				deliver()
			}
		}
		deliver() // before its memory is reused
		n = copy(buf, rest)
	}
}

// frame handles one frame. It returns a relayed packet if it is one, and false if the frame is malformed.
func (s *stream) frame(b []byte, now int64) (in Inbound, ok bool) {
	m := s.member
	switch {
	case b[0] == typeProbe && len(b) == probeLen:
		h := head(b)
		h[0] = typeEcho
		s.queue.control(h, probeLen)
	case b[0] == typeEcho && len(b) == probeLen && b[1] == streamPath:
		s.trip.echo(binary.BigEndian.Uint32(b[2:]), int64(binary.BigEndian.Uint64(b[6:])), now)
	case b[0] == typeSession && len(b) == sessionLen:
		k := m.link.keys.find(binary.BigEndian.Uint32(b[1:]))
		if k != nil && k.member == m && m.link.confirm(k, now) {
			s.queue.control(sessionHead(k.remote), sessionLen)
		}
	default:
		return m.link.message(m, b, now, &m.link.counters)
	}
	return in, true
}

// write sends what is queued until the stream ends.
func (s *stream) write() {
	chunk := make([]byte, 0, chunkLen)
	for {
		select {
		case <-s.done:
			return
		case <-s.queue.filled:
		}
		for {
			chunk = s.queue.take(chunk[:0])
			if len(chunk) == 0 {
				break
			}
			_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := s.conn.Write(chunk); err != nil {
				return
			}
		}
	}
}

// queue holds the frames that wait to be written to a stream. Senders never wait for the connection: when the queue is
// full, the oldest frames are dropped, because real-time traffic has no use for late packets. Probes and echoes have a
// buffer of their own and are sent first.
type queue struct {
	filled chan struct{} // holds a value while there may be frames

	mu     sync.Mutex // guards the following fields; held to copy, never during I/O
	urgent []byte
	ring   []byte // nil until the first relay
	start  int    // of the oldest frame
	used   int    // bytes
}

func (q *queue) init() {
	q.filled, q.urgent = make(chan struct{}, 1), make([]byte, 0, controlLen)
}

// control queues a frame that is the first n bytes of h. If there is no room, it is lost: there will be another one.
func (q *queue) control(h head, n int) {
	q.mu.Lock()
	if len(q.urgent)+frameLen+n <= cap(q.urgent) {
		q.urgent = append(binary.BigEndian.AppendUint16(q.urgent, uint16(n)), h[:n]...)
	}
	q.mu.Unlock()
	signal(q.filled)
}

// put queues frames, at most chunkLen bytes. It returns how many older frames were dropped.
func (q *queue) put(frames []byte) (dropped int) {
	q.mu.Lock()
	if q.ring == nil {
		q.ring = make([]byte, queueLen)
	}
	for ; q.used+len(frames) > len(q.ring); dropped++ {
		q.skip(q.frame())
	}
	end := (q.start + q.used) % len(q.ring)
	copy(q.ring, frames[copy(q.ring[end:], frames):])
	q.used += len(frames)
	q.mu.Unlock()
	signal(q.filled)
	return dropped
}

// frame returns the length of the oldest frame with its head. The queue is locked and not empty.
func (q *queue) frame() int {
	return frameLen + int(q.ring[q.start])<<8 + int(q.ring[(q.start+1)%len(q.ring)])
}

func (q *queue) skip(n int) { q.start, q.used = (q.start+n)%len(q.ring), q.used-n }

// take removes the next frames, as many as fit, and appends them to b.
func (q *queue) take(b []byte) []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	b = append(b, q.urgent...)
	q.urgent = q.urgent[:0]
	for q.used > 0 {
		n := q.frame()
		if len(b)+n > cap(b) {
			break
		}
		first := q.ring[q.start:min(q.start+n, len(q.ring))]
		b = append(append(b, first...), q.ring[:n-len(first)]...)
		q.skip(n)
	}
	return b
}
