package backup

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

// errNotGenuine is wrapped if an archive is whole, but not what it claims to be.
var errNotGenuine = errors.New("backup is not genuine")

// Origin is what an archive proves about its author.
type Origin string

// The origins.
const (
	Unsigned Origin = "unsigned" // anybody may have made it
	Signed   Origin = "signed"   // by the root that it names; nothing shows that this is the operator's root
	Proven   Origin = "proven"   // signed by a root that the reader trusts
)

// Trust is what a reader knows about its root. The public half of a recovery key is no secret, so an archive that opens with the key
// proves nothing by that.
type Trust struct {
	// Root is the identity of the root, and Cluster the ID of its cluster. If Cluster is set, the archives of other clusters are not
	// compared with Root.
	Root    *vl1.Identity
	Cluster string
	Address vl1.Address // of a root that the operator has named; 0: none

	keys   []age.Identity
	strict bool // the key was made together with a proof, so an archive without one is foreign
}

// strictLine is a comment in a key file. Tools of age ignore it.
const strictLine = "# rootd accepts only archives of the roots that this key was given to"

// AddKey adds the keys in the text of a key file.
func (t *Trust) AddKey(file []byte) error {
	key, err := snapshot.ParseKey(string(file))
	if err != nil {
		return err
	}
	text, _ := input.Text(file) // ParseKey has read it
	t.keys = key.Identities()
	t.strict = len(t.keys) == 1 && strings.Contains(text, strictLine)
	return nil
}

// Check returns the origin of an archive that was read to its end, or an error if it is foreign or renamed. s is its state.
func (t *Trust) Check(name string, a *snapshot.Archive, s *fsm.State) (Origin, error) {
	if err := checkSignedName(name, a); err != nil {
		return "", err
	}
	trusted, err := t.knows(a.Meta().Cluster.ID, s)
	_, signed := a.Signature()
	switch {
	case err != nil:
		return "", err
	case !signed:
		return Unsigned, nil
	case trusted:
		return Proven, nil
	}
	return Signed, nil
}

// knows reports whether the root of a state is the reader's. It returns an error if it is known to be another.
func (t *Trust) knows(cluster string, s *fsm.State) (bool, error) {
	root := s.Cluster.Root
	switch {
	case t.Address != 0:
		if root.Address != t.Address || vl1.NewHasher().Validate(&root) != nil {
			return false, notGenuine("it belongs to root %v, not to %v", root.Address, t.Address)
		}
		return true, nil
	case t.Root != nil && *t.Root == root:
		return true, nil
	case t.Root != nil && (t.Cluster == "" || t.Cluster == cluster):
		return false, notGenuine("it belongs to root %v, not to %v", root.Address, t.Root.Address)
	case slices.ContainsFunc(PolicyOf(s).Proofs, func(p records.KeyProof) bool { return t.accepts(p, root) }):
		return true, nil
	case t.strict:
		return false, &snapshot.Error{
			Err: errNotGenuine, Why: fmt.Sprintf("it belongs to root %v, and this key was never given to that root", root.Address),
			Fix: "use another copy; if that address is your root in the planet of your devices, add --trust-root " + root.Address.String(),
		}
	}
	return false, nil
}

func (t *Trust) accepts(p records.KeyProof, root vl1.Identity) bool {
	if p.Via != "" {
		first, err := vl1.ParseIdentity(p.Via)
		if err != nil || len(p.Signature) != vl1.SignatureLen || !first.Key.Verify(sharedText(root), (*vl1.Signature)(p.Signature)) {
			return false
		}
		root = first
	}
	return slices.ContainsFunc(t.keys, func(key age.Identity) bool {
		mac := proofOf(key, root)
		return mac != nil && hmac.Equal(p.MAC, mac)
	})
}

// proofOf returns the proof that a key was given to a root, or nil for a key of an unknown kind.
func proofOf(key age.Identity, root vl1.Identity) []byte {
	secret, ok := key.(fmt.Stringer)
	if !ok {
		return nil
	}
	mac := hmac.New(sha256.New, []byte(secret.String()))
	mac.Write([]byte("rootd recovery key 1\n" + root.String()))
	return mac.Sum(nil)
}

func sharedText(second vl1.Identity) []byte {
	return []byte("rootd shares its recovery key 1\n" + second.String())
}

// ForSecondCluster returns the policy with which a second cluster begins. The same keys open its backups, and accept its root.
func (p Policy) ForSecondCluster(own *vl1.SecretIdentity, second vl1.Identity) Policy {
	next, signature := NewPolicy(p.Recipients), own.Sign(sharedText(second))
	for _, proof := range p.Proofs {
		if proof.Via == "" {
			next.Proofs = append(next.Proofs, records.KeyProof{MAC: proof.MAC, Via: own.Identity.String(), Signature: signature[:]})
		}
	}
	return next
}

// RecoveryKeyFor is [RecoveryKey] for one root. It also returns the proof that belongs into the root's policy.
func RecoveryKeyFor(path string, root vl1.Identity) (recipient string, proof []byte, err error) {
	key, err := readOrCreateKey(path, strictLine+"\n")
	if err != nil {
		return "", nil, err
	}
	recipient, err = recipientOf(path, key)
	return recipient, proofOf(key, root), err
}

// RecoveryKey returns the public half of the key in a file, which it makes if there is none.
func RecoveryKey(path string) (recipient string, err error) {
	key, err := readOrCreateKey(path, "")
	if err != nil {
		return "", err
	}
	return recipientOf(path, key)
}

func readOrCreateKey(path, comment string) (age.Identity, error) {
	text, err := datadir.ReadSecret(path)
	if errors.Is(err, fs.ErrNotExist) {
		id, err := age.GenerateX25519Identity()
		if err != nil {
			return nil, err
		}
		const format = "# Opens the backups of a rootd cluster: rootctl restore BACKUP --recovery-key FILE\n%s# public key: %s\n%s\n"
		return id, datadir.CreateFile(path, fmt.Appendf(nil, format, comment, id.Recipient(), id), 0o600)
	} else if err != nil {
		return nil, err
	}
	key, err := snapshot.ParseKey(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s exists: %w", path, err)
	}
	return key.Identities()[0], nil
}

func recipientOf(path string, key age.Identity) (string, error) {
	switch id := key.(type) {
	case *age.X25519Identity:
		return id.Recipient().String(), nil
	case *age.HybridIdentity:
		return id.Recipient().String(), nil
	}
	return "", fmt.Errorf("%s has a key of an unknown kind", path)
}
