package program

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"aead.dev/minisign"
	"filippo.io/age"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// Trust is the content of upgrade.pub.
type Trust struct {
	Keys Keys
	// Sealed has a [Spare] for each recovery key. In the file they are comments, so earlier versions and minisign skip them.
	Sealed []string
}

const (
	sealedPrefix = "# sealed for the recovery key: "
	maxSealed    = 4 // the file travels in the answer to a join
)

// ParseTrust reads the text of an upgrade.pub.
func ParseTrust(file []byte) (t Trust, err error) {
	if t.Keys, err = ParseKeys(file); err != nil {
		return Trust{}, err
	}
	text, _ := input.Text(file) // ParseKeys has checked it
	for line := range strings.Lines(text) {
		if sealed, ok := strings.CutPrefix(line, sealedPrefix); ok {
			t.Sealed = append(t.Sealed, strings.TrimSpace(sealed))
		}
	}
	return t, nil
}

// ReadTrust returns the upgrade.pub of a data directory. A missing file is an empty one.
func ReadTrust(dataDir string) (Trust, error) {
	path := filepath.Join(dataDir, datadir.FileUpgradeKeys)
	file, err := safefs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Trust{}, nil
	} else if err != nil {
		return Trust{}, datadir.Explain(path, err)
	}
	t, err := ParseTrust(file)
	if err != nil {
		return t, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

// Text returns the text of the file.
func (t Trust) Text() string {
	var text strings.Builder
	for _, key := range t.Keys {
		fmt.Fprintf(&text, "%s minisign public key %s\n%s\n", commentPrefix, KeyID(key.ID()), key)
	}
	for _, sealed := range t.Sealed[max(0, len(t.Sealed)-maxSealed):] {
		text.WriteString(sealedPrefix + sealed + "\n")
	}
	return text.String()
}

// Save replaces the upgrade.pub of a data directory.
func (t Trust) Save(dataDir string) error {
	return datadir.WriteFile(filepath.Join(dataDir, datadir.FileUpgradeKeys), []byte(t.Text()), 0o644)
}

// With returns the union with another file.
func (t Trust) With(other Trust) Trust {
	t.Keys = t.Keys.With(other.Keys...)
	for _, sealed := range other.Sealed {
		if !slices.Contains(t.Sealed, sealed) {
			t.Sealed = append(slices.Clip(t.Sealed), sealed)
		}
	}
	return t
}

// Spare is what a recovery key gives back after the loss of a machine.
//
// An operator can choose the recipients of backups, and can become a member and write to the log. So a spare is not sealed to a public
// key, but with one that is derived from the secret of the recovery key. Without that secret, nobody can read or forge one.
type Spare struct {
	Keys   Keys                 `json:"keys"`             // that were trusted when it was sealed
	Secret *minisign.PrivateKey `json:"secret,omitempty"` // nil: the key that signs is kept elsewhere
	Root   vl1.Address          `json:"root"`             // of the cluster on whose machine the secret was
	Time   int64                `json:"time"`             // in ns; orders the spares of one recovery key
}

// Renewed returns the spare for the keys that are trusted now. Unless it has the secret of one, it takes that of the earlier spare, which
// may be nil.
func (s Spare) Renewed(keys Keys, earlier *Spare, now time.Time) Spare {
	s.Keys, s.Time = keys, now.UnixNano()
	if !keys.Signs(s.Secret) {
		s.Secret = nil
	}
	if earlier == nil {
		return s
	}
	s.Time = max(s.Time, earlier.Time+1) // the clock may be wrong
	if s.Secret == nil && keys.Signs(earlier.Secret) {
		s.Secret, s.Root = earlier.Secret, earlier.Root
	}
	return s
}

// RecoveryKey seals and opens spares. The zero value opens none.
type RecoveryKey []cipher.AEAD

// NewRecoveryKey returns the key for the identities in a recovery.key.
func NewRecoveryKey(identities []age.Identity) (k RecoveryKey) {
	for _, identity := range identities {
		if secret, ok := identity.(fmt.Stringer); ok {
			// These fail only for wrong sizes.
			key, _ := hkdf.Key(sha256.New, []byte(secret.String()), nil, "rootd upgrade keys", 32)
			block, _ := aes.NewCipher(key)
			aead, _ := cipher.NewGCMWithRandomNonce(block)
			k = append(k, aead)
		}
	}
	return k
}

func (k RecoveryKey) open(sealed string) *Spare {
	raw, _ := base64.RawStdEncoding.DecodeString(sealed) // a damaged one does not open
	for _, aead := range k {
		spare := new(Spare)
		if text, err := aead.Open(nil, nil, raw, nil); err == nil && json.Unmarshal(text, spare) == nil {
			return spare
		}
	}
	return nil
}

// Open returns the newest spare that the key opens, or nil. If it has no secret, it gets that of an older one whose key it trusts:
// a member that does not have the secret may have sealed it.
func (t Trust) Open(k RecoveryKey) *Spare {
	var all []*Spare
	for _, sealed := range t.Sealed {
		if spare := k.open(sealed); spare != nil {
			all = append(all, spare)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b *Spare) int { return cmp.Compare(b.Time, a.Time) })
	newest := all[0]
	for _, older := range all[1:] {
		if newest.Secret == nil && newest.Keys.Signs(older.Secret) {
			newest.Secret, newest.Root = older.Secret, older.Root
		}
	}
	return newest
}

// Seal returns the file with a spare in place of the earlier ones of this key.
func (t Trust) Seal(k RecoveryKey, spare Spare) (Trust, error) {
	if len(k) == 0 {
		return t, errors.New("the recovery key is of an unknown kind")
	}
	text, err := json.Marshal(spare)
	if err != nil {
		return t, err
	}
	t.Sealed = slices.DeleteFunc(slices.Clone(t.Sealed), func(sealed string) bool { return k.open(sealed) != nil })
	t.Sealed = append(t.Sealed, base64.RawStdEncoding.EncodeToString(k[0].Seal(nil, nil, text, nil)))
	return t, nil
}

// Has reports whether a key is one of them.
func (k Keys) Has(key minisign.PublicKey) bool {
	return slices.ContainsFunc(k, func(have minisign.PublicKey) bool { return have.Equal(key) })
}

// Signs reports whether a secret key, which may be nil, belongs to one of the keys.
func (k Keys) Signs(secret *minisign.PrivateKey) bool {
	return secret != nil && k.Has(secret.Public().(minisign.PublicKey))
}

// Restore returns the keys that a restored cluster trusts, of those that its log reports, and the others. The log can take a key away,
// but only a spare, which may be nil, can give one.
func (t Trust) Restore(spare *Spare) (trusted, doubtful Keys) {
	for _, key := range t.Keys {
		if spare != nil && spare.Keys.Has(key) {
			trusted = append(trusted, key)
		} else {
			doubtful = append(doubtful, key)
		}
	}
	return trusted, doubtful
}

// Below ServiceDirectory, rootd runs as a user of its own, which cannot read ServiceSecretKey.
const (
	ServiceDirectory = "/var/lib/rootd"
	ServiceSecretKey = "/etc/rootd/upgrade.key"
)

// HasSecretKey reports whether the machine of a member has a key that signs programs. It does not read the key.
func HasSecretKey(dataDir string) bool {
	exists := func(path string) bool { _, err := safefs.Stat(path); return err == nil }
	isService := strings.HasPrefix(filepath.Clean(dataDir), ServiceDirectory)
	return exists(filepath.Join(dataDir, datadir.FileUpgradeSecret)) || isService && exists(ServiceSecretKey)
}
