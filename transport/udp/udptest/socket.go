package udptest

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/udp"
)

// socket is a socket of a Network. It exists while one of its descriptors is open.
type socket struct {
	net       *Network
	local     netip.AddrPort
	reusePort bool
	noWait    bool
	limit     int           // datagrams in queue
	wake      chan struct{} // makes a waiting reader try again

	// Guarded by net.mu.
	underWay    flights
	queue       []*datagram // that have arrived
	descriptors int
	stats       udp.Stats
}

// open returns a new descriptor. The network is locked.
func (s *socket) open() *memConn {
	s.descriptors++
	return &memConn{socket: s, done: make(chan struct{})}
}

// limitBuffer does nothing for 0 bytes. The network is locked.
func (s *socket) limitBuffer(bytes int) {
	if bytes > 0 && s.stats.RecvBuffer > bytes {
		s.stats.RecvBuffer, s.limit = bytes, max(1, bytes/memDatagram)
	}
}

// push sends a datagram on its way to the socket. The network is locked.
func (s *socket) push(d *datagram, delay time.Duration) {
	now := s.net.now()
	s.admit(now) // or a socket that nobody reads would keep all datagrams
	s.underWay.push(flight{at: now + delay, number: s.net.sent, datagram: d})
	if s.underWay[0].datagram == d {
		s.wakeReader()
	}
}

// admit moves the datagrams that have arrived to the queue, as far as there is room. The network is locked.
func (s *socket) admit(now time.Duration) {
	for len(s.underWay) > 0 && s.underWay[0].at <= now {
		d := s.underWay.pop()
		if len(s.queue) < s.limit {
			s.queue = append(s.queue, d)
		} else {
			s.stats.Overflowed++
			s.net.spare.put(d)
		}
	}
}

func (s *socket) wakeReader() {
	select {
	case s.wake <- struct{}{}:
	default: // it tries again anyway
	}
}

// memConn is a descriptor of a socket.
type memConn struct {
	*socket
	done  chan struct{}              // closed when it stops reading
	timer atomic.Pointer[time.Timer] // of the last wait, for the next one

	// Guarded by net.mu.
	deadline time.Time
	stopped  bool // it reads no more
	closed   bool
}

// Duplicate returns a second descriptor of a socket of a [Network], as a process inherits it. Only one of them may read at a time.
func Duplicate(of udp.Conn) udp.Conn {
	c := of.(*memConn)
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.open()
}

// IsOpen reports whether a descriptor of a socket of a [Network] has not been closed.
func IsOpen(of udp.Conn) bool {
	c := of.(*memConn)
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return !c.closed
}

// StopReading is [udp.StopReading] for a socket of a [Network]. It does not wait for the reader.
func StopReading(of udp.Conn) {
	c := of.(*memConn)
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.stopReading()
}

func (c *memConn) stopReading() {
	if !c.stopped {
		c.stopped = true
		close(c.done)
	}
}

func (c *memConn) Read(batch []udp.Message) (int, error) {
	if len(batch) == 0 {
		return 0, nil
	}
	for {
		n, next, err := c.take(batch)
		if n > 0 || err != nil || c.noWait {
			return n, err
		}
		c.wait(next)
	}
}

// take moves datagrams that have arrived to batch. If there are none, it returns when to try again; the zero time means:
// when woken.
func (c *memConn) take(batch []udp.Message) (n int, next time.Time, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	now := time.Now()
	switch {
	case c.stopped:
		return 0, next, net.ErrClosed
	case !c.deadline.IsZero() && !now.Before(c.deadline):
		return 0, next, os.ErrDeadlineExceeded
	}
	c.admit(c.net.now())
	n = min(len(batch), len(c.queue))
	for i, f := range c.queue[:n] {
		m := &batch[i]
		m.N, m.Addr, m.Local = copy(m.Buf, f.payload), f.from, c.local.Addr()
		if m.N < len(f.payload) {
			c.stats.Truncated++
			m.N = 0
		}
		c.net.spare.put(f)
	}
	clear(c.queue[:n])
	if n == len(c.queue) {
		c.queue = c.queue[:0] // keeps its memory
	} else {
		c.queue = c.queue[n:]
	}
	next = c.deadline
	if len(c.underWay) > 0 {
		if at := c.net.began.Add(c.underWay[0].at); next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return n, next, nil
}

// wait returns when a reader should try again.
func (c *memConn) wait(until time.Time) {
	var expired <-chan time.Time
	if !until.IsZero() {
		t := c.timer.Swap(nil)
		if t == nil {
			t = time.NewTimer(time.Until(until))
		} else {
			t.Reset(time.Until(until))
		}
		defer c.timer.Store(t)
		defer t.Stop()
		expired = t.C
	}
	select {
	case <-c.wake:
	case <-expired:
	case <-c.done:
	}
}

func (c *memConn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.deadline = t
	c.wakeReader()
	return nil
}

func (c *memConn) LocalAddr() netip.AddrPort { return c.local }

func (c *memConn) Stats() udp.Stats {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.admit(c.net.now())
	stats := c.stats
	stats.Waiting = len(c.queue) * stats.RecvBuffer / c.limit
	return stats
}

func (c *memConn) Close() error {
	n := c.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	c.stopReading()
	c.descriptors--
	if c.descriptors == 0 {
		c.underWay, c.queue = nil, nil
		n.socks[c.local] = slices.DeleteFunc(n.socks[c.local], func(other *socket) bool { return other == c.socket })
	}
	return nil
}

func (c *memConn) NewSender(int) udp.Sender { return (*memSender)(c) }

// memSender sends at once and has no state.
type memSender memConn

func (s *memSender) Write(batch []udp.Message) (sent int, err error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.closed {
		return 0, net.ErrClosed
	}
	for i := range batch {
		m := &batch[i]
		if s.net.send(s.local, plainAddr(m.Addr), m.Buf[:m.N]) {
			sent++
		} else {
			s.stats.Rejected++
		}
	}
	return sent, nil
}
