package pki

import (
	"slices"
	"time"
)

// NotBefore returns when the certificate becomes valid.
//
// Deprecated: Read the certificate that [Credential.TLS] returns.
func (c *Credential) NotBefore() time.Time { return c.leaf.NotBefore }

// String names the owner, never the key.
//
// Deprecated: Use [Credential.Self].
func (c *Credential) String() string { return "certificate of " + c.self.String() }

// PEM returns the key, the certificate and the CA's certificate in one file, which must be kept secret.
//
// Deprecated: Store [Key.PEM] and the chain from [Authority.Sign].
func (c *Credential) PEM() ([]byte, error) {
	key, err := c.key.PEM()
	if err != nil {
		return nil, err
	}
	return slices.Concat(key, certificatePEM(c.leaf), certificatePEM(c.ca)), nil
}

// ParseCredential reads the result of [Credential.PEM].
//
// Deprecated: Use [ParseKey] and [NewCredential].
func ParseCredential(b []byte) (*Credential, error) {
	certs, key, err := parsePEM("server certificate", b)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, &Error{Err: ErrBroken, Why: "server certificate: its private key is missing", Hint: "restore the file from a backup"}
	}
	var chain []byte
	for _, cert := range certs {
		chain = append(chain, certificatePEM(cert)...)
	}
	return NewCredential(&Key{Hide(key)}, chain)
}

// Cluster returns the cluster that issued the pass.
//
// Deprecated: Read the certificate that [Pass.TLS] returns.
func (p *Pass) Cluster() ClusterID { return p.self.Cluster }

// Name returns the operator's name.
//
// Deprecated: Read the certificate that [Pass.TLS] returns.
func (p *Pass) Name() string { return p.self.Operator }

// NotAfter returns when the pass expires.
//
// Deprecated: Read the certificate that [Pass.TLS] returns.
func (p *Pass) NotAfter() time.Time { return p.leaf.NotAfter }

// String names the owner, never the key.
//
// Deprecated: Read the certificate that [Pass.TLS] returns.
func (p *Pass) String() string { return "certificate of " + p.self.String() }
