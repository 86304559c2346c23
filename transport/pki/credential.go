package pki

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// Key is the private key of a member. It never leaves the machine.
type Key struct {
	key secret
}

// NewKey makes a key.
func NewKey() (*Key, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, fmt.Errorf("make server key: %w", err)
	}
	return &Key{Hide(key)}, nil
}

// ParseKey reads the result of [Key.PEM].
func ParseKey(b []byte) (*Key, error) {
	certs, key, err := parsePEM("server key", b)
	if err != nil {
		return nil, err
	}
	if key == nil || len(certs) != 0 {
		return nil, &Error{Err: ErrBroken, Why: "server key: want one private key and nothing else"}
	}
	return &Key{Hide(key)}, nil
}

func (k *Key) PEM() ([]byte, error) { return keyPEM(k.key) }

// String hides the key.
func (k *Key) String() string { return "hidden" }

// matches reports whether the certificate is for the key.
func matches(key ed25519.PrivateKey, cert *x509.Certificate) bool {
	return key.Public().(ed25519.PublicKey).Equal(cert.PublicKey)
}

// NewRequest returns a request (DER) for a certificate of the key, for [Authority.Sign].
func NewRequest(k *Key) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, k.key.Reveal())
	if err != nil {
		return nil, fmt.Errorf("make certificate request: %w", err)
	}
	return der, nil
}

// Credential is a member's key with its certificate. It is immutable.
type Credential struct {
	key  *Key
	leaf *x509.Certificate
	ca   *x509.Certificate // signed the certificate
	self Peer
}

// NewCredential combines a key with the chain from [Authority.Sign] (PEM: certificate, CA).
func NewCredential(k *Key, chain []byte) (*Credential, error) {
	certs, key, err := parsePEM("server certificate", chain)
	if err != nil {
		return nil, err
	}
	if key != nil {
		return nil, &Error{Err: ErrBroken, Why: "server certificate: holds a private key"}
	}
	broken := func(why string) (*Credential, error) {
		return nil, &Error{Err: ErrBroken, Why: "server certificate: " + why, Hint: "restore the file from a backup, or join again"}
	}
	if len(certs) != 2 {
		return broken(fmt.Sprintf("want two certificates, the server's and the CA's, got %d", len(certs)))
	}
	leaf, ca := certs[0], certs[1]
	self, err := peerOf(leaf)
	if err != nil {
		return broken(err.Error())
	}
	cluster, err := checkCA(ca)
	if err != nil {
		return nil, err
	}
	if cluster != self.Cluster || leaf.CheckSignatureFrom(ca) != nil {
		return broken("not signed by the CA that comes with it")
	}
	if !matches(k.key.Reveal(), leaf) {
		return broken("it is for another private key")
	}
	self.CA = FingerprintOf(ca)
	return &Credential{key: k, leaf: leaf, ca: ca, self: self}, nil
}

// Self returns this member as other members see it.
func (c *Credential) Self() Peer { return c.self }

// Key returns the private key, for renewals.
func (c *Credential) Key() *Key { return c.key }

// RenewAt returns when two thirds of the certificate's lifetime are over.
func (c *Credential) RenewAt() time.Time {
	return c.leaf.NotBefore.Add(c.leaf.NotAfter.Sub(c.leaf.NotBefore) / 3 * 2)
}

// TLS returns the credential for package tls. The chain includes the CA's certificate, because joining machines verify its
// fingerprint.
func (c *Credential) TLS() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{c.leaf.Raw, c.ca.Raw}, PrivateKey: c.key.key.Reveal(), Leaf: c.leaf}
}

// Keys are the certificate that a member presents and the CAs that it trusts.
type Keys struct {
	Credential *Credential
	Bundle     *Bundle
}

// check returns an error if the keys do not belong together. It ignores the time.
func (k *Keys) check() error {
	if k.Credential == nil || k.Bundle == nil {
		return errors.New("keys without certificate or CA bundle")
	}
	if self := k.Credential.self; !k.Bundle.Has(self.CA) {
		return &Error{
			Err:  ErrUntrusted,
			Why:  fmt.Sprintf("certificate of this server is signed by CA %s, which is not in the CA bundle", self.CA.Short()),
			Hint: "if the CA was rotated while this server was away: join again with a new token",
		}
	}
	return nil
}

// Keychain holds a member's current keys. They can be replaced while connections exist: each handshake uses the current ones. Any
// goroutine may use it.
type Keychain struct {
	current atomic.Pointer[Keys]
}

// NewKeychain returns a keychain with the keys.
func NewKeychain(k Keys) (*Keychain, error) {
	c := new(Keychain)
	if err := c.Swap(k); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Keychain) Load() Keys { return *c.current.Load() }

// Swap replaces the keys. If they do not belong together, it returns an error and keeps the old ones.
func (c *Keychain) Swap(k Keys) error {
	if err := k.check(); err != nil {
		return err
	}
	c.current.Store(&k)
	return nil
}

// Hidden is a secret that fmt, loggers and encoders cannot print, because a function returns it and reflection does not call
// functions. It prints as "hidden". The zero value holds no secret.
type Hidden[T any] struct {
	reveal func() T
}

// Hide returns the hidden secret. The caller must not change it afterwards.
func Hide[T any](secret T) Hidden[T] { return Hidden[T]{func() T { return secret }} }

// Reveal returns the secret. The caller must not change it.
func (h Hidden[T]) Reveal() (secret T) {
	if h.reveal != nil {
		secret = h.reveal()
	}
	return secret
}

func (Hidden[T]) Format(w fmt.State, _ rune)   { _, _ = io.WriteString(w, "hidden") }
func (Hidden[T]) LogValue() slog.Value         { return slog.StringValue("hidden") }
func (Hidden[T]) MarshalText() ([]byte, error) { return []byte("hidden"), nil }

type secret = Hidden[ed25519.PrivateKey]
