package tcprelay

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// buffers hold queued records, so that an idle connection needs none.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// conn is the connection of a client.
type conn struct {
	relay  *Relay
	host   *host
	from   netip.AddrPort // the client's address, as the packet path sees it
	stream net.Conn
	head   [recordHead]byte // read buffer of an idle connection
	kind   kind             // guarded by Relay.mu
	queued atomic.Int64     // bytes
	former formerPlanets

	// Used by the reading goroutine only.
	greeted bool
	unread  []byte         // bytes that one relay has read, and the next one parses
	planet  *vl1.World     // of the last packet
	to      netip.AddrPort // of the last packet
	dest    destination    // cached result of destinationOf(planet, to)
	others  PacketConn     // to other roots; nil: not used yet

	mu      sync.Mutex // guards the following
	out     []byte     // records that are queued for the client
	loose   int        // bytes at the start of out that a handover has brought; they may begin in the middle of a record
	written int        // bytes at the start of out that the client has got; 0 unless muted
	writing bool       // the writing goroutine is running
	muted   bool       // another relay writes to the client
	state   readerState
}

// serve reads until the connection ends, or is handed over.
func (c *conn) serve() {
	r := c.relay
	defer r.ending.Done()
	err := c.read()
	if errors.Is(err, os.ErrDeadlineExceeded) && c.changeReader(readerStopping, readerStopped) {
		return
	}
	if errors.Is(err, errRecord) {
		atomic.AddUint64(&r.counters.Invalid, 1)
	}
	c.mu.Lock()
	c.state = readerEnded
	c.mu.Unlock()
	c.close()
	r.remove(c)
}

func (c *conn) close() {
	_ = c.stream.Close()
	if c.others != nil {
		_ = c.others.Close()
	}
}

// read reads records until that fails. [errRecord] means that the client is not a ZeroTier client.
func (c *conn) read() error {
	timeout := greetingTime
	if c.greeted { // it was handed over
		if !c.becomesDevice() {
			return nil
		}
		timeout = c.relay.o.Limits.Idle
	}
	c.readFor(timeout)
	for first := !c.greeted; ; first = false {
		n, err := c.readSome(c.head[:])
		if err != nil {
			return err
		}
		if first && c.head[0] == tlsHandshake && c.relay.o.Web != nil {
			return c.serveWeb(slices.Concat(c.head[:n], c.unread))
		}
		if first && !c.becomesDevice() {
			return nil
		}
		b := chunks.Get().(*chunk)
		copy(b.buf[:], c.head[:n])
		for n > 0 {
			more, err := c.readSome(b.buf[n:])
			if err != nil {
				c.unread = slices.Clone(b.buf[:n])
				return err
			}
			n += more
			next, rest, err := c.split(b, n)
			if err != nil {
				return err
			}
			b, n = next, rest
		}
		chunks.Put(b)
	}
}

// becomesDevice prepares the connection for a ZeroTier client, and reports whether there was room for it.
func (c *conn) becomesDevice() bool {
	retransmitSoon(c.stream)
	return c.becomes(deviceKind)
}

// readSome reads what a handover has brought, and then from the client.
func (c *conn) readSome(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.stream.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// split parses the records in the first n bytes of b, and passes their packets on. It returns the buffer for the next read, which starts with
// the incomplete rest.
func (c *conn) split(b *chunk, n int) (next *chunk, rest int, err error) {
	r := c.relay
	b.from, b.packets, b.next = c.from, b.packets[:0], 0
	at, records := 0, 0
	for {
		rec, size, err := parse(b.buf[at:n])
		if err != nil {
			return b, 0, err
		}
		if size == 0 {
			break
		}
		at += size
		records++
		if rec.packet == nil {
			c.greeted = true
			continue
		}
		if !c.greeted {
			return b, 0, errRecord
		}
		c.packet(b, rec)
	}
	if records > 0 {
		c.readFor(r.o.Limits.Idle)
	}
	if len(b.packets) == 0 {
		return b, copy(b.buf[:], b.buf[at:n]), nil
	}
	next = chunks.Get().(*chunk)
	rest = copy(next.buf[:], b.buf[at:n])
	select {
	case r.in <- b:
	case <-r.done:
	}
	return next, rest, nil
}

// packet passes a packet on, or drops it.
func (c *conn) packet(b *chunk, rec record) {
	r := c.relay
	atomic.AddUint64(&r.counters.Received, 1)
	if !c.host.packets.Take(time.Since(r.start).Milliseconds(), 1, r.o.Limits.PacketRate, int(r.o.Limits.PacketRate)) {
		atomic.AddUint64(&r.counters.Limited, 1)
		r.noteLimit(packetpath.LimitTCPPackets, c.host)
		return
	}
	if planet := r.o.Planet(); planet != c.planet || rec.to != c.to {
		if planet != c.planet && c.planet != nil {
			c.former.add(c.planet, time.Now())
		}
		c.planet, c.to, c.dest = planet, rec.to, destinationOf(planet, r.o.Root, rec.to)
	}
	switch c.orFormer(c.dest, rec.to) {
	case here:
		b.packets = append(b.packets, rec)
	case elsewhere:
		c.forward(rec)
	default:
		atomic.AddUint64(&r.counters.Foreign, 1) // clients also try the addresses of their peers
	}
}

// orFormer returns the destination of an endpoint, given that by the present planet.
func (c *conn) orFormer(present destination, to netip.AddrPort) destination {
	if present != foreign {
		return present
	}
	return c.former.destinationOf(c.relay.o.Root, to)
}

// forward sends a packet to another root.
func (c *conn) forward(rec record) {
	r := c.relay
	if c.others == nil {
		socket, err := r.o.listenUDP()
		if err != nil {
			r.o.Logger.Debug("no socket to other roots for a TCP device", "error", err)
			return
		}
		c.others = socket
		r.ending.Go(func() { c.answers(socket) })
	}
	if _, err := c.others.WriteToUDPAddrPort(rec.packet, rec.to); err == nil {
		atomic.AddUint64(&r.counters.Forwarded, 1)
	}
}

// answers passes packets of other roots to the client.
func (c *conn) answers(socket PacketConn) {
	r := c.relay
	b := make([]byte, 2048) // larger packets come in fragments
	for {
		n, from, err := socket.ReadFromUDPAddrPort(b)
		if err != nil {
			return
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		isOtherRoot := c.orFormer(destinationOf(r.o.Planet(), r.o.Root, from), from) == elsewhere
		if n >= minPacket && isOtherRoot && c.queue(from, b[:n]) {
			c.wake()
		}
	}
}

// queue adds a packet for the client. It returns false if the queue is full.
func (c *conn) queue(from netip.AddrPort, packet []byte) bool {
	r := c.relay
	if !c.reserve(int64(recordHead + addressLen + len(packet))) {
		return false
	}
	c.mu.Lock()
	if c.out == nil {
		c.out = *buffers.Get().(*[]byte)
	}
	c.out = appendPacket(c.out, from, packet)
	c.mu.Unlock()
	atomic.AddUint64(&r.counters.Sent, 1)
	return true
}

// wake starts the writing goroutine if records are queued.
func (c *conn) wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.writing && !c.muted && len(c.out) > 0 {
		c.writing = true
		go c.write()
	}
}

// write writes until the queue is empty, or the connection is handed over.
func (c *conn) write() {
	for {
		c.mu.Lock()
		b, loose := c.out, c.loose
		c.writing = len(b) > 0 && !c.muted
		if !c.writing {
			c.mu.Unlock()
			return
		}
		c.out, c.loose = nil, 0
		c.mu.Unlock()
		if written := c.writeAll(b); written < len(b) {
			c.mu.Lock()
			c.out, c.loose, c.written, c.writing = append(b, c.out...), loose, written, false
			c.mu.Unlock()
			return
		}
		if cap(b) <= keptBuffer {
			b = b[:0]
			buffers.Put(&b)
		}
	}
}

// writeAll returns len(b), unless a handover interrupts it.
func (c *conn) writeAll(b []byte) (written int) {
	for part := range slices.Chunk(b, writeSize) {
		if !c.mayWrite() {
			return written
		}
		n, err := c.stream.Write(part)
		if err != nil && !c.mayWrite() {
			return written + n
		}
		if err != nil {
			_ = c.stream.Close() // ends the reader
		}
		c.release(int64(len(part)))
		written += len(part)
	}
	return written
}

// mayWrite sets the deadline of the next write. It returns false if another relay writes to the client.
func (c *conn) mayWrite() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.muted {
		_ = c.stream.SetWriteDeadline(time.Now().Add(writeTime))
	}
	return !c.muted
}
