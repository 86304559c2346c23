package join

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/pki"
)

// TokenPrefix begins the token of a member. Its number changes with the format.
const TokenPrefix = "rootd-join-1."

// clusterPrefix takes its place in a token for a second cluster. Versions that cannot found one refuse it.
const clusterPrefix = "rootd-join-cluster-1."

// Sizes of a token's parts, in bytes. See the package comment.
const (
	offTokenID   = 32
	offSecret    = offTokenID + 8
	offExpiry    = offSecret + secretLen
	offAddresses = offExpiry + 8
	secretLen    = 16
	checksumLen  = 4

	maxAddresses = 8
	maxTokenText = 4096
)

// ErrToken is wrapped by errors of [ParseToken]. They never quote the token.
var ErrToken = errors.New("not a join token")

// TokenID identifies a token. It is not secret.
type TokenID [8]byte

func (t TokenID) String() string { return hex.EncodeToString(t[:]) }

// ParseTokenID reads 16 hexadecimal digits.
func ParseTokenID(s string) (t TokenID, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(t) {
		return t, fmt.Errorf("token ID: want %d hexadecimal digits", 2*len(t))
	}
	return TokenID(b), nil
}

// MarshalText writes a token ID as text, in JSON too.
func (t TokenID) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText reads a token ID.
func (t *TokenID) UnmarshalText(b []byte) (err error) {
	*t, err = ParseTokenID(string(b))
	return err
}

// Token lets machines join one cluster until it expires.
type Token struct {
	CA        pki.Fingerprint // of the cluster's CA
	ID        TokenID
	Expires   time.Time // whole milliseconds, UTC
	Addresses []string  // host:port of cluster ports in the order to try; 1 to 8
	// SecondCluster means that the machine founds a cluster of its own on the same planet.
	SecondCluster bool

	secret Hidden
}

// NewToken creates a token with a new ID and secret.
func NewToken(ca pki.Fingerprint, expires time.Time, addresses ...string) (*Token, error) {
	t := &Token{CA: ca, Expires: time.UnixMilli(expires.UnixMilli()).UTC(), Addresses: slices.Clone(addresses)}
	var secret [secretLen]byte
	_, _ = rand.Read(t.ID[:]) // never fails
	_, _ = rand.Read(secret[:])
	t.secret = Hide(secret[:])
	if err := t.check(); err != nil {
		return nil, fmt.Errorf("make join token: %w", err)
	}
	return t, nil
}

// ParseToken reads the text of a token. Quotes, blanks and line breaks do not matter. A character too many, too few or mistyped is
// refused with [ErrToken].
func ParseToken(s string) (*Token, error) {
	refuse := func(why string) (*Token, error) { return nil, fmt.Errorf("%w: %s", ErrToken, why) }
	if len(s) > 4*maxTokenText { // four times: UTF-16 with line breaks
		return refuse("it is too long")
	}
	s, err := input.Word([]byte(s))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrToken, err)
	}
	if len(s) > maxTokenText {
		return refuse("it is too long")
	}
	t := &Token{SecondCluster: strings.HasPrefix(s, clusterPrefix)}
	text, ok := strings.CutPrefix(s, t.prefix())
	switch {
	case !ok && strings.HasPrefix(s, "rootd-join-"):
		return refuse("it has another format version: use the rootctl of the release that made it")
	case !ok:
		return refuse("it does not begin with " + TokenPrefix)
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil {
		return refuse("it contains an invalid character: was it copied whole?")
	}
	if len(b) <= offAddresses+checksumLen {
		return refuse("it is too short: was it copied whole?")
	}
	body, sum := b[:len(b)-checksumLen], b[len(b)-checksumLen:]
	if !bytes.Equal(t.checksum(body), sum) {
		return refuse("its checksum is wrong: a character is missing or mistyped")
	}
	t.CA, t.ID, t.secret = pki.Fingerprint(body[:offTokenID]), TokenID(body[offTokenID:offSecret]), Hide(body[offSecret:offExpiry])
	ms := binary.BigEndian.Uint64(body[offExpiry:])
	if ms > maxExpiry {
		return refuse("its expiry is out of range")
	}
	t.Expires = time.UnixMilli(int64(ms)).UTC()
	n, rest := int(body[offAddresses]), body[offAddresses+1:]
	for range n {
		if len(rest) < 1 || len(rest) < 1+int(rest[0]) {
			return refuse("its addresses are cut short")
		}
		end := 1 + int(rest[0])
		t.Addresses = append(t.Addresses, string(rest[1:end]))
		rest = rest[end:]
	}
	if len(rest) > 0 {
		return refuse("it has extra data at the end")
	}
	if err := t.check(); err != nil {
		return refuse(err.Error())
	}
	return t, nil
}

// maxExpiry is the end of the year 9999, the last year with four digits.
const maxExpiry = 253402300799999

func (t *Token) check() error {
	if ms := t.Expires.UnixMilli(); ms <= 0 || ms > maxExpiry {
		return errors.New("its expiry is out of range")
	}
	if n := len(t.Addresses); n == 0 || n > maxAddresses {
		return fmt.Errorf("%d addresses: want 1 to %d", n, maxAddresses)
	}
	for i, a := range t.Addresses {
		if err := CheckAddress(a); err != nil {
			return err
		}
		if slices.Contains(t.Addresses[:i], a) {
			return fmt.Errorf("address %s is listed twice", a)
		}
	}
	return nil
}

// usualPort is the default port between members, for hints.
const usualPort = 9995

// CheckAddress returns an error if other members cannot use an address.
func CheckAddress(a string) error {
	host, port, err := net.SplitHostPort(a)
	if why := input.Unbracketed(a, usualPort); err != nil && why != "" {
		return fmt.Errorf("address %q %s", input.Clip(a), why)
	}
	if err != nil || len(a) > 255 {
		return fmt.Errorf("address %q: want HOST:PORT", input.Clip(a))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || strconv.FormatUint(n, 10) != port {
		return fmt.Errorf("address %q: want a port from 1 to 65535", input.Clip(a))
	}
	if host == "" || net.JoinHostPort(host, port) != a {
		return fmt.Errorf("address %q: want HOST:PORT", input.Clip(a))
	}
	if ip := net.ParseIP(host); ip != nil && (ip.IsUnspecified() || ip.IsMulticast()) {
		return fmt.Errorf("address %q: other machines cannot dial it", input.Clip(a))
	}
	if strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune("/\\\"'`<>#?@", r) }) {
		return fmt.Errorf("address %q: want HOST:PORT", input.Clip(a))
	}
	return nil
}

// Text returns the token with its secret. Anyone who has the text can join.
func (t *Token) Text() string {
	b := slices.Concat(t.CA[:], t.ID[:], t.secret.Reveal())
	b = binary.BigEndian.AppendUint64(b, uint64(t.Expires.UnixMilli()))
	b = append(b, byte(len(t.Addresses)))
	for _, a := range t.Addresses {
		b = append(append(b, byte(len(a))), a...)
	}
	return t.prefix() + base64.RawURLEncoding.EncodeToString(append(b, t.checksum(b)...))
}

// SecretHash returns the SHA-256 of the secret. The log stores only this hash.
func (t *Token) SecretHash() [32]byte { return sha256.Sum256(t.secret.Reveal()) }

// String describes the token without its secret.
func (t *Token) String() string {
	return fmt.Sprintf("join token %v of CA %s", t.ID, t.CA.Short())
}

func (t *Token) prefix() string {
	if t.SecondCluster {
		return clusterPrefix
	}
	return TokenPrefix
}

func (t *Token) checksum(body []byte) []byte {
	sum := sha256.Sum256(append([]byte(t.prefix()), body...))
	return sum[:checksumLen]
}
