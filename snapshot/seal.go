package snapshot

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf16"

	"filippo.io/age"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// Seal decides who can open the secrets of an archive. The zero value leaves them out.
type Seal struct {
	to         []age.Recipient
	names      []string
	passphrase bool
}

// SealTo returns a seal that the secret key of any of the recipients opens. Recipients are public keys of age (age1...).
func SealTo(recipients ...string) (Seal, error) {
	if len(recipients) == 0 {
		return Seal{}, errors.New("seal: no recipients")
	}
	var s Seal
	var classic, postQuantum string // the first of each kind
	for _, name := range recipients {
		name = strings.TrimSpace(name)
		to, err := age.ParseRecipients(strings.NewReader(name))
		if err != nil || len(to) != 1 || strings.Contains(name, "\n") {
			// The error does not quote the text: it may be the secret key, given by mistake.
			return Seal{}, errors.New("seal: a recipient is not a public key of age (age1...): see age-keygen -y")
		}
		if _, ok := to[0].(*age.HybridRecipient); ok {
			postQuantum = cmp.Or(postQuantum, name)
		} else {
			classic = cmp.Or(classic, name)
		}
		s.to, s.names = append(s.to, to[0]), append(s.names, name)
	}
	if classic != "" && postQuantum != "" {
		return Seal{}, &Error{
			Err: ErrSeal, Why: fmt.Sprintf("recipient %.16s... is a classic key (X25519), recipient %.16s... a post-quantum key: age does not seal to both kinds", classic, postQuantum),
			Fix: "name keys of one kind: age-keygen makes classic ones (age1...), age-keygen -pq post-quantum ones (age1pq1...)",
		}
	}
	return s, nil
}

// MinPassphrase is the length in bytes of the shortest passphrase that is accepted: anyone who has the file can try passphrases for years.
const MinPassphrase = 12

// scryptCost takes 128 MiB, which a machine of 512 MB has beside its rootd. The default of age takes twice as much.
const scryptCost = 17

// SealWith returns a seal that the passphrase opens. The passphrase may be the content of a file. Characters that an
// editor adds are ignored, so that the typed passphrase opens the seal, too. Sealing and opening take about half a second each.
func SealWith(passphrase string) (Seal, error) {
	typed, err := input.Line([]byte(passphrase))
	if err != nil {
		return Seal{}, &Error{Err: ErrSeal, Why: "passphrase: " + err.Error(), Fix: input.Hint}
	}
	if len(typed) < MinPassphrase {
		return Seal{}, &Error{Err: ErrSeal, Why: fmt.Sprintf("the passphrase has fewer than %d bytes", MinPassphrase), Fix: "use a longer one, or seal to a key: --recipient age1..."}
	}
	r, err := age.NewScryptRecipient(typed)
	if err != nil {
		return Seal{}, fmt.Errorf("seal: %w", err)
	}
	r.SetWorkFactor(scryptCost)
	return Seal{to: []age.Recipient{r}, passphrase: true}, nil
}

// Any reports whether secrets are sealed at all.
func (s Seal) Any() bool { return len(s.to) > 0 }

// Recipients returns those who can open the seal.
func (s Seal) Recipients() []age.Recipient { return slices.Clone(s.to) }

// Describe returns what the metadata of an archive list if it has these secrets under this seal.
func (s Seal) Describe(x *Secrets) Sealed {
	if !s.Any() || x.Empty() {
		return Sealed{Seal: SealNone}
	}
	d := x.describe()
	d.Seal, d.Recipients = SealRecipients, s.names
	if s.passphrase {
		d.Seal = SealPassphrase
	}
	return d
}

// close seals the secrets together with the mark of the archive that they belong to.
func (s Seal) close(x *Secrets, mark string) ([]byte, error) {
	plain, err := x.encode(mark)
	if err != nil {
		return nil, fmt.Errorf("seal secrets: %w", err)
	}
	var b bytes.Buffer
	w, err := age.Encrypt(&b, s.to...)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err == nil {
		err = w.Close()
	}
	if err == nil && b.Len() > maxSecrets {
		err = errors.New("too large")
	}
	if err != nil {
		return nil, fmt.Errorf("seal secrets: %w", err)
	}
	return b.Bytes(), nil
}

// Key opens sealed secrets. The zero value opens none.
type Key struct{ ids []age.Identity }

// Identities returns the key in the form of package age.
func (k Key) Identities() []age.Identity { return slices.Clone(k.ids) }

// Passphrase returns the key for a passphrase, as it was typed or as its file holds it. Earlier versions kept the
// characters that an editor adds, so the key tries these forms, too. That is why a wrong passphrase takes some seconds to refuse.
func Passphrase(passphrase string) (Key, error) {
	forms := []string{firstLine(passphrase)}
	if typed, err := input.Line([]byte(passphrase)); err == nil {
		forms = []string{typed, forms[0], "\ufeff" + typed, wide(typed + "\r\n"), wide(typed), `"` + typed + `"`}
	}
	var k Key
	for i, form := range forms {
		if slices.Contains(forms[:i], form) {
			continue
		}
		id, err := age.NewScryptIdentity(form)
		if err != nil {
			return Key{}, fmt.Errorf("passphrase: %w", err)
		}
		k.ids = append(k.ids, id)
	}
	return k, nil
}

// firstLine returns the passphrase that earlier versions read from a file.
func firstLine(file string) string {
	line, _, _ := strings.Cut(file, "\n")
	return strings.TrimSuffix(line, "\r")
}

// wide returns firstLine of a file in UTF-16 with a byte order mark, as PowerShell and Notepad write it.
func wide(s string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + s)) {
		b = binary.LittleEndian.AppendUint16(b, u)
	}
	return firstLine(string(b))
}

func (k Key) open(b []byte, how string) ([]byte, error) {
	refuse := func(why string) error {
		hint := "name the file with the secret key of one of its recipients: --recovery-key FILE"
		if how == SealPassphrase {
			hint = "give the passphrase that it was saved with: --passphrase-file FILE"
		}
		return &Error{Err: ErrSealed, Why: why, Fix: hint}
	}
	if len(k.ids) == 0 {
		return nil, refuse("no key was given")
	}
	r, err := age.Decrypt(bytes.NewReader(b), k.ids...)
	if _, mismatch := errors.AsType[*age.NoIdentityMatchError](err); mismatch {
		if how == SealPassphrase {
			return nil, refuse("the passphrase is wrong, or a key was given where a passphrase is needed")
		}
		return nil, refuse("none of the keys given belongs to a recipient")
	}
	if err != nil {
		return nil, damaged("%s: %v", entrySecrets, err)
	}
	plain, err := io.ReadAll(io.LimitReader(r, maxSecrets+1))
	if err != nil || len(plain) > maxSecrets {
		return nil, damaged("%s does not decrypt", entrySecrets)
	}
	return plain, nil
}

// Secrets are the keys that a cluster needs and cannot recreate. Each may be missing if the operator keeps it elsewhere.
type Secrets struct {
	Identity  *vl1.SecretIdentity // the root's identity
	Authority *pki.Authority      // signs the certificates of members
	PlanetKey *vl1.SigningKey     // signs the planet; without it, a new planet must be installed on every client
}

func (s *Secrets) Empty() bool { return s.Identity == nil && s.Authority == nil && s.PlanetKey == nil }

// secretsFile is the plain text of secrets.age.
type secretsFile struct {
	// Archive is the SHA-256 of the lines of SHA256SUMS before its own: these secrets belong to that archive.
	Archive   string `json:"archive"`
	Identity  string `json:"identity,omitempty"`   // text form, with its secret
	Authority string `json:"authority,omitempty"`  // certificate and private key, PEM
	PlanetKey string `json:"planet_key,omitempty"` // text form
}

func (s *Secrets) encode(mark string) ([]byte, error) {
	f := secretsFile{Archive: mark}
	if s.Identity != nil {
		f.Identity = s.Identity.SecretString()
	}
	if s.Authority != nil {
		b, err := s.Authority.PEM()
		if err != nil {
			return nil, err
		}
		f.Authority = string(b)
	}
	if s.PlanetKey != nil {
		f.PlanetKey = s.PlanetKey.SecretString()
	}
	return json.Marshal(f)
}

// decodeSecrets parses secrets.age after decryption. It checks that the secrets are those that m names, and that they belong to the archive
// with the mark. Errors never quote them.
func decodeSecrets(b []byte, m *Meta, mark string) (*Secrets, error) {
	var f secretsFile
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if d.Decode(&f) != nil {
		return nil, damaged("%s: its content is not understood", entrySecrets)
	}
	if f.Archive != mark {
		return nil, damaged("%s was sealed for another backup: the file combines parts of two backups", entrySecrets)
	}
	var s Secrets
	var errs [3]error
	if f.Identity != "" {
		s.Identity, errs[0] = vl1.ParseSecretIdentity(f.Identity)
	}
	if f.Authority != "" {
		s.Authority, errs[1] = pki.ParseAuthority([]byte(f.Authority))
	}
	if f.PlanetKey != "" {
		s.PlanetKey, errs[2] = vl1.ParseSigningKey(f.PlanetKey)
	}
	if errors.Join(errs[:]...) != nil {
		return nil, damaged("%s: a key in it is invalid", entrySecrets)
	}
	held := s.describe()
	if held.Identity != m.Secrets.Identity || held.Authority != m.Secrets.Authority || held.PlanetKey != m.Secrets.PlanetKey {
		return nil, damaged("%s does not have the keys that %s lists", entrySecrets, entryMeta)
	}
	return &s, nil
}

func (s *Secrets) describe() (d Sealed) {
	if s.Identity != nil {
		d.Identity = s.Identity.Address.String()
	}
	if s.Authority != nil {
		d.Authority = s.Authority.Fingerprint().String()
	}
	if s.PlanetKey != nil {
		d.PlanetKey = KeyFingerprint(s.PlanetKey.Public())
	}
	return d
}
