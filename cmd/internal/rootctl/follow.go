package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"aead.dev/minisign"

	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
)

// An upgrade puts a new rootd into the data directory, and leaves the installed files alone. That rootd contains its rootctl, so the
// installed rootctl hands its command line over to it.
//
// The user of the service can change the data directory. So root runs nothing from there: it keeps a copy of the program, which it has
// verified with keys of its own. For the same reason that user cannot choose an older program for root: after a rollback of a package,
// root runs only the rootctl that the package has replaced.

const (
	// installedVariable tells the rootctl of an upgrade which file the operator has started.
	installedVariable = "ROOTCTL_INSTALLED"

	serviceKeysDir     = "/etc/rootd"       // its upgrade.pub has the keys whose programs root runs as rootctl
	serviceProgramsDir = "/var/cache/rootd" // has the copies of those programs
	fileFormerRootctl  = "former-rootctl"   // in serviceProgramsDir; scripts/package/preinstall.sh writes it
)

// Follow replaces this process by the rootctl of the member on this machine, if that runs another version. Otherwise it returns.
func Follow() {
	e := &env{stdout: io.Discard, stderr: os.Stderr, getenv: os.Getenv}
	defer e.escapeOutput()()
	dataDir := e.localDataDir(os.Args[1:])
	if dataDir == "" || asksOwnVersion(os.Args[1:]) {
		return
	}
	self, _ := os.Executable() // without it, no rootd is found beside it
	f := follower{
		self: program.Self(), rootd: filepath.Join(filepath.Dir(self), "rootd"),
		keysDir: serviceKeysDir, copies: program.Store{Dir: serviceProgramsDir},
	}
	file, err := f.find(context.Background(), dataDir)
	if file != "" {
		environment := append(os.Environ(), installedVariable+"="+installedRootctl())
		err = syscall.Exec(file, append([]string{"rootctl"}, os.Args[1:]...), environment)
	}
	if err != nil {
		e.note("warning: this rootctl is older than the server, and cannot run the server's own: %v", err)
		e.note("hint: install the rootctl of that version, or let root trust its key: sudo rootctl upgrade trust KEY")
	}
}

// asksOwnVersion reports whether a command line asks for the version of this very file, as [program.IdentifyRootctl] does.
func asksOwnVersion(args []string) bool { return len(args) == 1 && args[0] == "--version" }

// IsCalled reports whether this process was started under the name rootctl.
func IsCalled() bool { return len(os.Args) > 0 && filepath.Base(os.Args[0]) == "rootctl" }

// installedRootctl returns the file that the operator has started, which outlasts the program of an upgrade.
func installedRootctl() string {
	self, _ := os.Executable()
	return cmp.Or(os.Getenv(installedVariable), self, os.Args[0])
}

// localDataDir returns the data directory that a command line is about, or "" if it is for a remote member. The command and its flags may
// be those of a later version.
func (e *env) localDataDir(args []string) string {
	root := newRoot(e)
	flags := root.PersistentFlags()
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.BoolP("help", "h", false, "")
	flags.SetOutput(io.Discard)
	switch {
	case flags.Parse(args) != nil, e.instance.Check() != nil:
		return ""
	case e.address != "" && e.pass != "": // without a certificate, it is the address of a new member
		return ""
	case e.instance != "" && !flags.Changed("data-dir"):
		return e.instance.DataDir()
	}
	return e.dataDir
}

// follower finds the program that runs a command in place of this one.
type follower struct {
	self    program.Program
	rootd   string        // the file beside this program
	keysDir string        // see serviceKeysDir
	copies  program.Store // see serviceProgramsDir
}

// find returns the file to run, or "" for this program. An error says why the member's program cannot run although it reads more.
func (f follower) find(ctx context.Context, dataDir string) (string, error) {
	store := program.StoreOf(dataDir)
	p := store.Proven()
	if p == nil || p.Compare(f.self) == 0 {
		return "", nil
	}
	// A newer rootctl that the operator has fetched, perhaps to read a newer backup, must run as itself.
	isOlder := p.Compare(f.self) < 0
	if isOlder && !store.HasLeft(f.rootd) {
		return "", nil
	}
	if p.Feature >= program.RootctlLevel && isOwnFile(dataDir) && isOwnFile(store.Dir) && isOwnFile(store.Path(*p)) {
		return store.Path(*p), nil
	}
	if isOlder {
		return f.formerRootctl(ctx, *p), nil
	}
	copied, err := f.copyOf(ctx, store, *p)
	switch {
	case err == nil && copied.Compare(f.self) > 0: // the record in the data directory may be false
		return f.copies.Path(copied), nil
	case p.Feature > f.self.Feature:
		return "", err
	}
	return "", nil
}

// formerRootctl returns the rootctl that the last package has replaced, if it has the version of a program. Otherwise it returns "".
func (f follower) formerRootctl(ctx context.Context, p program.Program) string {
	file := filepath.Join(f.copies.Dir, fileFormerRootctl)
	if !isOwnFile(f.copies.Dir) || !isOwnFile(file) {
		return ""
	}
	former, err := program.IdentifyRootctl(ctx, file)
	if err != nil || former.Version != p.Version || former.Feature != p.Feature {
		return ""
	}
	return file
}

func (f follower) copyOf(ctx context.Context, from program.Store, p program.Program) (program.Program, error) {
	if err := safefs.MkdirAll(f.copies.Dir, 0o700); err != nil {
		return program.Program{}, err
	}
	if !isOwnFile(f.keysDir) || !isOwnFile(f.copies.Dir) {
		return program.Program{}, fmt.Errorf("%s and %s must be directories that only this user can change", f.keysDir, f.copies.Dir)
	}
	keys, err := program.ReadKeys(f.keysDir)
	if err != nil {
		return program.Program{}, err
	}
	noPassphrase := func() (string, error) { return "", errors.ErrUnsupported }
	if secret, err := program.ReadSecretKey(filepath.Join(f.keysDir, datadir.FileUpgradeSecret), noPassphrase); err == nil {
		keys = keys.With(secret.Public().(minisign.PublicKey))
	}
	return f.copies.CopyVerified(ctx, from, p, keys)
}

// trustAsRoot changes the keys whose programs root runs as rootctl. It does nothing unless root runs the command for the service.
// The keys must not come from the data directory.
func (e *env) trustAsRoot(add program.Keys, removeIDs ...string) error {
	if e.secretKeyPath() != program.ServiceSecretKey {
		return nil
	}
	before, err := program.ReadKeys(serviceKeysDir)
	if err != nil {
		return err
	}
	isRemoved := func(k minisign.PublicKey) bool { return slices.Contains(removeIDs, program.KeyID(k.ID())) }
	keys := slices.DeleteFunc(slices.Clone(before.With(add...)), isRemoved)
	if slices.Equal(keys.IDs(), before.IDs()) {
		return nil
	}
	if err := safefs.MkdirAll(serviceKeysDir, 0o755); err != nil {
		return err
	}
	return keys.Save(serviceKeysDir)
}

// offerKeysToRoot is [env.trustAsRoot] for a job that must not fail for it: a container may have a read-only /etc.
func (e *env) offerKeysToRoot(keys program.Keys) {
	if err := e.trustAsRoot(keys); err != nil {
		e.note("warning: under sudo, rootctl will not follow an upgrade of this server: %v", err)
		e.note("hint: make %s writable, and run sudo rootctl upgrade trust KEY", serviceKeysDir)
	}
}
