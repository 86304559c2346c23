// Package program decides which files a member may run, and keeps them.
//
// A file is rootd itself or an archive of make dist. It counts only with a minisign signature by a key in upgrade.pub, in the data
// directory of that member. Only commands on that machine write upgrade.pub; no route of the admin API does. A member runs nothing of a
// file, not even to learn its version, before it has verified the signature.
package program

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"aead.dev/minisign"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/internal/safefs"
	"github.com/rootd/rootd/transport/input"
)

// SignatureSuffix follows the name of a file in the name of its signature.
const SignatureSuffix = ".minisig"

const commentPrefix = "untrusted comment:"

// Keys are the public keys whose programs a member runs.
type Keys []minisign.PublicKey

// ParseKeys reads one key from each line. It skips comments, such as the first line of a key file of minisign.
func ParseKeys(file []byte) (Keys, error) {
	text, err := input.Text(file)
	if err != nil {
		return nil, err
	}
	var keys Keys
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' || strings.HasPrefix(line, commentPrefix) {
			continue
		}
		var key minisign.PublicKey
		if key.UnmarshalText([]byte(line)) != nil { // the line may be a secret key, so the error does not quote it
			return nil, fmt.Errorf("line %d is not a public key of minisign, which has 56 characters and begins with RW", i+1)
		}
		keys = keys.With(key)
	}
	return keys, nil
}

// ReadKeys returns the keys of the member with a data directory. Without the file there are none.
func ReadKeys(dataDir string) (Keys, error) {
	path := filepath.Join(dataDir, datadir.FileUpgradeKeys)
	file, err := safefs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, datadir.Explain(path, err)
	}
	keys, err := ParseKeys(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return keys, nil
}

// Save replaces the keys of the member with a data directory.
func (k Keys) Save(dataDir string) error {
	var text strings.Builder
	for _, key := range k {
		fmt.Fprintf(&text, "%s minisign public key %s\n%s\n", commentPrefix, KeyID(key.ID()), key)
	}
	return datadir.WriteFile(filepath.Join(dataDir, datadir.FileUpgradeKeys), []byte(text.String()), 0o644)
}

// With returns the keys with some more. It skips those that are there.
func (k Keys) With(more ...minisign.PublicKey) Keys {
	for _, key := range more {
		if !slices.ContainsFunc(k, func(have minisign.PublicKey) bool { return have.Equal(key) }) {
			k = append(slices.Clip(k), key)
		}
	}
	return k
}

// IDs returns the IDs of the keys.
func (k Keys) IDs() []string {
	ids := []string{}
	for _, key := range k {
		ids = append(ids, KeyID(key.ID()))
	}
	return ids
}

// KeyID returns the ID of a key as minisign prints it.
func KeyID(id uint64) string { return fmt.Sprintf("%016X", id) }

func parseSignature(text string) (s minisign.Signature, err error) {
	if err := s.UnmarshalText([]byte(text)); err != nil {
		return s, fmt.Errorf("the signature is damaged: %w", err)
	}
	if s.Algorithm != minisign.HashEdDSA {
		return s, errors.New("the signature has the legacy format of minisign: sign again, with minisign -S -H")
	}
	return s, nil
}

// Signer returns the ID of the key that a signature names. It does not verify the signature.
func Signer(signature string) (string, error) {
	s, err := parseSignature(signature)
	return KeyID(s.KeyID), err
}

// keyOf returns the key that a signature names.
func (k Keys) keyOf(signature string) (key minisign.PublicKey, err error) {
	if len(k) == 0 {
		return key, errors.New("no key may sign its programs: run rootctl upgrade trust KEY on its machine")
	}
	if signature == "" {
		return key, errors.New("the file is not signed")
	}
	s, err := parseSignature(signature)
	if err != nil {
		return key, err
	}
	i := slices.IndexFunc(k, func(key minisign.PublicKey) bool { return key.ID() == s.KeyID })
	if i < 0 {
		return key, fmt.Errorf("the file is signed by key %s, but it trusts only %s: see rootctl upgrade trust --help",
			KeyID(s.KeyID), strings.Join(k.IDs(), ", "))
	}
	return k[i], nil
}

// Accept returns why no file with this signature could pass [Keys.Verify]. It saves fetching such a file.
func (k Keys) Accept(signature string) error {
	_, err := k.keyOf(signature)
	return err
}

// Verify reads a file to its end, and returns an error unless one of the keys has signed it.
func (k Keys) Verify(file io.Reader, signature string) error {
	key, err := k.keyOf(signature)
	if err != nil {
		return err
	}
	r := minisign.NewReader(file)
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	if !r.Verify(key, []byte(signature)) {
		return errors.New("the signature does not match: the file is damaged, or the signature belongs to another file")
	}
	return nil
}

// Sign returns the signature of a file. minisign -V accepts it.
func Sign(file io.Reader, name string, key minisign.PrivateKey) (string, error) {
	r := minisign.NewReader(file)
	if _, err := io.Copy(io.Discard, r); err != nil {
		return "", err
	}
	return string(r.SignWithComments(key, fmt.Sprintf("file:%.100q", name), "signature from rootctl")), nil
}

// ReadSecretKey reads the file of a secret key. It calls passphrase only if the key has one.
func ReadSecretKey(path string, passphrase func() (string, error)) (key minisign.PrivateKey, err error) {
	file, err := datadir.ReadSecret(path)
	if err != nil {
		return key, err
	}
	text, err := input.Text(file)
	if err != nil {
		return key, fmt.Errorf("%s: %w", path, err)
	}
	file = bytes.TrimSpace([]byte(text))
	if !minisign.IsEncrypted(file) {
		if key.UnmarshalText(file) != nil {
			return key, fmt.Errorf("%s is not a secret key of minisign", path)
		}
		return key, nil
	}
	secret, err := passphrase()
	if err != nil {
		return key, err
	}
	if key, err = minisign.DecryptKey(secret, file); err != nil {
		return key, fmt.Errorf("%s: wrong passphrase", path)
	}
	return key, nil
}

// CreateSecretKey makes a key without a passphrase, in a file that only its owner can read. It never replaces a file.
func CreateSecretKey(path string) (minisign.PrivateKey, error) {
	_, key, err := minisign.GenerateKey(rand.Reader)
	if err != nil {
		return key, err
	}
	text, err := key.MarshalText()
	if err != nil {
		return key, err
	}
	return key, datadir.CreateFile(path, append(text, '\n'), 0o600)
}
