package mux

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/pki"
)

// DialError is the reason for a failed connection to a member.
type DialError struct {
	Member  pki.MemberID // 0: any
	Address string
	Err     error
}

// Error returns "dial member 3 at ADDRESS: why".
func (e *DialError) Error() string {
	if e.Member == 0 {
		return fmt.Sprintf("dial %s: %v", e.Address, e.Err)
	}
	return fmt.Sprintf("dial member %d at %s: %v", e.Member, e.Address, e.Err)
}

func (e *DialError) Unwrap() error { return e.Err }

// Dial connects to a member at an address (host:port). It fails if another member answers, unless the ID is 0, or if the member is
// not admitted. Errors wrap [ErrWrongMember], a [*Refusal] or errors of package pki if one applies.
func (m *Mux) Dial(ctx context.Context, p Proto, address string, want pki.MemberID) (*Conn, error) {
	c, err := m.dial(ctx, p, address, want)
	if err != nil {
		m.count.dialsFailed.Add(1)
		return nil, &DialError{Member: want, Address: address, Err: err}
	}
	m.count.dialed[index(p)].Add(1)
	return c, nil
}

// Herald notifies a member of an old epoch of the cluster that its epoch is over, by showing it the certificate of this member. It
// returns nil once the other member has seen it.
func (m *Mux) Herald(ctx context.Context, address string) error {
	c, err := m.dialAs(ctx, RPC, address, func(s tls.ConnectionState) (pki.Peer, error) {
		p, err := m.o.Verifier.Verify(s.PeerCertificates)
		if err == nil {
			return p, fmt.Errorf("%v is of this epoch", p)
		}
		if errors.Is(err, pki.ErrSuperseded) && p.Epoch.Compare(m.Self().Epoch) < 0 {
			err = nil
		}
		return p, err
	})
	switch {
	case err == nil:
		c.cut()
		return fmt.Errorf("member at %s: it did not refuse a member of a newer epoch", address)
	case errors.Is(err, pki.ErrSuperseded):
		return nil
	}
	return &DialError{Address: address, Err: err}
}

func (m *Mux) dial(ctx context.Context, p Proto, address string, want pki.MemberID) (*Conn, error) {
	return m.dialAs(ctx, p, address, func(s tls.ConnectionState) (pki.Peer, error) {
		peer, err := m.o.Verifier.Verify(s.PeerCertificates)
		if err == nil && want != 0 && peer.ID != want {
			err = fmt.Errorf("%w: %v", ErrWrongMember, peer)
		}
		return peer, err
	})
}

// dialAs connects to a member that verify accepts.
func (m *Mux) dialAs(ctx context.Context, p Proto, address string, verify func(tls.ConnectionState) (pki.Peer, error)) (*Conn, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, m.o.HandshakeTimeout)
		defer cancel()
	}
	raw, err := m.o.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	c := &Conn{raw: raw, proto: p}
	c.onClose = func() { m.forget(c) }
	cfg := &tls.Config{
		Certificates: []tls.Certificate{*m.o.Keychain.Load().Credential.TLS()},
		VerifyConnection: func(s tls.ConnectionState) error {
			peer, err := verify(s)
			if err != nil {
				m.newer(peer)
				return err
			}
			if peer.Epoch != m.Self().Epoch {
				return nil // the other side closes the connection
			}
			m.identify(c, func() { c.peer = peer })
			return m.o.Verifier.Recheck(peer) // again, because CloseMember finds the connection only from now on
		},
	}
	if p.guest() {
		cfg.Certificates = nil
	}
	c.netConn = client(raw, cfg, p)
	if err := m.register(c); err != nil {
		_ = raw.Close()
		return nil, err
	}
	if err := c.begin(ctx); err != nil {
		c.cut()
		return nil, err
	}
	return c, nil
}

// DialJoin connects to a member from a machine that is not a member yet. It verifies the CA's fingerprint before it sends anything,
// and returns the CA as a bundle. The caller owns the connection.
func DialJoin(ctx context.Context, dial func(context.Context, string) (net.Conn, error), address string, pin pki.Fingerprint) (*Conn, *pki.Bundle, error) {
	var ca *pki.Bundle
	c, err := dialAlone(ctx, dial, address, Join, nil, func(chain []*x509.Certificate) (peer pki.Peer, err error) {
		peer, ca, err = pki.VerifyPinned(pin, chain, time.Now())
		return peer, err
	})
	return c, ca, err
}

// DialAdmin connects to the admin API of a member as an operator. The member must belong to the cluster of the pass. The caller owns
// the connection.
func DialAdmin(ctx context.Context, dial func(context.Context, string) (net.Conn, error), address string, pass *pki.Pass) (*Conn, error) {
	return dialAlone(ctx, dial, address, Admin, []tls.Certificate{*pass.TLS()}, func(chain []*x509.Certificate) (pki.Peer, error) {
		return pass.VerifyMember(chain, time.Now())
	})
}

// dialAlone connects to a member without a [Mux].
func dialAlone(
	ctx context.Context, dial func(context.Context, string) (net.Conn, error), address string, p Proto,
	own []tls.Certificate, verify func([]*x509.Certificate) (pki.Peer, error),
) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // does not extend an earlier deadline
	defer cancel()
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, &DialError{Address: address, Err: err}
	}
	c := &Conn{raw: raw, proto: p, onClose: func() {}}
	c.netConn = client(raw, &tls.Config{
		Certificates: own,
		VerifyConnection: func(s tls.ConnectionState) (err error) {
			c.peer, err = verify(s.PeerCertificates)
			return err
		},
	}, p)
	if err := c.begin(ctx); err != nil {
		c.cut()
		return nil, &DialError{Address: address, Err: err}
	}
	return c, nil
}

// client completes the TLS configuration. VerifyConnection verifies the server; host names do not matter.
func client(raw net.Conn, cfg *tls.Config, p Proto) *tls.Conn {
	cfg.MinVersion = tls.VersionTLS13
	cfg.NextProtos = []string{string(p)}
	cfg.InsecureSkipVerify = true // VerifyConnection is always set
	verify := cfg.VerifyConnection
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if s.NegotiatedProtocol != string(p) {
			return ErrUnknownProto
		}
		return verify(s)
	}
	return tls.Client(raw, cfg)
}

// begin performs the handshake as the client and reads the greeting.
func (c *Conn) begin(ctx context.Context) error {
	tune(c.raw)
	stop := context.AfterFunc(ctx, func() { _ = c.raw.SetDeadline(time.Unix(1, 0)) })
	err := c.netConn.(*tls.Conn).Handshake()
	if err == nil {
		err = readGreeting(c.netConn)
	}
	if !stop() { // the deadline is being set, so the connection is unusable
		return ctx.Err()
	}
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		if strings.Contains(alert.Error(), "no application protocol") { // package tls has no constant for this alert
			return fmt.Errorf("%s: %w", c.proto, ErrUnknownProto)
		}
		err = fmt.Errorf("%w (the log of that member may say why)", err)
	}
	return err
}
