package datadir

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// intent is the content of join.json: it names the authority of the cluster that this machine joins.
type intent struct {
	CA    string    `json:"ca"` // fingerprint of the authority
	Begun time.Time `json:"begun"`
}

// Joining is the directory of a join or restore that has not finished. It has the lock until Finish or Close.
type Joining struct {
	Path string
	// Key is the node key. It stays the same when the join runs again, so that the cluster recognizes the machine.
	Key     *pki.Key
	Resumed bool // an earlier join was interrupted

	mark      string // FileJoin or FileRestore, removed at the end
	keepsMark bool   // see [Joining.KeepOpen]
	lock      *os.File
}

// Joined is what a new member gets from the cluster. See [Joining.Finish].
type Joined struct {
	Name        string
	Address     string
	Endpoints   []netip.AddrPort
	ClusterName string
	Keys        pki.Keys
	Authority   *pki.Authority // nil: the member gets no key of the authority
	Identity    *vl1.SecretIdentity
	Planet      []byte
	PlanetKey   *vl1.SigningKey // nil: the member gets no signing key
	Contacts    []Contact
	Former      []Contact // see Meta.Former
	Now         time.Time
}

// JoinFound is the state of a directory before a join.
type JoinFound struct {
	Dir *Dir     // set if the directory already belongs to a member of this cluster
	Key *pki.Key // the node key of an interrupted join; nil: there is none
}

// FindJoin looks at a directory before a join into the cluster of the authority. It refuses the same directories as
// [BeginJoin], and changes nothing.
func FindJoin(path string, ca pki.Fingerprint) (*JoinFound, error) {
	s, err := inspect(path)
	if err != nil {
		return nil, err
	}
	switch s {
	case stateMissing, stateEmpty:
		return &JoinFound{}, nil
	case stateJoining:
		in, err := readIntent(path)
		if err != nil {
			return nil, err
		}
		if in.CA != ca.String() {
			return nil, &Error{
				Path: filepath.Join(path, FileJoin), Err: ErrForeign, Why: "a join into another cluster was begun here",
				Fix: "finish it with a token of that cluster, or use another directory: --data-dir",
			}
		}
		k, err := readNodeKey(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return &JoinFound{Key: k}, err
	case stateRestoring:
		return nil, restoreUnfinished(path)
	case stateReady:
		d, err := Read(path)
		if err != nil {
			return nil, err
		}
		if d.Keys.Bundle != nil && d.Keys.Bundle.Has(ca) {
			return &JoinFound{Dir: d}, nil
		}
		return nil, &Error{
			Path: path, Err: ErrForeign, Why: fmt.Sprintf("is the directory of server %s of another cluster (%s, root %s)", d.Meta.Name, d.Meta.ClusterLabel(), d.Identity.Address),
			Fix: "use an empty or a new directory: --data-dir; an existing root cannot join another cluster",
		}
	}
	return nil, &Error{
		Path: path, Err: ErrForeign, Why: "holds an incomplete root",
		Fix: "complete it with rootctl init, or use an empty or a new directory: --data-dir",
	}
}

// BeginJoin prepares a directory for a join into the cluster of the authority, or continues an interrupted join. It takes the
// lock, writes join.json, which keeps rootd from making a root there, and makes the node key. It refuses the directory of a
// member of that cluster with [fs.ErrExist].
func BeginJoin(path string, ca pki.Fingerprint, now time.Time) (_ *Joining, err error) {
	var found *JoinFound
	l, err := prepare(path, func() error {
		if found, err = FindJoin(path, ca); err == nil && found.Dir != nil {
			return alreadyMember(path, found.Dir)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if err := writeJSON(addMissing, path, FileJoin, intent{CA: ca.String(), Begun: now.UTC().Truncate(time.Second)}, 0o644); err != nil {
		return nil, err
	}
	key, err := nodeKey(path)
	if err != nil {
		return nil, err
	}
	return &Joining{Path: path, Key: key, Resumed: found.Key != nil, mark: FileJoin, lock: l}, nil
}

// Finish writes what the cluster has sent, rootd.json last, and returns the directory with its lock. After an interruption at
// any moment, the next BeginJoin and Finish complete it. Before it writes, it refuses to replace an identity or a key.
func (j *Joining) Finish(o Joined) (*Dir, error) {
	if err := j.check(&o); err != nil {
		return nil, err
	}
	if err := writeKeys(j.Path, o.Keys); err != nil {
		return nil, err
	}
	if o.Authority != nil {
		if err := writePEM(put, j.Path, FileCAKey, o.Authority); err != nil { // the authority may have been rotated since an interruption
			return nil, err
		}
	}
	if err := writeIdentity(j.Path, o.Identity); err != nil {
		return nil, err
	}
	if o.PlanetKey != nil {
		if err := addMissing(j.Path, FileKey, []byte(o.PlanetKey.SecretString()+"\n"), 0o600); err != nil {
			return nil, err
		}
	}
	if err := put(j.Path, FilePlanet, o.Planet, 0o644); err != nil { // the planet may have changed since an interruption
		return nil, err
	}
	self := o.Keys.Credential.Self()
	m := Meta{
		Format: formatJoined, Name: o.Name, Cluster: self.Cluster.String(), Created: o.Now.UTC().Truncate(time.Second),
		ClusterName: o.ClusterName, Member: self.ID, Address: o.Address, Joined: true, Endpoints: o.Endpoints, Contacts: o.Contacts,
		Former: o.Former,
	}
	giveAllToOwner(j.Path) // before rootd.json, which makes the directory complete
	if err := writeChecked(add, j.Path, FileMeta, m); err != nil {
		return nil, err
	}
	if !j.keepsMark {
		_ = safefs.Remove(filepath.Join(j.Path, j.mark)) // if this fails, Open removes it
	}
	d, err := Read(j.Path)
	if err != nil {
		return nil, err
	}
	d.Created = true
	d.lock, j.lock = j.lock, nil
	return d, nil
}

// check refuses files that do not match each other or the directory.
func (j *Joining) check(o *Joined) error {
	if o.Name == "" || o.Identity == nil || o.Keys.Credential == nil {
		return errors.New("join: name, identity or certificate is missing")
	}
	if _, err := pki.NewKeychain(o.Keys); err != nil {
		return err
	}
	self := o.Keys.Credential.Self()
	if o.Authority != nil && o.Authority.Cluster() != self.Cluster {
		return fmt.Errorf("join: the CA key belongs to cluster %v, but the certificate to cluster %v", o.Authority.Cluster(), self.Cluster)
	}
	if mine, theirs := keyText(j.Key), keyText(o.Keys.Credential.Key()); !bytes.Equal(mine, theirs) {
		return errors.New("join: the certificate is for another key than " + FileNodeKey)
	}
	w, err := checkPlanet("the cluster's planet", o.Planet, o.Identity.Identity)
	if err != nil {
		return err
	}
	if o.PlanetKey != nil && o.PlanetKey.Public() != w.UpdateKey {
		return &Error{Path: "the cluster's planet key", Err: ErrBroken, Why: "does not sign its planet"}
	}
	if file := filepath.Join(j.Path, FileSecret); exists(file) {
		id, err := ReadIdentity(file)
		if err != nil {
			return err
		}
		if id.Identity != o.Identity.Identity {
			return otherIdentity(j.Path, id.Address)
		}
	}
	if o.PlanetKey != nil {
		_, err = readKey(filepath.Join(j.Path, FileKey), w)
	}
	return err
}

// Abandon undoes BeginJoin after the cluster has refused the machine. It keeps the files of a resumed join, because the
// cluster may know its key.
func (j *Joining) Abandon() error {
	if j.Resumed {
		return nil
	}
	for _, name := range []string{FileNodeKey, FilePublic, FileSecret, j.mark} { // join.json last: a key alone looks like an incomplete root
		if err := safefs.Remove(filepath.Join(j.Path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("undo join: %w", err)
		}
	}
	return nil
}

// Close releases the lock, unless Finish has passed it to the [Dir]. The join can continue later.
func (j *Joining) Close() error {
	if j.lock == nil {
		return nil
	}
	err := j.lock.Close()
	j.lock = nil
	return err
}

func readIntent(path string) (intent, error) {
	var in intent
	file := filepath.Join(path, FileJoin)
	b, err := safefs.ReadFile(file)
	if err != nil {
		return in, Explain(file, err)
	}
	if err := json.Unmarshal(b, &in); err != nil || in.CA == "" {
		return in, &Error{Path: file, Err: ErrBroken, Why: "damaged", Fix: "use a new directory: --data-dir"}
	}
	return in, nil
}

func joinUnfinished(path string) error {
	return &Error{
		Path: path, Err: ErrMissing, Why: "a join was begun here and is not finished",
		Fix: "run the same rootctl join again: it continues; if that cluster is lost, move this directory away",
	}
}

func alreadyMember(path string, d *Dir) error {
	return &Error{
		Path: path, Err: fs.ErrExist, Why: fmt.Sprintf("is a server of this cluster already: %v", d.Keys.Credential.Self()),
		Fix: "start it: rootd -data-dir " + path,
	}
}

func keyText(k *pki.Key) []byte {
	b, err := k.PEM()
	if err != nil {
		return nil
	}
	return b
}

func chainPEM(c *pki.Credential) []byte {
	var out []byte
	for _, der := range c.TLS().Certificate {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return out
}
