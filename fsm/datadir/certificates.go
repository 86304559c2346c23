package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
)

// firstMember is the ID of the member that founds a cluster.
const firstMember pki.MemberID = 1

const (
	hintRejoin   = "restore it from a backup, or remove this server and join again in a new directory"
	hintCopy     = "copy it from another server, or restore it from a backup"
	hintReplaced = "a file was replaced: restore all files from the same backup"
)

// SaveKeys stores a new certificate for the key of this member, and the trusted authorities. It writes the authorities first:
// after a crash between the two files, the old certificate works as long as its authority is trusted.
func (d *Dir) SaveKeys(k pki.Keys) error {
	if err := checkKeys(d.Path, &d.Meta, k); err != nil {
		return err
	}
	if k.Credential.Self().KeyHash != d.Keys.Credential.Self().KeyHash {
		return errors.New("store certificate: it is not for the key in " + FileNodeKey)
	}
	if err := writeKeys(d.Path, k); err != nil {
		return err
	}
	d.Keys = k
	return nil
}

// SaveAuthority stores the authority that signs new certificates, during a rotation.
func (d *Dir) SaveAuthority(a *pki.Authority) error {
	if err := d.writeAuthority(FileCAKey, a); err != nil {
		return err
	}
	d.Authority = a
	return nil
}

// SaveNext stores the authority that a rotation will activate; nil removes it.
func (d *Dir) SaveNext(a *pki.Authority) error {
	if a == nil {
		if err := safefs.Remove(filepath.Join(d.Path, FileCANext)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove %s: %w", FileCANext, err)
		}
	} else if err := d.writeAuthority(FileCANext, a); err != nil {
		return err
	}
	d.Next = a
	return nil
}

func (d *Dir) writeAuthority(name string, a *pki.Authority) error {
	if a.Cluster() != d.Meta.cluster() {
		return fmt.Errorf("store %v: it belongs to another cluster than this server (%s)", a, d.Meta.Cluster)
	}
	return writePEM(put, d.Path, name, a)
}

// createCertificates makes the authority, the node key and its certificate, unless they exist.
func createCertificates(path string, m *Meta) error {
	now := time.Now() // not the planet's timestamp: other members check certificates by their clocks
	a, err := readAuthority(path, FileCAKey, m.cluster())
	if err != nil {
		return err
	}
	if a == nil {
		if a, err = pki.NewAuthority(m.cluster(), m.ClusterLabel(), now); err != nil {
			return err
		}
		if err := writePEM(add, path, FileCAKey, a); err != nil {
			return err
		}
	}
	bundle, err := pki.NewBundle(a.Certificate())
	if err != nil {
		return err
	}
	if err := addMissing(path, FileCA, bundle.PEM(), 0o644); err != nil {
		return err
	}
	key, err := nodeKey(path)
	if err != nil {
		return err
	}
	if exists(filepath.Join(path, FileNode)) {
		return nil
	}
	_, chain, err := a.Issue(key, pki.Member{Cluster: m.cluster(), ID: m.Member, Name: m.Name}, now)
	if err != nil {
		return err
	}
	return add(path, FileNode, chain, 0o644)
}

// checkCertificates refuses files that would make createCertificates fail. It changes nothing.
func checkCertificates(path string, m *Meta) error {
	if _, err := readAuthority(path, FileCAKey, m.cluster()); err != nil {
		return err
	}
	if _, err := readNodeKey(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !exists(filepath.Join(path, FileNode)) || !exists(filepath.Join(path, FileCA)) {
		return nil
	}
	_, err := readKeys(path, m)
	return err
}

func nodeKey(path string) (*pki.Key, error) {
	k, err := readNodeKey(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return k, err
	}
	if k, err = pki.NewKey(); err != nil {
		return nil, err
	}
	return k, writePEM(add, path, FileNodeKey, k)
}

// readNodeKey fails with [fs.ErrNotExist] if there is no key.
func readNodeKey(path string) (*pki.Key, error) {
	file := filepath.Join(path, FileNodeKey)
	b, err := ReadSecret(file)
	if err != nil {
		return nil, err
	}
	k, err := pki.ParseKey(b)
	if err != nil {
		return nil, broken(file, err, hintRejoin)
	}
	return k, nil
}

// readAuthority returns nil without an error if there is no key of the authority. A zero cluster means any.
func readAuthority(dir, name string, cluster pki.ClusterID) (*pki.Authority, error) {
	file := filepath.Join(dir, name)
	b, err := ReadSecret(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // the key is optional
	} else if err != nil {
		return nil, err
	}
	a, err := pki.ParseAuthority(b)
	if err != nil {
		return nil, broken(file, err, "restore it from a backup, or copy it from another server")
	}
	if cluster != (pki.ClusterID{}) && a.Cluster() != cluster {
		return nil, &Error{Path: file, Err: ErrBroken, Why: fmt.Sprintf("belongs to cluster %v, this server to %v", a.Cluster(), cluster), Fix: hintReplaced}
	}
	return a, nil
}

func readKeys(path string, m *Meta) (pki.Keys, error) {
	var k pki.Keys
	file := filepath.Join(path, FileCA)
	b, err := safefs.ReadFile(file)
	if err != nil {
		return k, missingFile(file, err, hintCopy)
	}
	if k.Bundle, err = pki.ParseBundle(b); err != nil {
		return k, broken(file, err, hintCopy)
	}
	key, err := readNodeKey(path)
	if err != nil {
		return k, missingFile(filepath.Join(path, FileNodeKey), err, hintRejoin)
	}
	file = filepath.Join(path, FileNode)
	if b, err = safefs.ReadFile(file); err != nil {
		return k, missingFile(file, err, hintRejoin)
	}
	if k.Credential, err = pki.NewCredential(key, b); err != nil {
		return k, broken(file, err, hintRejoin)
	}
	return k, checkKeys(path, m, k)
}

func checkKeys(path string, m *Meta, k pki.Keys) error {
	file := filepath.Join(path, FileNode)
	if _, err := pki.NewKeychain(k); err != nil {
		return broken(file, err, "if the authority was rotated while this server was down, join again in a new directory")
	}
	if self := k.Credential.Self(); self.Cluster != m.cluster() || self.ID != m.Member {
		return &Error{
			Path: file, Err: ErrBroken, Why: fmt.Sprintf("belongs to %v of cluster %v, this is server %d of %s", self, self.Cluster, m.Member, m.Cluster),
			Fix: hintReplaced,
		}
	}
	return nil
}

func writeKeys(path string, k pki.Keys) error {
	if err := put(path, FileCA, k.Bundle.PEM(), 0o644); err != nil {
		return err
	}
	return put(path, FileNode, chainPEM(k.Credential), 0o644)
}
