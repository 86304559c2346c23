package datadir

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// Options has the values with which [Create] makes missing files.
type Options struct {
	Name      string              // of the member
	Cluster   string              // name of the cluster, for display; "" = the member's
	Address   string              // host:port at which other members dial this one; "" = guessed at each start
	Endpoints []netip.AddrPort    // for the planet, in this order; at least one
	WorldID   uint64              // 0 = random
	Identity  *vl1.SecretIdentity // nil = a new one; must be valid
	Planet    []byte              // an existing signed planet, with Identity as a root; nil = a new one
	Key       *vl1.SigningKey     // signs Planet, or the new planet; nil = not stored here, or a new one
	Now       time.Time           // becomes the planet's timestamp
}

// OpenOrCreate opens the directory. It creates one that is missing, empty or incomplete.
func OpenOrCreate(path string, o Options) (*Dir, error) {
	d, err := Open(path)
	if errors.Is(err, ErrMissing) {
		return Create(path, o)
	}
	return d, err
}

// Create makes a data directory, or completes one after an interruption, and opens it. It never replaces an identity, a
// planet or a key. It opens a complete directory as it is, but refuses it if its identity differs from the one in o.
func Create(path string, o Options) (*Dir, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	s, err := inspect(path)
	if err != nil {
		return nil, err
	}
	switch s {
	case stateJoining:
		return nil, joinUnfinished(path)
	case stateRestoring:
		return nil, restoreUnfinished(path)
	case statePartial:
		if err := o.checkPartial(path); err != nil {
			return nil, err
		}
	}
	if s != stateReady {
		if err := create(path, o); err != nil {
			return nil, err
		}
	}
	d, err := Open(path)
	if err != nil {
		return nil, err
	}
	if err := o.sameAs(path, d); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	d.Created = s != stateReady
	return d, nil
}

// sameAs refuses a complete directory whose identity or planet differs from the one in o.
func (o *Options) sameAs(path string, d *Dir) error {
	if o.Identity != nil && d.Identity.Identity != o.Identity.Identity {
		return otherIdentity(path, d.Identity.Address)
	}
	if o.Planet == nil || bytes.Equal(o.Planet, d.PlanetRaw) {
		return nil
	}
	w, _, err := vl1.DecodeWorld(o.Planet)
	if err != nil {
		return err
	}
	if w.ID != d.Planet.ID || w.UpdateKey != d.Planet.UpdateKey {
		return &Error{
			Path: filepath.Join(path, FilePlanet), Err: ErrForeign, Why: fmt.Sprintf("is world %016x, not the one given (%016x)", d.Planet.ID, w.ID),
			Fix: "use another directory, or leave out the planet to keep this one",
		}
	}
	return nil // another version of the same planet: the log decides which is newer
}

func otherIdentity(path string, other vl1.Address) error {
	return &Error{
		Path: path, Err: ErrForeign, Why: "already belongs to the root " + other.String(),
		Fix: "use another directory, or leave out the identity to keep this one",
	}
}

func (o *Options) check() error {
	switch {
	case o.Name == "":
		return errors.New("create data directory: no server name")
	case o.Planet != nil && o.Identity == nil:
		return errors.New("create data directory: a planet without the identity of its root")
	case o.Planet != nil:
		w, err := checkPlanet("the given planet", o.Planet, o.Identity.Identity)
		if err == nil && o.Key != nil && o.Key.Public() != w.UpdateKey {
			err = &Error{Path: "the given key", Err: ErrForeign, Why: "does not sign the given planet"}
		}
		return err
	case len(o.Endpoints) == 0:
		return errors.New("create data directory: no endpoint at which devices reach this server: set one")
	case len(o.Endpoints) > vl1.MaxEndpoints:
		return fmt.Errorf("create data directory: %d endpoints, a planet holds at most %d per root", len(o.Endpoints), vl1.MaxEndpoints)
	case slices.Contains(BuiltinWorlds[:], o.WorldID):
		return fmt.Errorf("create data directory: world ID %016x is built into clients: choose another one", o.WorldID)
	}
	return nil
}

// checkPartial refuses an incomplete directory if a file is broken or belongs to another identity. It changes nothing.
func (o *Options) checkPartial(path string) error {
	id, err := readIdentity(path)
	if errors.Is(err, fs.ErrNotExist) {
		if planet := filepath.Join(path, FilePlanet); exists(planet) {
			return &Error{Path: planet, Err: ErrForeign, Why: "is a planet without the identity of its root", Fix: "copy its " + FileSecret + " into the directory, or move the planet away"}
		}
		_, err := readKey(filepath.Join(path, FileKey), nil)
		return err
	} else if err != nil {
		return err
	}
	if o.Identity != nil && id.Identity != o.Identity.Identity {
		return otherIdentity(path, id.Address)
	}
	planetPath := filepath.Join(path, FilePlanet)
	raw, err := safefs.ReadFile(planetPath)
	if err == nil {
		raw = input.Bytes(raw)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		raw = o.Planet
	case err != nil:
		return Explain(planetPath, err)
	case o.Planet != nil && !bytes.Equal(raw, o.Planet):
		return &Error{Path: planetPath, Err: ErrForeign, Why: "is not the planet given", Fix: "use another directory, or move this file away"}
	}
	var planet *vl1.World
	if raw != nil {
		if planet, err = checkPlanet(planetPath, raw, id.Identity); err != nil {
			return err
		}
	}
	if _, err = readKey(filepath.Join(path, FileKey), planet); err != nil {
		return err
	}
	a, err := readAuthority(path, FileCAKey, pki.ClusterID{})
	if err != nil || a == nil {
		return err
	}
	return checkCertificates(path, &Meta{Cluster: a.Cluster().String(), Member: firstMember})
}

// create writes the missing files, rootd.json last. Each file is durable before it writes the next one.
func create(path string, o Options) (err error) {
	var found state
	l, err := prepare(path, func() (err error) { found, err = inspect(path); return err })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if found == stateReady {
		return nil // another process has completed it
	}
	id, err := createIdentity(path, o.Identity)
	if err != nil {
		return err
	}
	if err := createPlanet(path, o, id); err != nil {
		return err
	}
	return createCluster(path, o)
}

// createCluster writes the certificates of a new cluster, and then rootd.json.
func createCluster(path string, o Options) error {
	var cluster pki.ClusterID
	_, _ = rand.Read(cluster[:]) // never fails
	if a, err := readAuthority(path, FileCAKey, pki.ClusterID{}); err != nil {
		return err
	} else if a != nil {
		cluster = a.Cluster() // chosen before an interruption
	}
	m := Meta{
		Format: formatFounded, Name: o.Name, Cluster: cluster.String(), ClusterName: o.Cluster, Member: firstMember, Address: o.Address,
		Created: o.Now.UTC().Truncate(time.Second),
	}
	if err := createCertificates(path, &m); err != nil {
		return err
	}
	return writeChecked(add, path, FileMeta, m)
}

// createIdentity returns the identity in the directory. If there is none, it writes id, or a new identity if id is nil.
func createIdentity(dir string, id *vl1.SecretIdentity) (_ *vl1.SecretIdentity, err error) {
	switch path := filepath.Join(dir, FileSecret); {
	case exists(path):
		if id, err = ReadIdentity(path); err != nil {
			return nil, err
		}
	case id == nil:
		if id, err = vl1.NewHasher().Generate(); err != nil {
			return nil, fmt.Errorf("generate identity: %w", err)
		}
	default:
		if err := vl1.NewHasher().Validate(&id.Identity); err != nil {
			return nil, fmt.Errorf("identity %s: %w", id.Address, err)
		}
	}
	return id, writeIdentity(dir, id)
}

// writeIdentity writes the files of an identity, unless they exist.
func writeIdentity(dir string, id *vl1.SecretIdentity) error {
	if err := addMissing(dir, FileSecret, []byte(id.SecretString()+"\n"), 0o600); err != nil {
		return err
	}
	return addMissing(dir, FilePublic, []byte(id.Identity.String()+"\n"), 0o644)
}

// createPlanet makes a planet and the key that signs it, unless there is a planet.
func createPlanet(dir string, o Options, id *vl1.SecretIdentity) error {
	planetPath := filepath.Join(dir, FilePlanet)
	if exists(planetPath) {
		return nil
	}
	keyPath := filepath.Join(dir, FileKey)
	key, err := readKey(keyPath, nil)
	if err != nil {
		return err
	}
	if key == nil && o.Key != nil {
		if err := add(dir, FileKey, []byte(o.Key.SecretString()+"\n"), 0o600); err != nil {
			return err
		}
		key = o.Key
	}
	if o.Planet != nil {
		return add(dir, FilePlanet, o.Planet, 0o644)
	}
	if key == nil {
		if key, err = NewKey(keyPath); err != nil {
			return err
		}
	}
	w := &vl1.World{
		Type: vl1.WorldPlanet, ID: cmp.Or(o.WorldID, RandomWorldID()), Timestamp: uint64(o.Now.UnixMilli()), UpdateKey: key.Public(),
		Roots: []vl1.Root{{Identity: id.Identity, Endpoints: o.Endpoints}},
	}
	w.Sign(key)
	raw := w.AppendBinary(nil)
	if _, err := checkPlanet(planetPath, raw, id.Identity); err != nil {
		return err
	}
	return add(dir, FilePlanet, raw, 0o644)
}

// NewKey makes a signing key and writes it to a new file.
func NewKey(path string) (*vl1.SigningKey, error) {
	key, err := vl1.GenerateSigningKey()
	if err != nil {
		return nil, fmt.Errorf("generate signing key: %w", err)
	}
	if err := CreateFile(path, []byte(key.SecretString()+"\n"), 0o600); err != nil {
		return nil, fmt.Errorf("create %s: %w", path, err)
	}
	return key, nil
}

// BuiltinWorlds are the IDs of the planets built into clients. A client could replace a planet with such an ID by its
// built-in one.
var BuiltinWorlds = [...]uint64{vl1.WorldIDEarth, vl1.WorldIDMars}

// RandomWorldID returns an ID for a new planet: not 0, and not in [BuiltinWorlds].
func RandomWorldID() uint64 {
	for {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		id := binary.BigEndian.Uint64(b[:])
		if id != 0 && !slices.Contains(BuiltinWorlds[:], id) {
			return id
		}
	}
}
