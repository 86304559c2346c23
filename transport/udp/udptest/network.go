// Package udptest provides UDP in memory, with delay, loss and cut links, for tests in virtual time.
package udptest

import (
	"errors"
	"math/rand/v2"
	"net/netip"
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

// SinkFunc takes a datagram for an address without a socket, which is to arrive after a delay. It must not keep the payload. It runs while
// the network is locked.
type SinkFunc func(from, to netip.AddrPort, payload []byte, delay time.Duration)

// Network is UDP in memory, for tests. An address exists while a socket listens on it. There is no NAT and no
// fragmentation. By default every datagram arrives at once and in order; a [FateFunc] changes that.
//
// It starts no goroutines and uses only package time as its clock, so it works in a testing/synctest bubble, where delays
// take no real time. Sockets belong to the bubble in which they were opened. A socket holds up to 1024 datagrams that have
// arrived, or as many as Options.RecvBuffer allows, and drops the rest.
//
// One mutex protects everything, so it is not for benchmarks.
type Network struct {
	mu    sync.Mutex // guards everything below and the queues of all sockets
	socks map[netip.AddrPort][]*socket
	fate  FateFunc
	sink  SinkFunc
	sent  uint64                     // datagrams so far
	cuts  map[[2]netip.Addr]struct{} // both directions of every cut pair
	port  uint16                     // last port chosen for port 0
	began time.Time                  // see now
	spare spareDatagrams

	mostBuffer int // bytes; 0: no limit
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
		socks: make(map[netip.AddrPort][]*socket),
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

// SetSink sets the function that takes the datagrams for addresses without a socket. With [Network.Inject], it lets one goroutine stand
// for very many hosts.
func (n *Network) SetSink(f SinkFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sink = f
}

// LimitBuffers makes the receive buffers of all present and future sockets at most some bytes large.
func (n *Network) LimitBuffers(bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mostBuffer = bytes
	for _, socks := range n.socks {
		for _, s := range socks {
			s.limitBuffer(bytes)
		}
	}
}

// Inject sends a datagram from an address that needs no socket.
func (n *Network) Inject(from, to netip.AddrPort, payload []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.send(from, plainAddr(to), payload)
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
	s := &socket{
		net: n, local: addr, reusePort: o.ReusePort, noWait: o.NoWait, limit: memQueue, wake: make(chan struct{}, 1),
		stats: udp.Stats{RecvBuffer: o.RecvBuffer, SendBuffer: o.SendBuffer},
	}
	if o.RecvBuffer > 0 {
		s.limit = max(1, o.RecvBuffer/memDatagram)
	}
	s.limitBuffer(n.mostBuffer)
	n.socks[addr] = append(n.socks[addr], s)
	return s.open(), nil
}

// now returns the time since the first call. The network is locked.
func (n *Network) now() time.Duration {
	if n.began.IsZero() {
		n.began = time.Now()
	}
	return time.Since(n.began)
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
	if f.Drop {
		return true
	}
	socks := n.socks[to]
	for range 1 + f.Extra {
		n.sent++
		if len(socks) > 0 {
			socks[spread(from, len(socks))].push(n.spare.get(from, payload), f.Delay)
		} else if n.sink != nil {
			n.sink(from, to, payload, f.Delay)
		}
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
