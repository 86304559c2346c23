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
// not admitted. Errors may wrap [ErrWrongMember], a [*Refusal] or an error of package pki.
func (m *Mux) Dial(ctx context.Context, p Proto, address string, want pki.MemberID) (*Conn, error) {
	c, err := m.dial(ctx, p, address, func(chain []*x509.Certificate) (pki.Peer, error) {
		peer, err := m.o.Verifier.Verify(chain)
		if err == nil && want != 0 && peer.ID != want {
			err = fmt.Errorf("%w: %v", ErrWrongMember, peer)
		}
		return peer, err
	})
	if err != nil {
		m.count.dialsFailed.Add(1)
		return nil, &DialError{Member: want, Address: address, Err: err}
	}
	return c, nil
}

// NotifySuperseded notifies a member of an old epoch of the cluster that its epoch is over, by showing it the certificate of this member. It
// returns nil once the other member has seen it.
func (m *Mux) NotifySuperseded(ctx context.Context, address string) error {
	c, err := m.dial(ctx, RPC, address, func(chain []*x509.Certificate) (pki.Peer, error) {
		p, err := m.o.Verifier.Verify(chain)
		if err == nil {
			return p, fmt.Errorf("%v belongs to this epoch", p)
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

// dialFunc opens a TCP connection. It is [DialTCP], except in tests.
type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// verifyFunc verifies the certificate chain of a server.
type verifyFunc func(chain []*x509.Certificate) (pki.Peer, error)

// dial connects to a member that verify accepts.
func (m *Mux) dial(ctx context.Context, p Proto, address string, verify verifyFunc) (*Conn, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, m.o.HandshakeTimeout)
		defer cancel()
	}
	raw, err := dialPromptly(ctx, m.o.Dial, address)
	if err != nil {
		return nil, err
	}
	c, err := m.register(raw, p)
	if err != nil {
		return nil, err
	}
	var own []tls.Certificate
	if !p.guest() {
		own = append(own, *m.o.Keychain.Load().Credential.TLS())
	}
	err = c.handshake(ctx, own, func(chain []*x509.Certificate) error {
		peer, err := verify(chain)
		if err != nil {
			m.reportNewer(peer)
			return err
		}
		if peer.Epoch != m.Self().Epoch {
			return nil // the other side closes the connection
		}
		m.identify(c, func() { c.peer = peer })
		return m.o.Verifier.Recheck(peer) // again, because Mux.Recheck finds the connection only from now on
	})
	if err != nil {
		c.cut()
		return nil, err
	}
	return c, nil
}

// DialJoin connects to a member from a machine that is not a member yet. It verifies the CA's fingerprint before it sends anything,
// and returns the CA as a bundle. The caller owns the connection.
func DialJoin(ctx context.Context, dial dialFunc, address string, pin pki.Fingerprint) (*Conn, *pki.Bundle, error) {
	var ca *pki.Bundle
	c, err := dialAlone(ctx, dial, address, Join, nil, func(chain []*x509.Certificate) (peer pki.Peer, err error) {
		peer, ca, err = pki.VerifyPinned(pin, chain, time.Now())
		return peer, err
	})
	return c, ca, err
}

// DialAdmin connects to the admin API of a member as an operator. The member must belong to the cluster of the pass. The caller owns
// the connection.
func DialAdmin(ctx context.Context, dial dialFunc, address string, pass *pki.Pass) (*Conn, error) {
	return dialAlone(ctx, dial, address, Admin, []tls.Certificate{*pass.TLS()}, func(chain []*x509.Certificate) (pki.Peer, error) {
		return pass.VerifyMember(chain, time.Now())
	})
}

// DialFleet connects to a member of another cluster. It does not check who answers: the caller must, with [Conn.Binding].
func DialFleet(ctx context.Context, dial dialFunc, address string) (*Conn, error) {
	return dialAlone(ctx, dial, address, Fleet, nil, func([]*x509.Certificate) (pki.Peer, error) { return pki.Peer{}, nil })
}

// DialProgress connects to a member in order to ask how far its log reaches. Like [DialFleet], it does not check who answers.
func DialProgress(ctx context.Context, dial dialFunc, address string) (*Conn, error) {
	return dialAlone(ctx, dial, address, Progress, nil, func([]*x509.Certificate) (pki.Peer, error) { return pki.Peer{}, nil })
}

// dialAlone connects to a member without a [Mux].
func dialAlone(ctx context.Context, dial dialFunc, address string, p Proto, own []tls.Certificate, verify verifyFunc) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // does not extend an earlier deadline
	defer cancel()
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, &DialError{Address: address, Err: err}
	}
	c := &Conn{raw: raw, proto: p, onClose: func() {}}
	err = c.handshake(ctx, own, func(chain []*x509.Certificate) (err error) {
		c.peer, err = verify(chain)
		return err
	})
	if err != nil {
		c.cut()
		return nil, &DialError{Address: address, Err: err}
	}
	return c, nil
}

// handshake performs the TLS handshake as the client and reads the greeting. verify checks the server; host names do not matter.
func (c *Conn) handshake(ctx context.Context, own []tls.Certificate, verify func([]*x509.Certificate) error) error {
	t := tls.Client(c.raw, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{string(c.proto)},
		Certificates:       own,
		InsecureSkipVerify: true, // VerifyConnection replaces the standard verification
		VerifyConnection: func(s tls.ConnectionState) error {
			if s.NegotiatedProtocol != string(c.proto) {
				return ErrUnknownProto
			}
			return verify(s.PeerCertificates)
		},
	})
	c.netConn = t
	setUserTimeout(c.raw)
	stop := context.AfterFunc(ctx, func() { _ = c.raw.SetDeadline(time.Unix(1, 0)) })
	err := t.Handshake()
	if err == nil {
		err = readGreeting(t)
	}
	if !stop() { // the deadline is being set, so the connection is unusable
		return ctx.Err()
	}
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		if strings.Contains(alert.Error(), "no application protocol") { // package tls has no constant for this alert
			return fmt.Errorf("%s: %w", c.proto, ErrUnknownProto)
		}
		err = fmt.Errorf("%w (see the log of that member)", err)
	}
	return err
}
