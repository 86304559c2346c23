package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/transport/input"
)

// VerifierOptions are the options of a [Verifier]. All but MemberTime are required.
type VerifierOptions struct {
	Keychain *Keychain
	Now      func() time.Time
	// Admit returns why a peer with a valid certificate is not a member, or nil. It is called for every handshake, by any goroutine,
	// and must not block. It should identify members by ID and key, which a renewal does not change.
	Admit func(Peer) error
	// MemberTime, if set, replaces Now for the certificates of members, and only their end is checked. Members need each other to find
	// the right time, so a wrong clock must not separate them.
	MemberTime func() time.Time
}

// Verifier verifies the certificates of peers. Any goroutine may use it.
type Verifier struct {
	o VerifierOptions
}

// NewVerifier returns a verifier.
func NewVerifier(o VerifierOptions) (*Verifier, error) {
	if o.Keychain == nil || o.Now == nil || o.Admit == nil {
		return nil, errors.New("verifier without keychain, clock or admission")
	}
	return &Verifier{o}, nil
}

// Verify verifies a peer by its certificate chain, its own certificate first. TLS has checked that the peer has the private key. The
// error is an [*Error]. If a trusted CA has signed the certificate, the peer is returned even with an error, for log messages.
func (v *Verifier) Verify(chain []*x509.Certificate) (Peer, error) {
	return v.verifyAt(chain, v.memberTime(chain))
}

// memberTime returns the time at which the certificates of a member must be valid.
func (v *Verifier) memberTime(chain []*x509.Certificate) time.Time {
	if v.o.MemberTime == nil {
		return v.o.Now()
	}
	return afterStart(chain, v.o.MemberTime())
}

// afterStart returns now, or the latest start of the certificates if that is later. A certificate that begins in the future was signed, or
// is checked, with a wrong clock. Its signature proves as much as before.
func afterStart(chain []*x509.Certificate, now time.Time) time.Time {
	for _, cert := range chain {
		if now.Before(cert.NotBefore) {
			now = cert.NotBefore
		}
	}
	return now
}

// VerifyRenewal is Verify for a peer that requests its next certificate: the present one may have expired. A member that was off for longer
// than [MemberLife] still has its private key, and Admit refuses the key of a removed member.
func (v *Verifier) VerifyRenewal(chain []*x509.Certificate) (Peer, error) {
	now := v.memberTime(chain)
	if len(chain) > 0 && now.After(chain[0].NotAfter) {
		now = chain[0].NotAfter
	}
	return v.verifyAt(chain, now)
}

func (v *Verifier) verifyAt(chain []*x509.Certificate, now time.Time) (Peer, error) {
	keys := v.o.Keychain.Load()
	p, err := verify(keys.Bundle, chain, now)
	if p.ID != 0 { // its identity is proved, even if the certificate has expired
		if err := sameEpoch(keys.Credential.Self().Epoch, p); err != nil {
			return p, err
		}
	}
	if err != nil {
		return p, err
	}
	return p, v.admit(p)
}

// Recheck verifies a peer again. Since the first time, its certificate may have expired, its CA may have been replaced, or the
// member may have been removed.
func (v *Verifier) Recheck(p Peer) error {
	if !v.o.Keychain.Load().Bundle.Has(p.CA) {
		return untrusted(fmt.Sprintf("%v: CA %s is not trusted any more", p, p.CA.Short()))
	}
	now := v.memberTime(nil)
	if p.Operator != "" {
		now = v.o.Now()
	}
	if now.After(p.NotAfter) {
		return expired(p.String(), p.NotAfter, now)
	}
	return v.admit(p)
}

func (v *Verifier) admit(p Peer) error {
	if err := v.o.Admit(p); err != nil {
		return &Error{Err: ErrNotAdmitted, Why: fmt.Sprintf("%v: %v", p, err)}
	}
	return nil
}

// VerifyPinned verifies the member that a joining machine connects to, by the fingerprint in the token. It returns the CA in the
// chain as a bundle.
func VerifyPinned(pin Fingerprint, chain []*x509.Certificate, now time.Time) (Peer, *Bundle, error) {
	for _, cert := range chain[min(1, len(chain)):] {
		if !FingerprintOf(cert).Equal(pin) {
			continue
		}
		b, err := NewBundle(cert)
		if err != nil {
			return Peer{}, nil, err
		}
		p, err := verify(b, chain, now)
		return p, b, err
	}
	e := untrusted(fmt.Sprintf("the other side does not have a certificate of CA %s", pin.Short()))
	e.Hint = "check the address, and make a new token: this one belongs to another cluster, or is older than a rotation of the CA"
	return Peer{}, nil, e
}

// verify verifies a member, as client or server.
func verify(b *Bundle, chain []*x509.Certificate, now time.Time) (Peer, error) {
	return verifyAs(b, chain, now, peerOf, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

func verifyAs(b *Bundle, chain []*x509.Certificate, now time.Time, read func(*x509.Certificate) (Peer, error), usages ...x509.ExtKeyUsage) (Peer, error) {
	if len(chain) == 0 {
		return Peer{}, untrusted("no certificate was presented")
	}
	leaf := chain[0]
	ca := b.issuer(leaf)
	if ca == nil {
		return Peer{}, untrusted(fmt.Sprintf("certificate of %q is not signed by the CA of cluster %v", input.Clip(leaf.Subject.CommonName), b.cluster))
	}
	p, err := read(leaf)
	if err != nil {
		return Peer{}, untrusted(err.Error())
	}
	p.CA = FingerprintOf(ca)
	if p.Cluster != b.cluster { // a CA signs only for its own cluster, so its key was misused
		return Peer{}, untrusted(fmt.Sprintf("certificate belongs to cluster %v, not to %v", p.Cluster, b.cluster))
	}
	for _, cert := range []*x509.Certificate{leaf, ca} {
		who := p.String()
		if cert == ca {
			who = "CA " + p.CA.Short()
		}
		switch {
		case now.Before(cert.NotBefore):
			return p, &Error{
				Err: ErrNotYetValid, Why: fmt.Sprintf("certificate of %s begins at %s, the local time is %s", who, stamp(cert.NotBefore), stamp(now)),
				Hint: "check the clocks of both machines",
			}
		case now.After(cert.NotAfter):
			return p, expired(who, cert.NotAfter, now)
		}
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	if _, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, CurrentTime: now, KeyUsages: usages,
	}); err != nil {
		return Peer{}, untrusted(fmt.Sprintf("certificate of %v: %v", p, err))
	}
	return p, nil
}

func expired(who string, end, now time.Time) *Error {
	return &Error{
		Err: ErrExpired, Why: fmt.Sprintf("certificate of %s expired at %s, the local time is %s", who, stamp(end), stamp(now)),
		Hint: "check the clocks of both machines; a server that was away for too long joins again with a new token",
	}
}

func untrusted(why string) *Error { return &Error{Err: ErrUntrusted, Why: why} }

// Errors that an [Error] wraps.
var (
	// ErrUntrusted: not signed by a trusted CA, or not a member's certificate.
	ErrUntrusted = errors.New("certificate not trusted")
	// ErrExpired: the certificate or its CA has expired, or this machine's clock is ahead.
	ErrExpired = errors.New("certificate expired")
	// ErrNotYetValid: the certificate is not valid yet, or this machine's clock is behind.
	ErrNotYetValid = errors.New("certificate not yet valid")
	// ErrNotAdmitted: a valid certificate of a removed member.
	ErrNotAdmitted = errors.New("server not admitted")
	// ErrSuperseded: one of the two members belongs to an old epoch of the cluster: see [Epoch].
	ErrSuperseded = errors.New("epoch is over")
	// ErrBroken: a file or received data has invalid content.
	ErrBroken = errors.New("not readable")
)

// Error is the reason for a refusal, with a hint.
type Error struct {
	Err  error  // one of the errors of this package
	Why  string // what is wrong
	Hint string // what to do; may be empty
}

// Error returns the reason without the hint.
func (e *Error) Error() string { return e.Why }

func (e *Error) Unwrap() error { return e.Err }
