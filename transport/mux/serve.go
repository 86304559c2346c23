package mux

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/pki"
)

// serve performs the handshake with a client and passes the connection to the listener of its protocol.
func (m *Mux) serve(ctx context.Context, raw net.Conn, source string) {
	deadline := time.Now().Add(m.o.HandshakeTimeout)
	_ = raw.SetDeadline(deadline)
	setUserTimeout(raw)
	c, err := m.register(raw, "")
	if err != nil {
		return
	}
	t := tls.Server(raw, &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: m.configFor})
	c.netConn = t
	if err := t.HandshakeContext(ctx); err != nil {
		m.failed(source, err)
		c.cut()
		return
	}
	proto := Proto(t.ConnectionState().NegotiatedProtocol)
	if !proto.known() { // the client named no protocol
		m.refuse(c, source, &Refusal{Code: NotServed, Why: "the client requested no protocol (ALPN)"})
		return
	}
	if p, refusal := m.admit(c, proto, source); refusal != nil {
		m.refuse(c, source, refusal)
		m.reportNewer(p)
		return
	}
	l := m.listenerOf(proto)
	if l == nil {
		m.refuse(c, source, &Refusal{Code: NotServed, Why: string(proto) + " is not served here, or not yet"})
		return
	}
	if len(l.queue) == cap(l.queue) {
		m.refuse(c, source, &Refusal{Code: Busy, Why: "too many connections wait for " + string(proto)})
		return
	}
	if _, err := c.Write(appendGreeting(nil, nil)); err != nil {
		m.failed(source, err)
		c.cut()
		return
	}
	_ = raw.SetDeadline(time.Time{})
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case l.queue <- c:
		m.count.served[slices.Index(protos[:], proto)].Add(1)
		select {
		case <-l.done: // the listener was closed
			l.drain()
		default:
		}
	case <-l.done:
		c.cut()
	case <-timer.C:
		m.count.refused[Busy].Add(1)
		c.cut()
	case <-ctx.Done():
		c.cut()
	}
}

// admit verifies the client. The connection is already registered, so a member that is removed from now on is found by Recheck;
// one that was removed earlier is refused by the verifier.
func (m *Mux) admit(c *Conn, proto Proto, source string) (pki.Peer, *Refusal) {
	if proto.guest() {
		if !m.guests.take(source) {
			return pki.Peer{}, &Refusal{Code: Busy, Why: "too many machines are joining"}
		}
		if !m.identify(c, func() { c.proto, c.guest = proto, source }) {
			m.guests.release(source)
		}
		return pki.Peer{}, nil
	}
	verify, chain := m.o.Verifier.Verify, c.netConn.(*tls.Conn).ConnectionState().PeerCertificates
	switch {
	case proto == Admin && pki.IsOperator(chain):
		verify = m.o.Verifier.VerifyOperator
	case proto == Renew:
		verify = m.o.Verifier.VerifyRenewal
	}
	p, err := verify(chain)
	m.identify(c, func() { c.proto, c.peer = proto, p })
	if err == nil {
		_, err = verify(chain) // again, because Recheck finds the connection only from now on
	}
	if err == nil {
		return p, nil
	}
	code := codeOf(err)
	if p.Operator != "" {
		m.o.Logger.Warn("operator refused", "name", p.Operator, "source", source, "reason", err.Error())
	}
	if p.ID != 0 && m.logLimit.allow(logKey{p.ID, code}, time.Now()) {
		m.o.Logger.Warn("member refused", "member", p.ID, "name", p.Name, "source", source, "reason", err.Error())
	}
	return p, &Refusal{Code: code, Why: err.Error()}
}

// reportNewer calls Options.Superseded for a peer of a newer epoch. That stops this member, so send the peer its answer first. The
// ID of the peer is 0 if no trusted CA signed its certificate.
func (m *Mux) reportNewer(p pki.Peer) {
	if m.o.Superseded != nil && p.ID != 0 && p.Epoch.Compare(m.Self().Epoch) > 0 {
		m.o.Superseded(p)
	}
}

// refuse sends the reason to the client and closes the connection.
func (m *Mux) refuse(c *Conn, source string, r *Refusal) {
	m.count.refused[r.Code].Add(1)
	m.o.Logger.Debug("connection refused", "source", source, "reason", r.Why)
	_, _ = c.Write(appendGreeting(nil, r))
	_ = c.Close()
}

// failed counts a failed handshake.
func (m *Mux) failed(source string, err error) {
	var notTLS tls.RecordHeaderError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		m.count.timeouts.Add(1)
	case errors.As(err, &notTLS):
		m.count.notTLS.Add(1)
	default:
		m.count.failed.Add(1)
	}
	m.o.Logger.Debug("handshake failed", "source", source, "error", err)
}

// configFor returns the configuration of one handshake with the current keys. The client's certificate is checked after the
// handshake, so that the client can receive the reason for a refusal.
func (m *Mux) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	cfg := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{*m.o.Keychain.Load().Credential.TLS()},
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true, // every connection must present its certificate
	}
	for _, p := range protos {
		cfg.NextProtos = append(cfg.NextProtos, string(p))
	}
	for _, alpn := range hello.SupportedProtos {
		if p := Proto(alpn); p.known() { // negotiate only the first known protocol
			cfg.NextProtos = []string{alpn}
			if p.guest() {
				cfg.ClientAuth = tls.NoClientCert
			}
			break
		}
	}
	return cfg, nil
}

// backlog is the number of unaccepted connections per protocol.
const backlog = 64

// listener returns the connections of one protocol.
type listener struct {
	mux   *Mux
	proto Proto
	queue chan *Conn
	once  sync.Once
	done  chan struct{} // closed by Close
}

// Accept waits for the next connection, a [*Conn].
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close ends Accept and closes unaccepted connections. Accepted ones stay open.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.mux.mu.Lock()
		delete(l.mux.listeners, l.proto)
		l.mux.mu.Unlock()
		close(l.done)
	})
	l.drain()
	return nil
}

// drain closes unaccepted connections.
func (l *listener) drain() {
	for {
		select {
		case c := <-l.queue:
			c.cut()
		default:
			return
		}
	}
}

func (l *listener) Addr() net.Addr { return l.mux.Addr() }

// Serve calls f for each connection of a listener, in a goroutine of its own, until ctx ends or the listener is closed. Then it closes
// the listener, waits for all calls and returns nil. The context of f ends at the same time.
func Serve(ctx context.Context, ln net.Listener, f func(context.Context, net.Conn)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-ctx.Done()
		_ = ln.Close()
	})
	for {
		c, err := ln.Accept()
		switch {
		case err == nil:
			wg.Go(func() { f(ctx, c) })
		case ctx.Err() != nil, errors.Is(err, net.ErrClosed):
			return nil
		default:
			return fmt.Errorf("accept connections: %w", err)
		}
	}
}

// quota limits a number in total and per source address.
type quota struct {
	total, each int

	mu   sync.Mutex // guards the following fields
	all  int
	held map[string]int // by source, without zeros
}

// take counts one more and returns false if the limit is reached.
func (q *quota) take(source string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.all >= q.total || q.held[source] >= q.each {
		return false
	}
	q.all++
	q.held[source]++
	return true
}

// release undoes a take.
func (q *quota) release(source string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.all--
	if q.held[source]--; q.held[source] == 0 {
		delete(q.held, source)
	}
}

func (q *quota) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.all
}

// logKey identifies a log message about a member.
type logKey struct {
	member pki.MemberID
	code   Code
}

// throttle limits repeated log messages, because a removed member may reconnect every second.
type throttle struct {
	mu   sync.Mutex
	last map[logKey]time.Time
}

const (
	logEvery   = 10 * time.Minute
	maxLogKeys = 256
)

// allow reports whether the message should be logged now.
func (t *throttle) allow(c logKey, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.last[c]; ok && now.Sub(at) < logEvery {
		return false
	}
	if len(t.last) >= maxLogKeys {
		clear(t.last)
	}
	t.last[c] = now
	return true
}
