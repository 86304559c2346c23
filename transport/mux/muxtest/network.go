// Package muxtest provides TCP in memory, with delay and cut links, for tests in virtual time.
package muxtest

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rootd/rootd/transport/mux"
)

// Network is TCP in memory, for tests: hosts with addresses, connections with latency, and links that can be cut in either
// direction. Data sent into a cut link waits until the link heals. After 15 seconds the connection breaks at both ends, as with the
// TCP settings of package mux.
//
// It starts no goroutines and uses only package time, so it works in a testing/synctest bubble.
type Network struct {
	mu        sync.Mutex // guards everything, also in the connections
	listeners map[netip.AddrPort]*openPort
	conns     map[*memConn]struct{}
	delay     func(from, to netip.Addr) time.Duration
	observe   func(from, to netip.AddrPort, data []byte)         // may be nil
	queue     func(from, to netip.Addr, bytes int) time.Duration // may be nil
	window    int                                                // bytes under way in one direction before a write blocks
	cuts      map[link]time.Time                                 // start of each cut
	blocked   map[netip.Addr]bool
	port      uint16 // last automatically chosen port
}

type link struct{ from, to netip.Addr }

// NewNetwork returns a network without hosts and latency.
func NewNetwork() *Network {
	return &Network{
		listeners: map[netip.AddrPort]*openPort{},
		conns:     map[*memConn]struct{}{},
		delay:     func(_, _ netip.Addr) time.Duration { return 0 },
		cuts:      map[link]time.Time{},
		blocked:   map[netip.Addr]bool{},
		window:    256 << 10,
	}
}

// SetDelay sets a function that returns the delay of each write. The order of writes is kept. The function runs with the network
// locked.
func (n *Network) SetDelay(f func(from, to netip.Addr) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = f
}

// SetBandwidth sets how many bytes may be under way in one direction of a connection, and a function that returns how long a write
// waits for its links. That time is added to the delay. The function runs with the network locked.
func (n *Network) SetBandwidth(window int, queue func(from, to netip.Addr, bytes int) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.window, n.queue = window, queue
}

// SetObserver sets a function that sees all data that is sent. It runs with the network locked, and must not keep the data.
func (n *Network) SetObserver(f func(from, to netip.AddrPort, data []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.observe = f
}

// Lossy returns a function for SetDelay: the base delay, plus the time of a TCP retransmission for the given share (0 to 1) of
// writes. Equal seeds give equal results.
func Lossy(seed uint64, share float64, base func(from, to netip.Addr) time.Duration) func(from, to netip.Addr) time.Duration {
	const rto = 200 * time.Millisecond
	r := rand.New(rand.NewPCG(seed, seed))
	return func(from, to netip.Addr) time.Duration {
		once := base(from, to)
		d := once
		for again := rto + 2*once; r.Float64() < share && d < mux.UserTimeout; again *= 2 {
			d += again
		}
		return d
	}
}

// Cut blocks data from one host to another. Data that is already under way still arrives.
func (n *Network) Cut(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l, began := link{from, to}, time.Now()
	if _, ok := n.cuts[l]; ok {
		return
	}
	n.cuts[l] = began
	time.AfterFunc(mux.UserTimeout, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.cuts[l].Equal(began) { // otherwise it healed, and was possibly cut again
			n.fail(syscall.ETIMEDOUT, func(c *memConn) bool { return c.between(from, to) })
		}
	})
}

// Heal undoes Cut. Waiting data arrives.
func (n *Network) Heal(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.cuts, link{from, to})
	for c := range n.conns {
		if c.between(from, to) {
			c.changed.Broadcast()
		}
	}
}

// Reset simulates the death of a host's process: its ports close and its connections break immediately. New ones can be opened
// afterwards.
func (n *Network) Reset(host netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fail(syscall.ECONNRESET, func(c *memConn) bool { return c.local.Addr() == host || c.remote.Addr() == host })
	for at, l := range n.listeners {
		if at.Addr() == host {
			l.end()
		}
	}
}

// Block simulates a firewall that drops what arrives at the listeners of a host. The connections that the host opens still work.
func (n *Network) Block(host netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[host] = true
	isListening := func(at netip.AddrPort) bool { return at.Addr() == host && n.listeners[at] != nil }
	n.fail(syscall.ETIMEDOUT, func(c *memConn) bool { return isListening(c.local) || isListening(c.remote) })
}

// fail breaks connections at both ends. The network is locked.
func (n *Network) fail(err error, which func(*memConn) bool) {
	for c := range n.conns {
		if which(c) && c.broken == nil {
			c.broken, c.other.broken = err, err
			c.changed.Broadcast()
		}
	}
}

func (n *Network) Host(a netip.Addr) *Host { return &Host{n, a} }

// Host is a machine of a [Network].
type Host struct {
	net  *Network
	addr netip.Addr
}

// Listen opens a port; 0 chooses a free one.
func (h *Host) Listen(port uint16) (net.Listener, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == 0 {
		port = n.freePort()
	}
	p := &openPort{net: n, at: netip.AddrPortFrom(h.addr, port), queue: make(chan *memConn, 128)}
	if n.listeners[p.at] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: p.Addr(), Err: syscall.EADDRINUSE}
	}
	n.listeners[p.at] = p
	return p.listen(), nil
}

// Dial connects to an address (host:port). It takes one round trip, and waits while the link is cut.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	h.net.mu.Lock()
	wait := h.net.delay(h.addr, to.Addr()) + h.net.delay(to.Addr(), h.addr)
	h.net.mu.Unlock()
	for {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(wait):
			var c *memConn
			if c, err = h.net.connect(h.addr, to); c != nil {
				return c, nil
			}
		}
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
		}
		wait = time.Second // the link is cut: TCP tries again
	}
}

func (n *Network) freePort() uint16 {
	n.port = max(n.port+1, 32768)
	return n.port
}

// connect creates a connection to a listener. It returns neither a connection nor an error if the link is cut.
func (n *Network) connect(from netip.Addr, to netip.AddrPort) (*memConn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, out := n.cuts[link{from, to.Addr()}]
	_, back := n.cuts[link{to.Addr(), from}]
	if out || back || n.blocked[to.Addr()] {
		return nil, nil
	}
	l := n.listeners[to]
	if l == nil || len(l.queue) == cap(l.queue) {
		return nil, syscall.ECONNREFUSED
	}
	at, changed := netip.AddrPortFrom(from, n.freePort()), sync.NewCond(&n.mu)
	a := &memConn{net: n, local: at, remote: to, changed: changed}
	b := &memConn{net: n, local: to, remote: at, changed: changed, other: a}
	a.other = b
	n.conns[a], n.conns[b] = struct{}{}, struct{}{}
	l.queue <- b
	return a, nil
}

// segment is a part of a stream.
type segment struct {
	data     []byte // empty: the stream ends here
	sent, at time.Time
}

// memConn is one end of a connection in memory.
type memConn struct {
	net           *Network
	local, remote netip.AddrPort
	other         *memConn
	changed       *sync.Cond // of both ends

	in              []segment // not read yet
	size            int       // bytes in these segments
	readBy, writeBy time.Time // deadlines; zero: none
	broken          error
	closed          bool
}

// between reports whether the connection uses a link, for data or acknowledgements.
func (c *memConn) between(from, to netip.Addr) bool {
	a, b := c.local.Addr(), c.remote.Addr()
	return a == from && b == to || a == to && b == from
}

func (c *memConn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		if err := c.usable(c.readBy); err != nil || len(b) == 0 {
			return 0, err
		}
		cut, isCut := c.net.cuts[link{c.remote.Addr(), c.local.Addr()}]
		switch {
		case len(c.in) == 0, isCut && !c.in[0].sent.Before(cut):
			c.await(c.readBy)
		case c.in[0].at.After(time.Now()):
			c.await(c.readBy, c.in[0].at)
		case len(c.in[0].data) == 0:
			return 0, io.EOF
		default:
			n := copy(b, c.in[0].data)
			if c.in[0].data = c.in[0].data[n:]; len(c.in[0].data) == 0 {
				c.in = c.in[1:]
			}
			c.size -= n
			c.changed.Broadcast() // there is room for a writer
			return n, nil
		}
	}
}

// Write sends data and blocks while too much is under way.
func (c *memConn) Write(b []byte) (n int, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for n < len(b) {
		if err := c.usable(c.writeBy); err != nil {
			return n, err
		}
		if c.other.closed {
			return n, syscall.EPIPE
		}
		if k := min(len(b)-n, c.net.window-c.other.size); k > 0 {
			c.send(b[n : n+k])
			n += k
		} else {
			c.await(c.writeBy)
		}
	}
	return n, nil
}

func (c *memConn) send(data []byte) {
	if c.net.observe != nil {
		c.net.observe(c.local, c.remote, data)
	}
	now, to := time.Now(), c.other
	at := now.Add(c.net.delay(c.local.Addr(), c.remote.Addr()))
	if c.net.queue != nil {
		at = at.Add(c.net.queue(c.local.Addr(), c.remote.Addr(), len(data)))
	}
	if n := len(to.in); n > 0 && to.in[n-1].at.After(at) {
		at = to.in[n-1].at
	}
	to.in = append(to.in, segment{slices.Clone(data), now, at})
	to.size += len(data)
	c.changed.Broadcast()
}

// usable returns why the connection cannot be used with a deadline.
func (c *memConn) usable(by time.Time) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case !by.IsZero() && !time.Now().Before(by):
		return os.ErrDeadlineExceeded
	}
	return c.broken
}

// await returns when the connection changes, or at one of the times that are not zero.
func (c *memConn) await(times ...time.Time) {
	for _, at := range times {
		if !at.IsZero() {
			defer time.AfterFunc(time.Until(at), func() {
				c.net.mu.Lock()
				defer c.net.mu.Unlock()
				c.changed.Broadcast()
			}).Stop()
		}
	}
	c.changed.Wait()
}

// Close sends the end of the stream. Later writes of the other side fail.
func (c *memConn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	delete(c.net.conns, c)
	c.send(nil)
	return nil
}

func (c *memConn) LocalAddr() net.Addr                { return net.TCPAddrFromAddrPort(c.local) }
func (c *memConn) RemoteAddr() net.Addr               { return net.TCPAddrFromAddrPort(c.remote) }
func (c *memConn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.readBy, &c.writeBy) }
func (c *memConn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.readBy) }
func (c *memConn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writeBy) }

func (c *memConn) setDeadline(t time.Time, all ...*time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for _, by := range all {
		*by = t
	}
	c.changed.Broadcast()
	return nil
}
