package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/input"
)

// OperatorLife is the default lifetime of an operator's certificate, OperatorLifeMax the longest.
const (
	OperatorLife    = 24 * time.Hour
	OperatorLifeMax = 90 * 24 * time.Hour
)

const (
	operatorPath = "/operator/"
	hintNewPass  = "make a new one on a server: rootctl operator create"
)

// operatorURI returns the identifier in an operator's certificate: rootd://CLUSTER/operator/NAME.
func operatorURI(c ClusterID, name string) *url.URL {
	return &url.URL{Scheme: uriScheme, Host: c.String(), Path: operatorPath + name}
}

// CheckOperatorName returns an error if the name is invalid.
func CheckOperatorName(name string) error {
	if name == "" || len(name) > maxName || strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-@") != "" {
		return fmt.Errorf("operator name %q: want 1 to %d letters, digits, and . _ - @", input.Clip(name), maxName)
	}
	return nil
}

// RequestKeyHash verifies a certificate request (DER) and returns the hash of its key.
func RequestKeyHash(request []byte) (hash [32]byte, err error) {
	key, err := requestKey(request)
	if err != nil {
		return hash, err
	}
	der, err := x509.MarshalPKIXPublicKey(key)
	return sha256.Sum256(der), err
}

// SignOperator signs a certificate for an operator and the key in the request, and returns it with that of the CA (PEM). It is valid
// only for clients of the admin API, and only as long as the operator is registered in the log.
func (a *Authority) SignOperator(request []byte, name string, now time.Time, life time.Duration) ([]byte, error) {
	if err := CheckOperatorName(name); err != nil {
		return nil, err
	}
	if life <= 0 || life > OperatorLifeMax {
		return nil, fmt.Errorf("sign certificate of operator %s: a lifetime of %s is not between 0 and %s", name, life, OperatorLifeMax)
	}
	return a.sign(request, Peer{Operator: name}, now, life)
}

// operatorOf reads an operator's certificate without verifying it.
func operatorOf(cert *x509.Certificate) (Peer, error) {
	bad := errors.New("certificate must name exactly one operator")
	if len(cert.URIs) != 1 || len(cert.DNSNames)+len(cert.IPAddresses)+len(cert.EmailAddresses) != 0 {
		return Peer{}, bad
	}
	u := cert.URIs[0]
	name, ok := strings.CutPrefix(u.Path, operatorPath)
	cluster, err := ParseClusterID(u.Host)
	if !ok || err != nil || CheckOperatorName(name) != nil || u.String() != operatorURI(cluster, name).String() || cert.Subject.CommonName != name {
		return Peer{}, bad
	}
	return newPeer(cert, Member{Cluster: cluster}, name), nil
}

// IsOperator reports whether a chain claims to belong to an operator.
func IsOperator(chain []*x509.Certificate) bool {
	return len(chain) > 0 && len(chain[0].URIs) == 1 && strings.HasPrefix(chain[0].URIs[0].Path, operatorPath)
}

// VerifyOperator is [Verifier.Verify] for operators. The result has a name and no member ID.
func (v *Verifier) VerifyOperator(chain []*x509.Certificate) (Peer, error) {
	p, err := verifyAs(v.o.Keychain.Load().Bundle, chain, v.o.Now(), operatorOf, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return p, err
	}
	return p, v.admit(p)
}

// Pass holds an operator's key and certificate, and the CAs of the cluster. It is immutable.
type Pass struct {
	key    *Key
	leaf   *x509.Certificate
	bundle *Bundle
	self   Peer
}

// NewPass combines a key with the chain from [Authority.SignOperator] and the CAs of the cluster.
func NewPass(k *Key, chain []byte, cas *Bundle) (*Pass, error) {
	certs, key, err := parsePEM("operator's certificate", chain)
	if err != nil {
		return nil, err
	}
	if key != nil || len(certs) == 0 {
		return nil, &Error{Err: ErrBroken, Why: "operator's certificate: want certificates and no key"}
	}
	return newPass(k, certs[0], cas)
}

// ParsePass reads the result of [Pass.PEM].
func ParsePass(b []byte) (*Pass, error) {
	certs, key, err := parsePEM("operator's certificate", b)
	if err != nil {
		return nil, err
	}
	if key == nil || len(certs) < 2 {
		return nil, &Error{Err: ErrBroken, Why: "operator's certificate: want a private key, its certificate and the cluster's CA", Hint: hintNewPass}
	}
	cas, err := NewBundle(certs[1:]...)
	if err != nil {
		return nil, err
	}
	return newPass(&Key{Hide(key)}, certs[0], cas)
}

func newPass(k *Key, leaf *x509.Certificate, cas *Bundle) (*Pass, error) {
	broken := func(why string) (*Pass, error) {
		return nil, &Error{Err: ErrBroken, Why: "operator's certificate: " + why, Hint: hintNewPass}
	}
	self, err := operatorOf(leaf)
	if err != nil {
		return broken(err.Error())
	}
	if !matches(k.key.Reveal(), leaf) {
		return broken("it is for another private key")
	}
	if self.Cluster != cas.cluster {
		return broken("it and the CA belong to different clusters")
	}
	return &Pass{key: k, leaf: leaf, bundle: cas, self: self}, nil
}

// PEM returns everything in one file, which must be kept secret.
func (p *Pass) PEM() ([]byte, error) {
	b, err := p.key.PEM()
	if err != nil {
		return nil, err
	}
	return append(append(b, certificatePEM(p.leaf)...), p.bundle.PEM()...), nil
}

// TLS returns the pass for package tls.
func (p *Pass) TLS() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{p.leaf.Raw}, PrivateKey: p.key.key.Reveal(), Leaf: p.leaf}
}

// VerifyMember verifies the member that an operator connects to.
func (p *Pass) VerifyMember(chain []*x509.Certificate, now time.Time) (Peer, error) {
	if now.After(p.leaf.NotAfter) {
		e := expired(p.self.String(), p.leaf.NotAfter, now)
		e.Hint = hintNewPass
		return Peer{}, e
	}
	peer, err := verify(p.bundle, chain, now)
	if e, ok := errors.AsType[*Error](err); ok && errors.Is(e, ErrUntrusted) {
		e.Hint = "is it a server of this cluster? If its CA was rotated, make a new certificate: rootctl operator create"
	}
	return peer, err
}
