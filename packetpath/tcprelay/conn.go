package tcprelay

import (
	"net"
	"net/netip"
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

	// Used by the reading goroutine only.
	greeted bool
	planet  *vl1.World     // of the last packet
	to      netip.AddrPort // of the last packet
	dest    destination    // cached result of destinationOf(planet, to)
	others  *net.UDPConn   // to other roots; nil: not used yet

	mu      sync.Mutex // guards the following
	out     []byte     // records that are queued for the client
	writing bool       // the writing goroutine is running
}

// serve reads until the connection ends.
func (c *conn) serve() {
	r := c.relay
	defer r.ending.Done()
	defer r.remove(c)
	defer func() { _ = c.stream.Close() }()
	if err := c.read(); err != nil {
		atomic.AddUint64(&r.counters.Invalid, 1)
	}
	if c.others != nil {
		_ = c.others.Close()
	}
}

// read reads records. An error means that the client is not a ZeroTier client.
func (c *conn) read() error {
	_ = c.stream.SetReadDeadline(time.Now().Add(greetingTime))
	for first := true; ; first = false {
		n, err := c.stream.Read(c.head[:])
		if err != nil {
			return nil
		}
		if first && c.head[0] == tlsHandshake && c.relay.o.Web != nil {
			return c.serveWeb(c.head[:n])
		}
		if first && !c.becomes(deviceKind) {
			return nil
		}
		b := chunks.Get().(*chunk)
		copy(b.buf[:], c.head[:n])
		for n > 0 {
			more, err := c.stream.Read(b.buf[n:])
			if err != nil {
				return nil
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
		_ = c.stream.SetReadDeadline(time.Now().Add(r.o.Limits.Idle))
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
		c.planet, c.to, c.dest = planet, rec.to, destinationOf(planet, r.o.Root, rec.to)
	}
	switch c.dest {
	case here:
		b.packets = append(b.packets, rec)
	case elsewhere:
		c.forward(rec)
	default:
		atomic.AddUint64(&r.counters.Foreign, 1) // clients also try the addresses of their peers
	}
}

// forward sends a packet to another root.
func (c *conn) forward(rec record) {
	r := c.relay
	if c.others == nil {
		socket, err := net.ListenUDP("udp4", nil)
		if err != nil {
			r.o.Logger.Debug("no socket to other roots for a TCP client", "error", err)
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
func (c *conn) answers(socket *net.UDPConn) {
	r := c.relay
	b := make([]byte, 2048) // larger packets come in fragments
	for {
		n, from, err := socket.ReadFromUDPAddrPort(b)
		if err != nil {
			return
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		if n >= minPacket && destinationOf(r.o.Planet(), r.o.Root, from) == elsewhere && c.queue(from, b[:n]) {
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
	if !c.writing && len(c.out) > 0 {
		c.writing = true
		go c.write()
	}
}

// write writes until the queue is empty.
func (c *conn) write() {
	for {
		c.mu.Lock()
		b := c.out
		c.out, c.writing = nil, len(b) > 0
		c.mu.Unlock()
		if len(b) == 0 {
			return
		}
		for part := range slices.Chunk(b, writeSize) {
			_ = c.stream.SetWriteDeadline(time.Now().Add(writeTime))
			if _, err := c.stream.Write(part); err != nil {
				_ = c.stream.Close() // ends the reader
			}
			c.release(int64(len(part)))
		}
		if cap(b) <= keptBuffer {
			b = b[:0]
			buffers.Put(&b)
		}
	}
}
