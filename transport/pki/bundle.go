package pki

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
)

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
