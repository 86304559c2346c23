package rootctl

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// newSnapshot has the former names of commands. It is hidden.
func newSnapshot(e *env) *cobra.Command {
	return group("snapshot", "The former name of rootctl backup and rootctl restore", "",
		newSnapshotSave(e), newSnapshotList(e), newSnapshotFetch(e), newSnapshotInspect(e), newSnapshotVerify(e), newSnapshotDiff(e), newSnapshotDrill(e), newSnapshotRestore(e))
}

// archive opens the archive in a file, or on standard input. The keys are for one that is sealed whole.
func (e *env) archive(name string, watch io.Writer, keys *keyOptions) (*snapshot.Archive, func(), error) {
	r, closer := e.stdin, func() {}
	if kindOf(name) == directoryStore || kindOf(name) == bucketStore {
		const hint = "rootctl backup list shows its full backups, and rootctl backup drill tests all of it"
		return nil, nil, &userError{what: name + " is a store, not a file on this machine", hint: hint}
	}
	if name != "-" {
		f, err := safefs.Open(name)
		if err != nil {
			return nil, nil, err
		}
		r, closer = f, func() { _ = f.Close() }
	} else {
		name = "standard input"
	}
	a, err := e.openArchive(io.TeeReader(r, watch), keys)
	if err != nil {
		closer()
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	return a, closer, nil
}

func (e *env) openArchive(r io.Reader, keys *keyOptions) (*snapshot.Archive, error) {
	plain, sealed, err := backup.Unseal(r, e.sealKeys(keys))
	if err != nil {
		return nil, err
	}
	keys.unsealed = keys.unsealed || sealed
	return snapshot.Open(bufio.NewReaderSize(plain, 1<<18))
}

// fileSize returns the size of a file for the progress display, 0 if it is unknown.
func fileSize(name string) int64 {
	if fi, err := safefs.Stat(name); err == nil && fi.Mode().IsRegular() {
		return fi.Size()
	}
	return 0
}

// passphraseVariable is the environment variable that may hold the passphrase of an archive.
const passphraseVariable = "ROOTD_PASSPHRASE"

// keyOptions name the key or passphrase that opens the secrets of an archive. Every command that opens them has these flags.
type keyOptions struct {
	keyFile        string
	passphraseFile string
	trustRoot      string

	root         *vl1.SecretIdentity // from a file; nil: none was named
	hasFiles     bool                // files with the identity and the CA were named, so the secrets may stay sealed
	leaveSecrets bool                // the key is only for an archive that is sealed whole
	unsealed     bool                // such an archive was opened
	fallback     string              // key file that is used if an archive needs one, and none is named
	phrase       string              // once it is known, so that nobody is asked twice
}

// keyFlag adds the flags for a command that leaves the secrets sealed.
func (o *keyOptions) keyFlag(c *cobra.Command, prefix string) {
	f := c.Flags()
	f.StringVar(&o.keyFile, "recovery-key", "", prefix+"file with the age secret key (AGE-SECRET-KEY-1...) that opens the backup, such as recovery.key")
	f.StringVar(&o.trustRoot, "trust-root", "", prefix+"accept only backups of the root with this `ADDRESS` (default: those that the key was given to)")
}

func (o *keyOptions) flags(c *cobra.Command, prefix string) {
	o.keyFlag(c, prefix)
	f := c.Flags()
	f.StringVar(&o.passphraseFile, "passphrase-file", "", prefix+"file with the passphrase of the backup on its first line (default: "+passphraseVariable+", or a prompt)")
	c.MarkFlagsMutuallyExclusive("recovery-key", "passphrase-file")
}

func (o *keyOptions) given() bool { return o.keyFile != "" || o.passphraseFile != "" }

func (o *keyOptions) useFallback() { o.keyFile = cmp.Or(o.keyFile, o.fallback) }

// needsNoSecrets reports whether a restore takes the secrets from files, because the key of an archive is not here.
func (o *keyOptions) needsNoSecrets(m *snapshot.Meta) bool {
	return o.hasFiles && m.Secrets.Seal == snapshot.SealRecipients && !o.given() && o.fallback == ""
}

// unseal returns the key that opens the secrets of an archive.
func (e *env) unseal(m *snapshot.Meta, o *keyOptions) (snapshot.Key, error) {
	switch m.Secrets.Seal {
	case snapshot.SealRecipients:
		return unsealKey(m, o)
	case snapshot.SealPassphrase:
		text, err := e.passphrase(o)
		if err != nil {
			return snapshot.Key{}, err
		}
		o.phrase = text
		return snapshot.Passphrase(text)
	}
	if o.given() {
		return snapshot.Key{}, &userError{what: "the backup holds no secrets: there is nothing to open", hint: "leave out --recovery-key and --passphrase-file"}
	}
	return snapshot.Key{}, nil
}

func unsealKey(m *snapshot.Meta, o *keyOptions) (snapshot.Key, error) {
	if o.useFallback(); o.keyFile == "" {
		what := "the secrets of the backup are sealed to " + strings.Join(m.Secrets.Recipients, ", ")
		if o.passphraseFile != "" {
			what += ", not with a passphrase"
		}
		return snapshot.Key{}, &userError{what: what, hint: "name the file with the secret key of one of them: --recovery-key FILE"}
	}
	return readArchiveKey(o.keyFile)
}

func readArchiveKey(path string) (snapshot.Key, error) {
	text, err := datadir.ReadSecret(path)
	if err != nil {
		return snapshot.Key{}, err
	}
	k, err := snapshot.ParseKey(string(text))
	if err != nil {
		return k, badKeyFile(path, err)
	}
	return k, nil
}

func badKeyFile(path string, err error) error {
	return &userError{what: path, err: err, hint: "use the recovery.key of the cluster, or its line that begins with AGE-SECRET-KEY"}
}

// passphrase returns the passphrase of an archive: from a file, from the environment, or from a prompt.
func (e *env) passphrase(o *keyOptions) (string, error) {
	switch text := e.getenv(passphraseVariable); {
	case o.keyFile != "":
		return "", &userError{what: "the secrets of the backup are sealed with a passphrase, not to a key", hint: "give it with --passphrase-file or " + passphraseVariable}
	case o.phrase != "":
		return o.phrase, nil
	case o.passphraseFile != "":
		return readPassphrase(o.passphraseFile)
	case text != "":
		return text, nil
	case e.terminal():
		text, err := e.readHidden("passphrase of the backup: ")
		if err != nil || text != "" {
			return text, err
		}
	}
	return "", &userError{what: "the secrets of the backup are sealed with a passphrase", hint: "give it with --passphrase-file or " + passphraseVariable}
}

// readPassphrase returns the content of a file that only its owner may read. Package snapshot finds the passphrase in it.
func readPassphrase(path string) (string, error) {
	b, err := datadir.ReadSecret(path)
	if err != nil {
		return "", err
	}
	if line, err := input.Line(b); err == nil && line == "" {
		return "", &userError{what: path + " is empty", hint: "write the passphrase on its first line"}
	}
	return string(b), nil
}

func (e *env) readHidden(prompt string) (string, error) {
	f, ok := e.stdin.(*os.File)
	if !ok {
		return "", io.ErrUnexpectedEOF
	}
	fmt.Fprint(e.stderr, prompt)
	b, err := term.ReadPassword(int(f.Fd()))
	fmt.Fprintln(e.stderr)
	return string(b), err
}

func newSnapshotInspect(e *env) *cobra.Command {
	o := keyOptions{leaveSecrets: true}
	c := &cobra.Command{
		Use:   "inspect FILE|-",
		Short: "Show what is in a backup",
		Long: "inspect reads a backup to its end, verifies it, and shows what is in it: counts, sizes, fingerprints, the kinds of secrets, and who can open them. It shows no " +
			"secrets, and needs no rootd. It needs a key only for a backup that is sealed whole, and not on a server.",
		Example: "  rootctl backup inspect alice.rootd\n  rootctl backup inspect alice.rootd -o json",
		RunE: func(_ *cobra.Command, args []string) error {
			v, err := e.verify(args[0], &o)
			return e.print(v, err, func() { v.print(e) })
		},
	}
	o.keyFlag(c, "")
	return c
}

func newSnapshotVerify(e *env) *cobra.Command {
	var o keyOptions
	c := &cobra.Command{
		Use:   "verify FILE|-",
		Short: "Check every byte of a backup",
		Long: "verify reads a backup to its end and checks all of it: checksums, every record, the state hash, the root's signature, and that it was not renamed. With --recovery-key, --passphrase-file or " + passphraseVariable +
			" it also opens the secrets, and checks that they belong to this root and this planet. It changes nothing, shows no secrets, and needs no rootd.",
		Example: "  rootctl backup verify alice.rootd\n  rootctl backup verify alice.rootd --recovery-key key.txt",
		RunE: func(_ *cobra.Command, args []string) error {
			v, err := e.verify(args[0], &o)
			return e.print(v, err, func() {
				secrets := "none in it"
				switch {
				case v.Opened:
					secrets = "opened and valid: " + secretsText(v.Meta)
				case v.Meta.Secrets.Any():
					secrets = "sealed, not opened"
				}
				e.fields("Verified", fmt.Sprintf("%s  %s", v.File, bytesText(v.Bytes)), "State hash", v.Meta.StateHash, "Devices", count(v.Meta.Counts.Peers), "Secrets", secrets,
					"Origin", originText(v.Origin, v.Meta), "Took", fmt.Sprintf("%s, %s", v.took.Round(time.Millisecond), throughput(v.Bytes, v.took)))
			})
		},
	}
	o.flags(c, "")
	return c
}

// verified is an archive that was read to its end without errors.
type verified struct {
	File     string             `json:"file"`
	Bytes    int64              `json:"bytes"`
	Meta     *snapshot.Meta     `json:"meta"`
	Sections []snapshot.Section `json:"sections"`
	Opened   bool               `json:"secrets_opened"`
	Origin   backup.Origin      `json:"origin"`
	Networks int                `json:"networks"`
	Devices  int                `json:"devices"` // of all networks

	state *fsm.State // without its peers
	took  time.Duration
}

// verify reads an archive to its end. It opens the secrets if a key or passphrase is given.
func (e *env) verify(file string, o *keyOptions) (*verified, error) {
	began := time.Now()
	p := e.newProgress("verifying", fileSize(file))
	defer p.done()
	a, closer, err := e.archive(file, p, o)
	if err != nil {
		return nil, err
	}
	defer closer()
	v := &verified{File: file}
	if err := a.Peers(func(st *fsm.State) error { v.state = st; return nil }, nil); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	v.Meta, v.Sections, v.Bytes = a.Meta(), a.Sections(), p.n
	v.Networks, v.Devices = v.state.Networks.Len()
	fromVariable := !o.given() && a.Meta().Secrets.Seal == snapshot.SealPassphrase && e.getenv(passphraseVariable) != ""
	keyWasForSeal := o.unsealed && !a.Meta().Secrets.Any()
	if (o.given() || fromVariable) && !o.leaveSecrets && !keyWasForSeal {
		key, err := e.unseal(a.Meta(), o)
		if err != nil {
			return nil, err
		}
		s, err := a.OpenSecrets(key)
		if errors.Is(err, snapshot.ErrSealed) && fromVariable {
			return nil, &userError{what: file + " is good, but " + passphraseVariable + " does not open its secrets", err: err, hint: "set the passphrase that it was saved with, or unset the variable to verify without it"}
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if err := checkSecrets(a.Meta(), s); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		v.Opened = true
	}
	if v.Origin, err = e.originOf(file, a, v.state, o); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	v.took = time.Since(began)
	return v, nil
}

// checkSecrets refuses secrets that do not belong to the state in the same archive.
func checkSecrets(m *snapshot.Meta, s *snapshot.Secrets) error {
	if s.Identity != nil {
		if s.Identity.Identity.String() != m.Cluster.Root {
			return errors.New("the identity in it belongs to another root than the state")
		}
		if err := vl1.NewHasher().Validate(&s.Identity.Identity); err != nil {
			return fmt.Errorf("the identity in it: %w", err)
		}
	}
	if s.PlanetKey != nil && !m.HoldsPlanetKey() {
		return errors.New("the planet key in it signs another planet than the one in the state")
	}
	if s.Authority != nil && s.Authority.Cluster().String() != m.Cluster.ID {
		return errors.New("the authority in it belongs to another cluster")
	}
	return nil
}

// networksText counts networks and devices, or returns "" if there are none.
func (v *verified) networksText() string {
	if v.Networks == 0 {
		return ""
	}
	return fmt.Sprintf("%s with %s", count(v.Networks), plural(v.Devices, "device", "devices"))
}

func (v *verified) print(e *env) {
	m := v.Meta
	planet := "none"
	if p := m.Planet; p != nil {
		planet = fmt.Sprintf("%s of %s, %s, %s", p.WorldID, stamp(time.UnixMilli(int64(p.Timestamp))), plural(p.Roots, "root", "roots"), plural(p.Endpoints, "endpoint", "endpoints"))
	}
	root := m.Cluster.Root
	if id, err := vl1.ParseIdentity(root); err == nil {
		root = id.Address.String()
	}
	e.fields(
		"Backup", fmt.Sprintf("%s  %s, format %d, whole", v.File, bytesText(v.Bytes), m.Format),
		"Made", fmt.Sprintf("%s by rootd %s, from %s", stamp(m.Created), orDash(m.Software), fromText(m)),
		"Cluster", fmt.Sprintf("%s  %s, epoch %s", m.Cluster.Name, m.Cluster.ID, m.Cluster.Epoch),
		"Root", root,
		"Index", fmt.Sprintf("%d, term %d, at %s", m.Index, m.Term, stamp(m.Time)),
		"State hash", m.StateHash,
		"Devices", count(m.Counts.Peers),
		"Networks", v.networksText(),
		"Servers", fmt.Sprintf("%d, %d of them vote; %d former", m.Counts.Members, m.Counts.Voters, m.Counts.Removed),
		"Settings", fmt.Sprintf("%d set", m.Counts.Settings),
		"Tokens", fmt.Sprint(m.Counts.Tokens),
		"Planet", planet,
		"Secrets", secretsText(m),
		"Origin", originText(v.Origin, m),
	)
	if m.Planet != nil && !m.HoldsPlanetKey() {
		e.note("warning: the planet's signing key is not in it")
	}
	e.printf("\n")
	for s, row := range rows(e, v.Sections, "SECTION", "BYTES", "PLAIN") {
		row(s.Name, count(s.Bytes), count(s.Plain))
	}
}
