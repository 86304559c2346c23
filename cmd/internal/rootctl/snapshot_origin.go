package rootctl

import (
	"cmp"
	"path/filepath"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/vl1"
)

// member returns the data directory on this machine, or nil if there is none that this user can read.
func (e *env) member() *datadir.Dir {
	d, err := datadir.Inspect(e.dataDir)
	if err != nil {
		return nil
	}
	return d
}

// sealKeys returns the keys for archives that are sealed whole: the operator's, and the identity of the root if this machine has it.
func (e *env) sealKeys(o *keyOptions) backup.Keys {
	return func() (all []age.Identity, err error) {
		if file := cmp.Or(o.keyFile, o.fallback); file != "" {
			key, err := readArchiveKey(file)
			return key.Identities(), err
		}
		root := o.root
		if root == nil {
			d := e.member()
			if d == nil {
				const hint = "name its key with --recovery-key recovery.key, or run this on a server of its cluster"
				return nil, &userError{what: "the backup is sealed", err: errNeedsKey, hint: hint}
			}
			root = d.Identity
		}
		return []age.Identity{backup.RootIdentity{Key: records.NewKey(root)}}, nil
	}
}

var errNeedsKey = &userError{what: "no key was given"}

// trust returns what this machine and the flags show about the operator's root.
func (e *env) trust(o *keyOptions) (t backup.Trust, err error) {
	if o.trustRoot != "" {
		if t.Address, err = vl1.ParseAddress(o.trustRoot); err != nil {
			return t, usageError("--trust-root: %v", err)
		}
	}
	if o.root != nil {
		t.Root = &o.root.Identity
	} else if d := e.member(); d != nil {
		t.Root, t.Cluster = &d.Identity.Identity, d.Meta.Cluster
	}
	if file := cmp.Or(o.keyFile, o.fallback); file != "" {
		text, err := datadir.ReadSecret(file)
		if err != nil {
			return t, err
		}
		if err := t.AddKey(text); err != nil {
			return t, badKeyFile(file, err)
		}
	}
	return t, nil
}

// originOf returns what the archive in a file proves, or an error if it is foreign or renamed. It was read to its end.
func (e *env) originOf(file string, a *snapshot.Archive, s *fsm.State, o *keyOptions) (backup.Origin, error) {
	t, err := e.trust(o)
	if err != nil {
		return "", err
	}
	return t.Check(filepath.Base(file), a, s)
}

func originText(origin backup.Origin, m *snapshot.Meta) string {
	root, _ := vl1.ParseIdentity(m.Cluster.Root) // the archive was verified
	switch origin {
	case backup.Proven:
		return "signed by your root, " + root.Address.String()
	case backup.Signed:
		return "signed by root " + root.Address.String() + "; nothing here shows that this is your root, so compare the address"
	}
	return "no signature, so it proves nothing about who made it; earlier versions did not sign"
}

// warnOfOrigin warns before an archive is used that does not prove its origin.
func (e *env) warnOfOrigin(origin backup.Origin, m *snapshot.Meta) {
	if origin != backup.Proven {
		e.note("warning: the backup: %s", originText(origin, m))
	}
}
