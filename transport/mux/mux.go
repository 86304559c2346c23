package mux

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/wait"
)

// Options are the options of a [Mux]. The first five are required; for the others 0 means the default.
type Options struct {
	Keychain *pki.Keychain
	Verifier *pki.Verifier
	Listener net.Listener                                                // from [ListenTCP]; closed by Run
	Dial     func(ctx context.Context, address string) (net.Conn, error) // [DialTCP], except in tests
	Logger   *slog.Logger

	// Superseded is called when a peer with a certificate of a newer epoch of the cluster connects, which means that this member's
	// epoch is over. It may be nil. Any goroutine may call it, more than once, and it must not block.
	Superseded func(pki.Peer)

	HandshakeTimeout       time.Duration // 10 s: until the greeting, and for Dial without a deadline
	MaxHandshakesPerSource int           // 16 in progress per address
	MaxGuests              int           // 32 connections without client certificate
	MaxGuestsPerSource     int           // 4 per address
}

const maxHandshakes = 256 // in progress, from all addresses together

// Mux is the port of a member. The package comment describes its concurrency.
type Mux struct {
	o          Options
	count      counters
	handshakes quota
	guests     quota
	logLimit   throttle

	mu        sync.Mutex // guards the following fields
	closed    bool
	conns     map[*Conn]struct{} // open connections, including those in a handshake
	listeners map[Proto]*listener
}

// New returns a mux, which accepts connections only after Run.
func New(o Options) (*Mux, error) {
	if o.Keychain == nil || o.Verifier == nil || o.Listener == nil || o.Dial == nil || o.Logger == nil {
		return nil, errors.New("mux without keychain, verifier, listener, dialer or logger")
	}
	o.HandshakeTimeout = cmp.Or(o.HandshakeTimeout, 10*time.Second)
	return &Mux{
		o:          o,
		handshakes: quota{total: maxHandshakes, each: cmp.Or(o.MaxHandshakesPerSource, 16), held: map[string]int{}},
		guests:     quota{total: cmp.Or(o.MaxGuests, 32), each: cmp.Or(o.MaxGuestsPerSource, 4), held: map[string]int{}},
		logLimit:   throttle{last: map[logKey]time.Time{}},
		conns:      map[*Conn]struct{}{},
		listeners:  map[Proto]*listener{},
	}, nil
}

func (m *Mux) Addr() net.Addr { return m.o.Listener.Addr() }

// Self returns this member as other members see it.
func (m *Mux) Self() pki.Peer { return m.o.Keychain.Load().Credential.Self() }

// Listen returns the listener of a protocol, whose connections are [*Conn] values. Before Listen, and after the listener is closed,
// clients are refused with [ErrNotServed].
func (m *Mux) Listen(p Proto) (net.Listener, error) {
	if !p.known() {
		return nil, fmt.Errorf("listen for %q: no such protocol", p)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrClosed
	}
	if m.listeners[p] != nil {
		return nil, fmt.Errorf("listen for %s: the protocol already has a listener", p)
	}
	l := &listener{mux: m, proto: p, queue: make(chan *Conn, backlog), done: make(chan struct{})}
	m.listeners[p] = l
	return l, nil
}

const recheckEvery = time.Minute

// Run accepts connections until ctx ends. Then it closes all connections and the listener and returns nil. It returns an error only
// if the listener fails.
func (m *Mux) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer wg.Wait()
	defer m.shut()
	defer cancel()
	wg.Go(func() {
		<-ctx.Done()
		_ = m.o.Listener.Close()
	})
	wg.Go(func() {
		for wait.For(ctx, recheckEvery) {
			m.Recheck()
		}
	})
	backoff := wait.Backoff{First: 5 * time.Millisecond, Max: time.Second}
	var pause time.Duration
	for {
		raw, err := m.o.Listener.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = raw.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept connections on %v: %w", m.Addr(), err)
		case err != nil: // probably out of file descriptors, which is temporary
			if pause == 0 {
				m.o.Logger.Warn("connection not accepted", "error", err)
			}
			pause = backoff.Next(pause)
			wait.For(ctx, pause)
			continue
		}
		pause = 0
		m.count.accepted.Add(1)
		source := host(raw.RemoteAddr())
		if !m.handshakes.take(source) {
			m.count.refused[Busy].Add(1)
			_ = raw.Close()
			continue
		}
		wg.Go(func() {
			defer m.handshakes.release(source)
			m.serve(ctx, raw, source)
		})
	}
}

// shut closes all connections.
func (m *Mux) shut() {
	m.mu.Lock()
	m.closed = true
	conns := slices.Collect(maps.Keys(m.conns))
	listeners := slices.Collect(maps.Values(m.listeners))
	m.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close()
	}
	for _, c := range conns {
		c.cut()
	}
}

// CloseMember closes all connections with the member and returns their number. The verifier must already refuse the member,
// otherwise it reconnects.
func (m *Mux) CloseMember(id pki.MemberID) int {
	return m.cutWhere(func(p pki.Peer) bool { return p.ID == id })
}

// Recheck closes connections whose peer would now be refused, and returns their number.
func (m *Mux) Recheck() int {
	return m.cutWhere(func(p pki.Peer) bool { return m.o.Verifier.Recheck(p) != nil })
}

func (m *Mux) cutWhere(bad func(pki.Peer) bool) int {
	var conns []*Conn
	m.mu.Lock()
	for c := range m.conns {
		if c.peer.ID != 0 || c.peer.Operator != "" {
			conns = append(conns, c)
		}
	}
	m.mu.Unlock()
	n := 0
	for _, c := range conns {
		if bad(c.peer) {
			c.cut()
			n++
		}
	}
	m.count.cut.Add(uint64(n))
	return n
}

// register returns a connection that CloseMember, Recheck and shut can find. If the mux has stopped, it closes raw.
func (m *Mux) register(raw net.Conn, p Proto) (*Conn, error) {
	c := &Conn{raw: raw, proto: p}
	c.onClose = sync.OnceFunc(func() { m.forget(c) })
	m.mu.Lock()
	closed := m.closed
	if !closed {
		m.conns[c] = struct{}{}
	}
	m.mu.Unlock()
	if closed {
		_ = raw.Close()
		return nil, ErrClosed
	}
	return c, nil
}

// identify sets the peer of the connection with set. It returns false if the connection was closed.
func (m *Mux) identify(c *Conn, set func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, open := m.conns[c]
	if open {
		set()
	}
	return open
}

// forget reverses register.
func (m *Mux) forget(c *Conn) {
	m.mu.Lock()
	delete(m.conns, c)
	m.mu.Unlock()
	m.EndGuest(c)
}

// EndGuest takes a connection out of the limits for guests, after its client has proved who it is.
func (m *Mux) EndGuest(c *Conn) {
	m.mu.Lock()
	guest := c.guest
	c.guest = ""
	m.mu.Unlock()
	if guest != "" {
		m.guests.release(guest)
	}
}

func (m *Mux) listenerOf(p Proto) *listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p == Renew {
		p = RPC // its server restricts the calls
	}
	return m.listeners[p]
}

type netConn = net.Conn // keeps the embedded field unexported

// Conn is an established connection. One goroutine may read while another one writes.
type Conn struct {
	netConn          // *tls.Conn
	raw     net.Conn // the connection below TLS
	onClose func()   // may be called more than once

	// The following fields are written under Mux.mu before Accept or Dial return the connection.

	proto Proto
	peer  pki.Peer // zero for guests
	guest string   // source address of a guest, for its limit
}

// Peer returns the member at the other end. It returns false for a guest, which is a client of [Join], [Fleet] or [Progress].
func (c *Conn) Peer() (pki.Peer, bool) { return c.peer, c.peer.ID != 0 }

// Operator returns name and key hash of the operator at the other end, or false.
func (c *Conn) Operator() (name string, key [32]byte, ok bool) {
	return c.peer.Operator, c.peer.KeyHash, c.peer.Operator != ""
}

// Binding returns a secret that both ends of this connection have, and no other. Whoever signs it proves to be one of them.
func (c *Conn) Binding() ([]byte, error) {
	state := c.netConn.(*tls.Conn).ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32) // RFC 9266
}

func (c *Conn) Proto() Proto { return c.proto }

// Close closes the connection. It can take seconds to notify the other side.
func (c *Conn) Close() error {
	err := c.netConn.Close()
	c.onClose()
	return err
}

// cut closes the connection immediately, even while its owner uses it.
func (c *Conn) cut() {
	_ = c.raw.Close()
	c.onClose()
}

// PeerOf returns the member at the other end of a connection from Listen or Dial. It returns false for other connections and for
// guests.
func PeerOf(c net.Conn) (pki.Peer, bool) {
	if c, ok := c.(*Conn); ok {
		return c.Peer()
	}
	return pki.Peer{}, false
}

// host returns the address without the port.
func host(a net.Addr) string {
	h, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return h
}

// counters count handshakes and dials.
type counters struct {
	accepted, timeouts, notTLS, failed, cut, dialsFailed atomic.Uint64

	refused [codes]atomic.Uint64       // by Code
	served  [len(protos)]atomic.Uint64 // by index in protos
}

// Metrics holds the counters since the start and the current numbers of connections.
type Metrics struct {
	Accepted   uint64 // accepted TCP connections
	Timeouts   uint64 // handshakes that timed out
	NotTLS     uint64 // connections that did not speak TLS
	Failed     uint64 // handshakes that failed for other reasons: no common protocol or version, no certificate, disconnected
	Cut        uint64 // connections closed because their peer was removed or revoked
	DialFailed uint64

	RefusedBusy        uint64 // connections closed because there were too many
	RefusedUntrusted   uint64 // certificates not signed by a trusted CA
	RefusedNotAdmitted uint64 // certificates of removed members
	RefusedTime        uint64 // expired certificates, or not yet valid
	RefusedNotServed   uint64
	RefusedSuperseded  uint64 // certificates of an old epoch of the cluster

	Served     map[Proto]uint64 // connections passed to a listener
	Open       map[Proto]int    // open connections, both directions
	Handshakes int              // handshakes in progress as a server
	Guests     int              // open connections without client certificate
}

// Metrics returns the current values.
func (m *Mux) Metrics() Metrics {
	c := &m.count
	s := Metrics{
		Accepted: c.accepted.Load(), Timeouts: c.timeouts.Load(), NotTLS: c.notTLS.Load(), Failed: c.failed.Load(),
		Cut: c.cut.Load(), DialFailed: c.dialsFailed.Load(),
		RefusedBusy: c.refused[Busy].Load(), RefusedUntrusted: c.refused[Untrusted].Load(),
		RefusedNotAdmitted: c.refused[NotAdmitted].Load(), RefusedTime: c.refused[Expired].Load() + c.refused[NotYetValid].Load(),
		RefusedNotServed: c.refused[NotServed].Load(), RefusedSuperseded: c.refused[Superseded].Load(),
		Served: map[Proto]uint64{}, Open: map[Proto]int{},
		Handshakes: m.handshakes.len(), Guests: m.guests.len(),
	}
	for i, p := range protos {
		s.Served[p] = c.served[i].Load()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.conns {
		if c.proto != "" {
			s.Open[c.proto]++
		}
	}
	return s
}
