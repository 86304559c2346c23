package rootctl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"aead.dev/minisign"

	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

func readRecoveryKey(path string) (program.RecoveryKey, error) {
	key, err := readArchiveKey(path)
	if err != nil {
		return nil, err
	}
	return program.NewRecoveryKey(key.Identities()), nil
}

var errPassphrase = errors.New("the key has a passphrase")

// plainSecretKey returns the key of this machine, or nil if it has none. A key with a passphrase gives errPassphrase: no spare takes that.
func (e *env) plainSecretKey() (*minisign.PrivateKey, error) {
	key, err := program.ReadSecretKey(e.secretKeyPath(), func() (string, error) { return "", errPassphrase })
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // see above
	} else if err != nil {
		return nil, err
	}
	return &key, nil
}

// putSecretKey gives this machine the key that signs programs. It never replaces one.
func (e *env) putSecretKey(key *minisign.PrivateKey) error {
	path := e.secretKeyPath()
	if err := safefs.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return program.WriteSecretKey(path, *key)
}

// sealSpare writes upgrade.pub with a spare of its keys, and of the secret key if this machine or an earlier spare has it.
func (e *env) sealSpare(trust program.Trust, earlier *program.Spare, with program.RecoveryKey, root vl1.Address) error {
	own, err := e.plainSecretKey()
	if err != nil && !errors.Is(err, errPassphrase) {
		return err
	}
	return e.saveWithSpare(trust, program.Spare{Secret: own, Root: root}.Renewed(trust.Keys, earlier, e.now()), with)
}

func (e *env) saveWithSpare(trust program.Trust, spare program.Spare, with program.RecoveryKey) error {
	trust, err := trust.Seal(with, spare)
	if err != nil {
		return err
	}
	return trust.Save(e.dataDir)
}

// renewSpare updates the keys in the spare, if the data directory still has the recovery key, and reports whether it has. It never adds
// the secret of this machine: the service may have put a recovery key of its own there, with a spare.
func (e *env) renewSpare() bool {
	key, _ := readRecoveryKey(filepath.Join(e.dataDir, datadir.FileRecoveryKey)) // without it, no spare opens
	trust, _ := program.ReadTrust(e.dataDir)                                     // the same
	earlier := trust.Open(key)
	if earlier == nil {
		return false
	}
	return e.saveWithSpare(trust, program.Spare{Root: earlier.Root}.Renewed(trust.Keys, earlier, e.now()), key) == nil
}

// sealFor lets the recovery key in a file give back the keys of this member. It does nothing for "", or if the member has no keys.
func (e *env) sealFor(keyFile string, d *datadir.Dir) error {
	trust, err := program.ReadTrust(d.Path)
	if err != nil || keyFile == "" || len(trust.Keys) == 0 {
		return err
	}
	key, err := readRecoveryKey(keyFile)
	if err != nil {
		return err
	}
	return e.sealSpare(trust, trust.Open(key), key, d.Identity.Address)
}

// sealForNewKey is sealFor after rootctl backup set --new-key. If the new key will not give back the power to upgrade, it says so.
func (e *env) sealForNewKey(keyFile string) {
	d, err := datadir.Read(e.dataDir)
	isLocal := err == nil && e.address == "" && e.socket == ""
	if isLocal {
		if keys, _ := program.ReadKeys(d.Path); len(keys) == 0 {
			return
		}
		if err := e.sealFor(keyFile, d); err == nil && program.HasSecretKey(d.Path) {
			return
		}
	}
	e.note("note: to let %s give back the key that signs upgrades, run this where that key is: "+
		"rootctl upgrade trust --recovery-key %[1]s", keyFile)
}

// syncWithRecoveryKey seals a new spare for the key in a file. With takeSecret, it first gives this machine the secret if it lacks it.
func (e *env) syncWithRecoveryKey(ctx context.Context, keyFile string, d *datadir.Dir, takeSecret bool) error {
	key, err := readRecoveryKey(keyFile)
	if err != nil {
		return err
	}
	trust, err := program.ReadTrust(d.Path)
	if err != nil {
		return err
	}
	known := trust
	if status, err := e.rootd().UpgradeStatus(ctx); err == nil { // another member may have sealed one since this one has joined
		known = trust.With(program.Trust{Sealed: status.Sealed})
	}
	spare := known.Open(key)
	own, err := e.plainSecretKey()
	switch {
	case !takeSecret || trust.Keys.Signs(own) || errors.Is(err, errPassphrase):
	case err != nil:
		return err
	case spare == nil || !trust.Keys.Signs(spare.Secret):
		return &userError{
			what: fmt.Sprintf("neither this machine nor %s has the secret of a key that this server trusts", keyFile),
			hint: "name the recovery key of this cluster. If the secret is lost: rootctl upgrade trust --new here, and " +
				"rootctl upgrade trust KEY on all other servers",
		}
	case own != nil:
		return &userError{what: e.secretKeyPath() + " is a key that this server does not trust", hint: "move it away, and repeat the command"}
	default:
		if err := e.putSecretKey(spare.Secret); err != nil {
			return err
		}
		e.note("the key that signs upgrades is back, in %s", e.secretKeyPath())
	}
	return e.sealSpare(trust, spare, key, d.Identity.Address)
}
