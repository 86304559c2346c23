package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/input"
)

// Lifetimes of certificates.
const (
	AuthorityLife = 10 * 365 * 24 * time.Hour
	MemberLife    = 30 * 24 * time.Hour
	Backdate      = time.Hour // certificates are valid from this long before they are signed
)

// Authority is a CA with its private key. Its holder can create members. It is immutable.
type Authority struct {
	cert    *x509.Certificate
	cluster ClusterID
	key     secret
}

// NewAuthority creates a CA for the cluster. The name is only a label.
func NewAuthority(cluster ClusterID, name string, now time.Time) (*Authority, error) {
	pub, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, fmt.Errorf("make CA key: %w", err)
	}
	if cluster == (ClusterID{}) {
		return nil, errors.New("make CA: no cluster ID")
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "rootd CA " + name},
		NotBefore:             now.Add(-Backdate).UTC().Truncate(time.Second),
		NotAfter:              now.Add(AuthorityLife).UTC().Truncate(time.Second),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
		URIs:                  []*url.URL{{Scheme: uriScheme, Host: cluster.String()}},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, pub, key)
	if err != nil {
		return nil, fmt.Errorf("make CA certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("make CA certificate: %w", err)
	}
	return &Authority{cert: cert, cluster: cluster, key: Hide(key)}, nil
}

// ParseAuthority reads the result of [Authority.PEM].
func ParseAuthority(b []byte) (*Authority, error) {
	const what = "CA key"
	certs, key, err := parsePEM(what, b)
	if err != nil {
		return nil, err
	}
	if len(certs) != 1 || key == nil {
		return nil, &Error{Err: ErrBroken, Why: what + ": want one certificate and its private key"}
	}
	cluster, err := checkCA(certs[0])
	if err != nil {
		return nil, err
	}
	if !matches(key, certs[0]) {
		return nil, &Error{Err: ErrBroken, Why: what + ": the private key does not match the certificate"}
	}
	return &Authority{cert: certs[0], cluster: cluster, key: Hide(key)}, nil
}

// PEM returns the certificate and the private key.
func (a *Authority) PEM() ([]byte, error) {
	key, err := keyPEM(a.key)
	if err != nil {
		return nil, err
	}
	return append(certificatePEM(a.cert), key...), nil
}

// Certificate returns the CA's certificate. It must not be changed.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

func (a *Authority) Cluster() ClusterID       { return a.cluster }
func (a *Authority) Fingerprint() Fingerprint { return FingerprintOf(a.cert) }

// String returns a description without the key.
func (a *Authority) String() string {
	return fmt.Sprintf("CA %s of cluster %v", a.Fingerprint().Short(), a.cluster)
}

// Issue makes a certificate for the key of a member. chain is the result of [Authority.Sign].
func (a *Authority) Issue(k *Key, m Member, now time.Time) (c *Credential, chain []byte, err error) {
	request, err := NewRequest(k)
	if err == nil {
		chain, err = a.Sign(request, m, now, 0)
	}
	if err == nil {
		c, err = NewCredential(k, chain)
	}
	return c, chain, err
}

// Sign signs a certificate for the member and the key in the request (DER, from [NewRequest]). It returns the certificate and that
// of the CA (PEM), for [NewCredential]. Other content of the request is ignored. A life of 0 means [MemberLife]. A certificate never
// outlives its CA.
func (a *Authority) Sign(request []byte, m Member, now time.Time, life time.Duration) ([]byte, error) {
	if m.Cluster != a.cluster {
		return nil, fmt.Errorf("sign certificate of %v: it belongs to cluster %v, the CA to %v", m, m.Cluster, a.cluster)
	}
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	if life == 0 {
		life = MemberLife
	}
	return a.sign(request, Peer{Member: m}, now, life)
}

// sign signs the certificate of a member or an operator.
func (a *Authority) sign(request []byte, owner Peer, now time.Time, life time.Duration) ([]byte, error) {
	name, uri, usages := owner.Name, owner.URI(), []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	if owner.Operator != "" {
		name, uri, usages = owner.Operator, operatorURI(a.cluster, owner.Operator), []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	key, err := requestKey(request)
	if err != nil {
		return nil, err
	}
	end := now.Add(life)
	if end.After(a.cert.NotAfter) {
		end = a.cert.NotAfter
	}
	if !end.After(now) {
		return nil, &Error{
			Err: ErrExpired, Why: fmt.Sprintf("sign certificate of %s: the CA expired at %s", owner, stamp(a.cert.NotAfter)),
			Hint: "check this machine's clock; if it is right, rotate the CA",
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-Backdate).UTC().Truncate(time.Second),
		NotAfter:              end.UTC().Truncate(time.Second),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usages,
		BasicConstraintsValid: true,
		URIs:                  []*url.URL{uri},
	}, a.cert, key, a.key.Reveal())
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", owner, err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", owner, err)
	}
	return slices.Concat(certificatePEM(leaf), certificatePEM(a.cert)), nil
}

func requestKey(request []byte) (ed25519.PublicKey, error) {
	broken := func(why string) error {
		return &Error{Err: ErrBroken, Why: "certificate request: " + why}
	}
	if len(request) > maxPEM {
		return nil, broken("too large")
	}
	csr, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, broken(err.Error())
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, broken("its sender does not have the private key")
	}
	key, ok := csr.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, broken("want an Ed25519 key")
	}
	return key, nil
}

// checkCA returns an error if a certificate cannot be a cluster's CA. It ignores the time.
func checkCA(cert *x509.Certificate) (ClusterID, error) {
	broken := func(why string) error {
		return &Error{Err: ErrBroken, Why: fmt.Sprintf("CA certificate %s: %s", FingerprintOf(cert).Short(), why)}
	}
	if !cert.IsCA || !cert.BasicConstraintsValid || cert.KeyUsage&x509.KeyUsageCertSign == 0 {
		return ClusterID{}, broken("is not a CA certificate")
	}
	if _, ok := cert.PublicKey.(ed25519.PublicKey); !ok {
		return ClusterID{}, broken("want an Ed25519 key")
	}
	if err := cert.CheckSignatureFrom(cert); err != nil {
		return ClusterID{}, broken("is not self-signed")
	}
	cluster, err := clusterOf(cert)
	if err != nil {
		return ClusterID{}, broken(err.Error())
	}
	return cluster, nil
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// Bundle holds the CAs that a cluster trusts: one, or two during a rotation. It is immutable.
type Bundle struct {
	cluster ClusterID
	cas     []*x509.Certificate
}

// NewBundle returns a bundle of CAs of one cluster.
func NewBundle(cas ...*x509.Certificate) (*Bundle, error) {
	if len(cas) == 0 {
		return nil, &Error{Err: ErrBroken, Why: "CA bundle: it is empty"}
	}
	if len(cas) > maxCertificates {
		return nil, &Error{Err: ErrBroken, Why: fmt.Sprintf("CA bundle: more than %d certificates", maxCertificates)}
	}
	b := new(Bundle)
	for i, ca := range cas {
		cluster, err := checkCA(ca)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			b.cluster = cluster
		}
		if cluster != b.cluster {
			return nil, &Error{Err: ErrBroken, Why: fmt.Sprintf("CA bundle: certificates of two clusters, %v and %v", b.cluster, cluster)}
		}
		if !b.Has(FingerprintOf(ca)) {
			b.cas = append(b.cas, ca)
		}
	}
	return b, nil
}

// ParseBundle reads the result of [Bundle.PEM].
func ParseBundle(b []byte) (*Bundle, error) {
	certs, key, err := parsePEM("CA bundle", b)
	if err != nil {
		return nil, err
	}
	if key != nil {
		return nil, &Error{Err: ErrBroken, Why: "CA bundle: holds a private key", Hint: "a bundle is public: find out who has read the key"}
	}
	return NewBundle(certs...)
}

// PEM returns the certificates, one after the other.
func (b *Bundle) PEM() []byte {
	var out []byte
	for _, ca := range b.cas {
		out = append(out, certificatePEM(ca)...)
	}
	return out
}

// With returns a bundle that also trusts the CA.
func (b *Bundle) With(ca *x509.Certificate) (*Bundle, error) {
	return NewBundle(append(slices.Clone(b.cas), ca)...)
}

// Without returns a bundle without the CA. The last CA is never removed.
func (b *Bundle) Without(f Fingerprint) (*Bundle, error) {
	rest := slices.DeleteFunc(slices.Clone(b.cas), func(ca *x509.Certificate) bool { return FingerprintOf(ca).Equal(f) })
	switch {
	case len(rest) == len(b.cas):
		return nil, fmt.Errorf("remove CA %s: it is not in the bundle", f.Short())
	case len(rest) == 0:
		return nil, fmt.Errorf("remove CA %s: it is the only one", f.Short())
	}
	return NewBundle(rest...)
}

func (b *Bundle) Cluster() ClusterID { return b.cluster }

// Has reports whether the CA is trusted.
func (b *Bundle) Has(f Fingerprint) bool {
	return slices.ContainsFunc(b.cas, func(ca *x509.Certificate) bool { return FingerprintOf(ca).Equal(f) })
}

// Fingerprints returns the CAs in the order of their addition.
func (b *Bundle) Fingerprints() []Fingerprint {
	var out []Fingerprint
	for _, ca := range b.cas {
		out = append(out, FingerprintOf(ca))
	}
	return out
}

// Certificates returns the CAs in the order of their addition. The caller must not change them.
func (b *Bundle) Certificates() []*x509.Certificate { return slices.Clone(b.cas) }

// issuer returns the CA that signed the certificate, or nil.
func (b *Bundle) issuer(cert *x509.Certificate) *x509.Certificate {
	for _, ca := range b.cas {
		if bytes.Equal(ca.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(ca) == nil {
			return ca
		}
	}
	return nil
}

// Fingerprint is the SHA-256 of a CA's certificate (DER).
type Fingerprint [sha256.Size]byte

const fingerprintPrefix = "sha256:"

// FingerprintOf returns the fingerprint of the certificate.
func FingerprintOf(cert *x509.Certificate) Fingerprint { return sha256.Sum256(cert.Raw) }

// ParseFingerprint reads "sha256:" and 64 hexadecimal digits, in upper or lower case, with or without colons, as other tools print
// them.
func ParseFingerprint(s string) (f Fingerprint, err error) {
	digits, ok := strings.CutPrefix(strings.ToLower(s), fingerprintPrefix)
	if plain := strings.ReplaceAll(digits, ":", ""); ok && len(plain) == 2*len(f) && (plain == digits || len(digits) == 3*len(f)-1) {
		if _, err := hex.Decode(f[:], []byte(plain)); err == nil {
			return f, nil
		}
	}
	return Fingerprint{}, fmt.Errorf("fingerprint %q: want %s and %d hexadecimal digits", input.Clip(s), fingerprintPrefix, 2*len(f))
}

// String returns "sha256:" and 64 hexadecimal digits.
func (f Fingerprint) String() string { return fingerprintPrefix + hex.EncodeToString(f[:]) }

// Short returns the first 16 digits for tables and logs. They are not enough to establish trust.
func (f Fingerprint) Short() string { return hex.EncodeToString(f[:8]) }

// Equal compares in constant time.
func (f Fingerprint) Equal(g Fingerprint) bool { return subtle.ConstantTimeCompare(f[:], g[:]) == 1 }
