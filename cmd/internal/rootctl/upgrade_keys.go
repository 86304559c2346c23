package rootctl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"aead.dev/minisign"
	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
)

const noUpgradeKey = "none"

// secretKeyPath returns where this machine keeps the key that signs programs.
func (e *env) secretKeyPath() string {
	isService := e.isServiceDir() || strings.HasPrefix(filepath.Clean(e.dataDir)+"/", program.ServiceDirectory+"/")
	if os.Geteuid() == 0 && isService {
		return program.ServiceSecretKey
	}
	return filepath.Join(e.dataDir, datadir.FileUpgradeSecret)
}

func (e *env) readSecretKey(path string) (minisign.PrivateKey, error) {
	return program.ReadSecretKey(path, func() (string, error) {
		if !e.terminal() {
			return "", &userError{what: path + " has a passphrase, and stdin is not a terminal", hint: "sign the file first: minisign -Sm FILE"}
		}
		return e.readHidden("passphrase of " + path + ": ")
	})
}

// ownKey returns the public key of this machine's secret key, which it makes if there is none.
func (e *env) ownKey() (program.Keys, error) {
	path := e.secretKeyPath()
	secret, err := e.readSecretKey(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = safefs.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			secret, err = program.CreateSecretKey(path)
		}
	}
	if err != nil {
		return nil, err
	}
	return program.Keys{secret.Public().(minisign.PublicKey)}, nil
}

// parsePublicKeys reads a key, or a file with keys.
func parsePublicKeys(arg string) (program.Keys, error) {
	text, err := safefs.ReadFile(arg)
	if err != nil {
		text = []byte(arg)
	}
	keys, err := program.ParseKeys(text)
	if err != nil || len(keys) == 0 {
		return nil, &userError{
			what: "neither a public key of minisign nor a file with one", usage: true,
			hint: "such a key has 56 characters and begins with RW; rootctl upgrade trust prints those of a server",
		}
	}
	return keys, nil
}

// upgradeKeyFlag is --upgrade-key of init and join.
type upgradeKeyFlag struct {
	text string
	keys program.Keys
}

func (f *upgradeKeyFlag) add(c *cobra.Command, byDefault string) {
	c.Flags().StringVar(&f.text, "upgrade-key", "",
		"public key of minisign, or its file, whose programs this server runs after rootctl upgrade; \"none\" for none (default: "+byDefault+")")
}

// parse checks the flag before anything is written.
func (f *upgradeKeyFlag) parse() (err error) {
	if f.text != "" && f.text != noUpgradeKey {
		f.keys, err = parsePublicKeys(f.text)
	}
	return err
}

// or returns the keys of the flag, or without it those that a member has offered.
func (f *upgradeKeyFlag) or(offered string) program.Trust {
	if f.text != "" {
		return program.Trust{Keys: f.keys}
	}
	trust, _ := program.ParseTrust([]byte(offered)) // none, if that member's file is damaged
	return trust
}

// trustAtInit gives a new root its keys, and returns a sentence about them.
func (e *env) trustAtInit(f *upgradeKeyFlag) (string, error) {
	keys, where := f.keys, ""
	if f.text == "" {
		var err error
		if keys, err = e.ownKey(); err != nil {
			return "", &userError{what: "the root is made, but it has no key for upgrades", err: err, hint: "see rootctl upgrade trust --help"}
		}
		where = "; its secret is in " + e.secretKeyPath()
	}
	if len(keys) == 0 {
		return describeTrust(keys), nil
	}
	e.offerKeysToRoot(keys)
	return describeTrust(keys) + where, keys.Save(e.dataDir)
}

func describeTrust(keys program.Keys) string {
	if len(keys) == 0 {
		return "runs no programs from the network; see rootctl upgrade trust --help"
	}
	return "accepts releases that are signed with key " + strings.Join(keys.IDs(), " or ")
}

func newUpgradeTrust(e *env) *cobra.Command {
	var create, remove bool
	var recoveryKey string
	c := &cobra.Command{
		Use:   "trust [KEY]",
		Short: "Show or change the keys whose programs this server runs",
		Long: "A server runs a program from rootctl upgrade only if one of its keys has signed it. trust adds a public key of minisign, given as text " +
			"or as a file. Whoever has the secret of that key can run any code as rootd and as rootctl on this machine.\n\n" +
			"trust changes the file upgrade.pub in the data directory, so run it on each server. It takes effect at once. " +
			"rootctl init and rootctl join set the first key. The setting upgrade.accept turns all keys off.\n\n" +
			"--recovery-key gives this machine the secret key after the one that had it is lost. With any change, it also lets a restore " +
			"with that recovery key give the change back.",
		Example: "  rootctl upgrade trust\n  rootctl upgrade trust --new\n  rootctl upgrade trust minisign.pub\n" +
			"  rootctl upgrade trust --remove 5D3A1C0E9B7F2468\n  rootctl upgrade trust --recovery-key recovery.key",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case e.address != "":
				return &userError{what: "keys cannot be changed or read from another machine", hint: "run this on the server", usage: true}
			case create && len(args) > 0, remove && len(args) == 0:
				return usageError("--remove needs a KEY, and --new takes none")
			}
			d, err := datadir.Read(e.dataDir)
			if err != nil {
				return err
			}
			changes := create || len(args) > 0
			keys, err := program.ReadKeys(e.dataDir)
			if err == nil && changes {
				if keys, err = e.changeKeys(keys, args, remove); err == nil {
					err = keys.Save(e.dataDir)
				}
			}
			switch {
			case err != nil: // returned below
			case recoveryKey != "":
				err = e.syncWithRecoveryKey(cmd.Context(), recoveryKey, d, !changes)
			case changes:
				if renewed := e.renewSpare(); create || !renewed && !remove {
					e.note("note: to have a restore give this key back, repeat the command with --recovery-key recovery.key on one server")
				}
			}
			return e.printKeys(keys, err)
		},
	}
	c.Flags().BoolVar(&create, "new", false, "trust the key of this machine, and make it if there is none")
	c.Flags().BoolVar(&remove, "remove", false, "stop trusting a key, given as text, as a file or by its ID")
	c.Flags().StringVar(&recoveryKey, "recovery-key", "",
		"the cluster's recovery.key `FILE`: get the secret key back, or seal a change for a restore")
	c.MarkFlagsMutuallyExclusive("new", "remove")
	return c
}

func (e *env) changeKeys(keys program.Keys, args []string, remove bool) (program.Keys, error) {
	if len(args) == 0 {
		own, err := e.ownKey()
		if err == nil {
			e.note("the secret key is %s; give the public key below to rootctl upgrade trust on the other servers", e.secretKeyPath())
		}
		return keys.With(own...), err
	}
	ids := []string{strings.ToUpper(args[0])}
	if !remove || len(args[0]) != len(program.KeyID(0)) {
		named, err := parsePublicKeys(args[0])
		if err != nil {
			return nil, err
		}
		if !remove {
			return keys.With(named...), e.trustAsRoot(named)
		}
		ids = named.IDs()
	}
	left := slices.DeleteFunc(slices.Clone(keys), func(k minisign.PublicKey) bool { return slices.Contains(ids, program.KeyID(k.ID())) })
	if len(left) == len(keys) {
		e.note("this server does not trust that key")
	}
	return left, e.trustAsRoot(nil, ids...)
}

func (e *env) printKeys(keys program.Keys, err error) error {
	type key struct {
		ID  string `json:"id"`
		Key string `json:"key"`
	}
	all := []key{}
	for _, k := range keys {
		all = append(all, key{program.KeyID(k.ID()), k.String()})
	}
	return e.print(all, err, func() {
		for k, row := range rows(e, all, "ID", "PUBLIC KEY") {
			row(k.ID, k.Key)
		}
		if len(all) == 0 {
			e.note("this server runs no programs from the network; --new makes a key")
		}
	})
}

// fileSigner finds or makes the signatures of programs.
type fileSigner struct {
	*env
	path string // of the secret key; "": that of this machine
	key  *minisign.PrivateKey
}

// signatureOf prefers a key that the operator has named, then a signature beside the file.
func (s *fileSigner) signatureOf(path string) (string, error) {
	if file, err := safefs.ReadFile(path + program.SignatureSuffix); err == nil && s.path == "" {
		return input.Text(file)
	}
	return s.sign(path)
}

func (s *fileSigner) sign(path string) (string, error) {
	file, err := openProgram(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	if s.key == nil {
		keyPath := s.path
		if keyPath == "" {
			keyPath = s.secretKeyPath()
		}
		key, err := s.readSecretKey(keyPath)
		if errors.Is(err, fs.ErrNotExist) && s.path == "" {
			return "", &userError{
				what: fmt.Sprintf("%s is not signed: there is no %s, and no key in %s", path, path+program.SignatureSuffix, keyPath),
				hint: "run this where rootctl init made the key, or name a key with --key, or sign the file there: rootctl upgrade sign FILE. " +
					"If that machine is lost: rootctl upgrade trust --recovery-key recovery.key",
			}
		} else if err != nil {
			return "", err
		}
		s.key = &key
		s.note("signing with key %s from %s", program.KeyID(key.ID()), keyPath)
	}
	return program.Sign(file, filepath.Base(path), *s.key)
}

func newUpgradeSign(e *env) *cobra.Command {
	signer := &fileSigner{env: e}
	c := &cobra.Command{
		Use:   "sign FILE...",
		Short: "Sign programs for an upgrade",
		Long: "sign writes FILE.minisig. With that beside the file, rootctl upgrade works on a machine that does not have the secret key. " +
			"minisign -Sm FILE does the same.",
		Example: "  rootctl upgrade sign rootd-VERSION-linux-amd64.tar.gz\n  rootctl upgrade sign rootd --key ~/upgrade.key",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, files []string) error {
			var written []string
			for _, path := range files {
				signature, err := signer.sign(path)
				if err != nil {
					return err
				}
				if err := datadir.WriteFile(path+program.SignatureSuffix, []byte(strings.TrimSpace(signature)+"\n"), 0o644); err != nil {
					return err
				}
				written = append(written, path+program.SignatureSuffix)
			}
			return e.print(written, nil, func() { e.printf("wrote %s\n", strings.Join(written, ", ")) })
		},
	}
	c.Flags().StringVar(&signer.path, "key", "", "file with the secret key (default: the one that rootctl init made on this machine)")
	return c
}
