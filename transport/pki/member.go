package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/input"
)

// ClusterID identifies a cluster permanently: 16 random bytes.
type ClusterID [16]byte

// ParseClusterID reads 32 hexadecimal digits.
func ParseClusterID(s string) (c ClusterID, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(c) || s != strings.ToLower(s) {
		return c, fmt.Errorf("cluster ID %q: want %d lower-case hexadecimal digits", input.Clip(s), 2*len(c))
	}
	return ClusterID(b), nil
}

func (c ClusterID) String() string { return hex.EncodeToString(c[:]) }

// MemberID is the number of a member within its cluster. Zero means no member. Numbers are never reused.
type MemberID uint16

// ParseMemberID reads a decimal number from 1 to 65535, without sign or leading zeros.
func ParseMemberID(s string) (MemberID, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 || strconv.FormatUint(n, 10) != s {
		return 0, fmt.Errorf("member ID %q: want a number from 1 to 65535", input.Clip(s))
	}
	return MemberID(n), nil
}

func (m MemberID) String() string { return strconv.Itoa(int(m)) }

// Member is the owner of a certificate.
type Member struct {
	Cluster ClusterID
	Epoch   Epoch // of the cluster
	ID      MemberID
	Name    string // from the configuration; only a label
}

// String returns "member 3 (ams1)".
func (m Member) String() string {
	if m.Name == "" {
		return "member " + m.ID.String()
	}
	return fmt.Sprintf("member %d (%s)", m.ID, m.Name)
}

// URI returns the identifier in certificates: rootd://CLUSTER/member/ID, or rootd://CLUSTER/epoch/EPOCH/member/ID after a restore.
func (m Member) URI() *url.URL {
	path := memberPath + m.ID.String()
	if m.Epoch != (Epoch{}) {
		path = epochPath + m.Epoch.String() + path
	}
	return &url.URL{Scheme: uriScheme, Host: m.Cluster.String(), Path: path}
}

const (
	uriScheme  = "rootd"
	memberPath = "/member/"
	epochPath  = "/epoch/"
	maxName    = 64 // largest common name in bytes
)

// check returns an error if the member cannot be in a certificate.
func (m Member) check() error {
	switch {
	case m.ID == 0:
		return errors.New("no member ID")
	case m.Cluster == ClusterID{}:
		return errors.New("no cluster ID")
	case m.Name == "" || len(m.Name) > maxName:
		return fmt.Errorf("member name %q: want 1 to %d bytes", input.Clip(m.Name), maxName)
	case strings.ContainsFunc(m.Name, func(r rune) bool { return r <= ' ' || r >= 0x7f }):
		return fmt.Errorf("member name %q: want printable ASCII without spaces", input.Clip(m.Name))
	}
	return nil
}

// ParseMemberURI reads the result of [Member.URI]. The name stays empty.
func ParseMemberURI(u *url.URL) (m Member, err error) {
	path := u.Path
	if rest, ok := strings.CutPrefix(path, epochPath); ok {
		epoch, id, _ := strings.Cut(rest, "/")
		if m.Epoch, err = ParseEpoch(epoch); err != nil {
			return Member{}, err
		}
		path = "/" + id
	}
	id, ok := strings.CutPrefix(path, memberPath)
	if !ok {
		return Member{}, fmt.Errorf("%q is not the URI of a member", input.Clip(u.String()))
	}
	if m.Cluster, err = ParseClusterID(u.Host); err != nil {
		return Member{}, err
	}
	if m.ID, err = ParseMemberID(id); err != nil {
		return Member{}, err
	}
	if u.String() != m.URI().String() { // refuses other spellings, users, ports, queries and fragments
		return Member{}, fmt.Errorf("%q is not the URI of a member", input.Clip(u.String()))
	}
	return m, nil
}

// Peer is a member or an operator with a verified certificate.
type Peer struct {
	Member
	Operator string            // name of an operator, whose ID is 0; otherwise empty
	Serial   string            // of the certificate, hexadecimal
	KeyHash  [sha256.Size]byte // SHA-256 of the public key (PKIX form); a renewal does not change it
	NotAfter time.Time         // end of the certificate's validity
	CA       Fingerprint       // the CA that signed it
}

// peerOf reads a certificate without verifying it.
func peerOf(cert *x509.Certificate) (Peer, error) {
	if len(cert.URIs) != 1 || len(cert.DNSNames)+len(cert.IPAddresses)+len(cert.EmailAddresses) != 0 {
		return Peer{}, errors.New("certificate must name exactly one member")
	}
	m, err := ParseMemberURI(cert.URIs[0])
	if err != nil {
		return Peer{}, err
	}
	m.Name = cert.Subject.CommonName
	if err := m.check(); err != nil {
		return Peer{}, err
	}
	return newPeer(cert, m, ""), nil
}

func newPeer(cert *x509.Certificate, m Member, operator string) Peer {
	return Peer{Member: m, Operator: operator, Serial: cert.SerialNumber.Text(16), KeyHash: sha256.Sum256(cert.RawSubjectPublicKeyInfo), NotAfter: cert.NotAfter}
}

func (p Peer) String() string {
	if p.Operator != "" {
		return "operator " + p.Operator
	}
	return p.Member.String()
}

// clusterOf returns the cluster of a CA's certificate.
func clusterOf(ca *x509.Certificate) (ClusterID, error) {
	if len(ca.URIs) != 1 || ca.URIs[0].String() != uriScheme+"://"+ca.URIs[0].Host {
		return ClusterID{}, errors.New("certificate does not name a cluster")
	}
	return ParseClusterID(ca.URIs[0].Host)
}
