// Package udptest provides UDP in memory, with delay, loss and cut links, for tests in virtual time.
package udptest

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rootd/rootd/transport/udp"
)

// Fate describes how a [Network] handles one datagram.
type Fate struct {
	Drop  bool
	Delay time.Duration // from Write until it can be read; 0 means at once
	Extra int           // further copies that arrive with it
}

// FateFunc decides what happens to one datagram. It must not change or keep the payload. It runs while the network is
// locked, in the order of the writes, so it must not call the network.
type FateFunc func(from, to netip.AddrPort, payload []byte) Fate

// Network is UDP in memory, for tests. An address exists while a socket listens on it. There is no NAT and no
// fragmentation. By default every datagram arrives at once and in order; a [FateFunc] changes that.
//
// It starts no goroutines and uses only package time as its clock, so it works in a testing/synctest bubble, where delays
// take no real time. Sockets belong to the bubble in which they were opened. A socket holds up to 1024 datagrams, including
// delayed ones, or as many as Options.RecvBuffer allows, and drops the rest.
//
// One mutex protects everything, so it is not for benchmarks.
type Network struct {
	mu    sync.Mutex // guards everything below and the queues of all sockets
	socks map[netip.AddrPort][]*memConn
	fate  FateFunc
	cuts  map[[2]netip.Addr]struct{} // both directions of every cut pair
	port  uint16                     // last port chosen for port 0
}

const (
	memQueue     = 1024  // datagrams
	memDatagram  = 2048  // bytes of RecvBuffer that a datagram counts for, whatever its length
	memMaxLen    = 65507 // bytes: what fits IPv4
	memFirstPort = 32768
)

// NewNetwork returns a network without sockets that delivers everything.
func NewNetwork() *Network {
	return &Network{
		socks: make(map[netip.AddrPort][]*memConn),
		cuts:  make(map[[2]netip.Addr]struct{}),
	}
}

// SetFate sets the function that decides about all further datagrams; nil removes it. Datagrams under way are not
// affected.
func (n *Network) SetFate(f FateFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fate = f
}

// Lossy returns a FateFunc that drops the given share (0 to 1) of all datagrams and delays the others by delay and a
// random part of jitter, which may reorder them. The same seed gives the same decisions.
func Lossy(seed uint64, share float64, delay, jitter time.Duration) FateFunc {
	r := rand.New(rand.NewPCG(seed, seed))
	return func(_, _ netip.AddrPort, _ []byte) Fate {
		f := Fate{Drop: r.Float64() < share, Delay: delay}
		if jitter > 0 {
			f.Delay += time.Duration(r.Int64N(int64(jitter)))
		}
		return f
	}
}

// Cut blocks all traffic between hosts a and b. Datagrams under way still arrive.
func (n *Network) Cut(a, b netip.Addr) {
	n.CutOneWay(a, b)
	n.CutOneWay(b, a)
}

// CutOneWay blocks all traffic from one host to another.
func (n *Network) CutOneWay(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]netip.Addr{from, to}] = struct{}{}
}

// Heal undoes Cut and CutOneWay.
func (n *Network) Heal(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.cuts, [2]netip.Addr{a, b})
	delete(n.cuts, [2]netip.Addr{b, a})
}

// Listen opens a socket on addr, as [udp.Listen] does on a real network. The wildcard address is not supported,
// because hosts have only one address here.
func (n *Network) Listen(addr netip.AddrPort, o udp.Options) (udp.Conn, error) {
	addr = plainAddr(addr)
	if !addr.Addr().IsValid() || addr.Addr().IsUnspecified() {
		return nil, udp.ListenError(addr, errors.New("the network in memory needs an address, not the wildcard"))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if addr.Port() == 0 {
		addr = n.freePort(addr.Addr())
	}
	for _, other := range n.socks[addr] {
		if !o.ReusePort || !other.reusePort {
			return nil, udp.ListenError(addr, syscall.EADDRINUSE)
		}
	}
	c := &memConn{
		net: n, local: addr, reusePort: o.ReusePort, noWait: o.NoWait, limit: memQueue,
		wake: make(chan struct{}, 1), done: make(chan struct{}),
		stats: udp.Stats{RecvBuffer: o.RecvBuffer, SendBuffer: o.SendBuffer},
	}
	if o.RecvBuffer > 0 {
		c.limit = max(1, o.RecvBuffer/memDatagram)
	}
	n.socks[addr] = append(n.socks[addr], c)
	return c, nil
}

// plainAddr converts an address to the form that real sockets report.
func plainAddr(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// freePort returns an unused port of a. The network is locked.
func (n *Network) freePort(a netip.Addr) netip.AddrPort {
	for {
		n.port = max(n.port+1, memFirstPort)
		if ap := netip.AddrPortFrom(a, n.port); len(n.socks[ap]) == 0 {
			return ap
		}
	}
}

// send accepts one datagram. It returns false if the datagram is invalid, not if it is lost later. The network is locked.
func (n *Network) send(from, to netip.AddrPort, payload []byte) bool {
	if !to.Addr().IsValid() || to.Port() == 0 || to.Addr().Is4() != from.Addr().Is4() || len(payload) > memMaxLen {
		return false
	}
	if _, cut := n.cuts[[2]netip.Addr{from.Addr(), to.Addr()}]; cut {
		return true
	}
	var f Fate
	if n.fate != nil {
		f = n.fate(from, to, payload)
	}
	socks := n.socks[to]
	if f.Drop || len(socks) == 0 {
		return true
	}
	c := socks[spread(from, len(socks))]
	for range 1 + f.Extra {
		c.push(flight{at: time.Now().Add(f.Delay), from: from, payload: slices.Clone(payload)})
	}
	return true
}

// spread chooses one of n sockets that share an address, like the kernel: always the same one for a sender.
func spread(from netip.AddrPort, n int) int {
	h := uint64(from.Port())
	for _, b := range from.Addr().As16() {
		h = (h ^ uint64(b)) * 0x100000001b3
	}
	return int((h ^ h>>32) % uint64(n))
}

// memConn is a socket of a Network.
type memConn struct {
	net       *Network
	local     netip.AddrPort
	reusePort bool
	noWait    bool
	limit     int           // datagrams in queue
	wake      chan struct{} // makes a waiting reader try again
	done      chan struct{} // closed by Close

	// Guarded by net.mu.
	queue    []flight // by arrival
	deadline time.Time
	closed   bool
	stats    udp.Stats
}

// push queues a datagram if there is room, behind those that arrive no later. The network is locked.
func (c *memConn) push(f flight) {
	if len(c.queue) >= c.limit {
		c.stats.Overflowed++
		return
	}
	i := len(c.queue)
	for i > 0 && c.queue[i-1].at.After(f.at) {
		i--
	}
	c.queue = slices.Insert(c.queue, i, f)
	c.wakeReader()
}

func (c *memConn) wakeReader() {
	select {
	case c.wake <- struct{}{}:
	default: // it tries again anyway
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
		if err := c.wait(next); err != nil {
			return 0, err
		}
	}
}

// take moves datagrams that have arrived to batch. If there are none, it returns when to try again; the zero time means:
// when woken.
func (c *memConn) take(batch []udp.Message) (n int, next time.Time, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	now := time.Now()
	switch {
	case c.closed:
		return 0, next, net.ErrClosed
	case !c.deadline.IsZero() && !now.Before(c.deadline):
		return 0, next, os.ErrDeadlineExceeded
	}
	for n < min(len(batch), len(c.queue)) && !c.queue[n].at.After(now) {
		f, m := &c.queue[n], &batch[n]
		m.N, m.Addr, m.Local = copy(m.Buf, f.payload), f.from, c.local.Addr()
		if m.N < len(f.payload) {
			c.stats.Truncated++
			m.N = 0
		}
		n++
	}
	c.queue = slices.Delete(c.queue, 0, n)
	next = c.deadline
	if len(c.queue) > 0 && (next.IsZero() || c.queue[0].at.Before(next)) {
		next = c.queue[0].at
	}
	return n, next, nil
}

// wait returns when a reader should try again.
func (c *memConn) wait(until time.Time) error {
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
		return net.ErrClosed
	}
	return nil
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
	return c.stats
}

func (c *memConn) Close() error {
	n := c.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed, c.queue = true, nil
	close(c.done)
	n.socks[c.local] = slices.DeleteFunc(n.socks[c.local], func(other *memConn) bool { return other == c })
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
	from    netip.AddrPort
	payload []byte
}
