package udptest

import (
	"cmp"
	"container/heap"
	"net"
	"net/netip"
	"os"
	"slices"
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
	queue       []*flight // that have arrived
	descriptors int
	stats       udp.Stats
}

// open returns a new descriptor. The network is locked.
func (s *socket) open() *memConn {
	s.descriptors++
	return &memConn{socket: s, done: make(chan struct{})}
}

// push sends a datagram on its way to the socket. The network is locked.
func (s *socket) push(f *flight) {
	s.admit(time.Now()) // or a socket that nobody reads would keep all datagrams
	heap.Push(&s.underWay, f)
	if s.underWay[0] == f {
		s.wakeReader()
	}
}

// admit moves the datagrams that have arrived to the queue, as far as there is room. The network is locked.
func (s *socket) admit(now time.Time) {
	for len(s.underWay) > 0 && !s.underWay[0].at.After(now) {
		f := heap.Pop(&s.underWay).(*flight)
		if len(s.queue) < s.limit {
			s.queue = append(s.queue, f)
		} else {
			s.stats.Overflowed++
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
	done chan struct{} // closed when it stops reading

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
	c.admit(now)
	n = min(len(batch), len(c.queue))
	for i, f := range c.queue[:n] {
		m := &batch[i]
		m.N, m.Addr, m.Local = copy(m.Buf, f.payload), f.from, c.local.Addr()
		if m.N < len(f.payload) {
			c.stats.Truncated++
			m.N = 0
		}
	}
	clear(c.queue[:n])
	c.queue = c.queue[n:]
	next = c.deadline
	if len(c.underWay) > 0 && (next.IsZero() || c.underWay[0].at.Before(next)) {
		next = c.underWay[0].at
	}
	return n, next, nil
}

// wait returns when a reader should try again.
func (c *memConn) wait(until time.Time) {
	var expired <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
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
	c.admit(time.Now())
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

// flight is a datagram between Write and Read.
type flight struct {
	at      time.Time // of arrival
	number  uint64    // keeps the order of those that arrive together
	from    netip.AddrPort
	payload []byte
}

// flights is a heap, with the next to arrive first.
type flights []*flight

func (h flights) Len() int { return len(h) }

func (h flights) Less(i, j int) bool {
	return cmp.Or(h[i].at.Compare(h[j].at), cmp.Compare(h[i].number, h[j].number)) < 0
}

func (h flights) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

func (h *flights) Push(f any) { *h = append(*h, f.(*flight)) }

func (h *flights) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return f
}
