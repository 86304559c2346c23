package pki

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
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
		return nil, fmt.Errorf("make member key: %w", err)
	}
	return &Key{Hide(key)}, nil
}

// ParseKey reads the result of [Key.PEM].
func ParseKey(b []byte) (*Key, error) {
	certs, key, err := parsePEM("member key", b)
	if err != nil {
		return nil, err
	}
	if key == nil || len(certs) != 0 {
		return nil, &Error{Err: ErrBroken, Why: "member key: want one private key and nothing else"}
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
	certs, key, err := parsePEM("member certificate", chain)
	if err != nil {
		return nil, err
	}
	if key != nil {
		return nil, &Error{Err: ErrBroken, Why: "member certificate: holds a private key"}
	}
	broken := func(why string) (*Credential, error) {
		return nil, &Error{Err: ErrBroken, Why: "member certificate: " + why, Hint: "restore the file from a backup, or join again"}
	}
	if len(certs) != 2 {
		return broken(fmt.Sprintf("want two certificates, the member's and the CA's, got %d", len(certs)))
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
