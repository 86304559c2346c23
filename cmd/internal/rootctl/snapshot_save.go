package rootctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
)

type saveOptions struct {
	recipients     []string
	recipientsFile string
	passphraseFile string
	noSecrets      bool
	planetKey      string
	stale          bool
}

func newSnapshotSave(e *env) *cobra.Command {
	var o saveOptions
	c := &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save a full backup to a file",
		Long: "save takes the state from the leader while the cluster continues to serve, and the secrets from the data directory on this machine. It " +
			"seals the secrets and writes one file. The file is read back from the disk and verified before it gets its name. An existing file is " +
			"replaced only then, and only if it is a backup of the same cluster. You may interrupt save at any moment and run it again.\n\n" +
			"The secrets are sealed to recipients (public keys of age: make a pair with age-keygen, and keep the secret key on another machine), or with a passphrase of at " +
			fmt.Sprintf("least %d bytes. --no-secrets leaves them out: a new cluster cannot be made from such a backup alone.\n\n", snapshot.MinPassphrase) +
			"Without a leader, --stale takes the state of this server, in which the last changes may be missing. " +
			"On a server that a restore has replaced, save takes the state from its data directory.",
		Example: "  rootctl backup save /backup/alice.rootd -r age1qe...\n" +
			"  rootctl backup save alice.rootd --passphrase-file /root/passphrase\n" +
			"  rootctl backup save - -r age1qe... | ssh backup 'cat > alice.rootd && rootctl backup verify alice.rootd'",
		RunE: func(cmd *cobra.Command, args []string) error { return snapshotSave(cmd.Context(), e, args[0], o) },
	}
	f := c.Flags()
	f.StringArrayVarP(&o.recipients, "recipient", "r", nil, "seal the secrets to this public key of age (age1...); may be repeated")
	f.StringVar(&o.recipientsFile, "recipients-file", "", "file with such public keys, one per line")
	f.StringVar(&o.passphraseFile, "passphrase-file", "", fmt.Sprintf("seal the secrets with the passphrase on the first line of this file, at least %d bytes (default: %s)", snapshot.MinPassphrase, passphraseVariable))
	f.BoolVar(&o.noSecrets, "no-secrets", false, "leave all secrets out")
	f.StringVar(&o.planetKey, "key", "", "the planet's signing key, if it is not in the data directory")
	f.BoolVar(&o.stale, "stale", false, "take the state of this server, even if it is not the leader")
	return c
}

// saved is the output of save.
type saved struct {
	File     string        `json:"file"`
	Meta     snapshot.Meta `json:"meta"`
	Bytes    int64         `json:"bytes"`
	State    int64         `json:"state_bytes"`
	Seconds  float64       `json:"seconds"`
	Verified bool          `json:"verified"` // read back from the disk
	Noted    bool          `json:"noted"`    // recorded in the log as a backup
	Warnings []string      `json:"warnings,omitzero"`
}

func snapshotSave(ctx context.Context, e *env, file string, o saveOptions) error {
	seal, err := o.seal(e)
	if err != nil {
		return err
	}
	out := &saved{File: file}
	var secrets snapshot.Secrets
	var dir *datadir.Dir
	if !o.noSecrets {
		if dir, err = datadir.Inspect(e.dataDir); err != nil {
			return &userError{what: "cannot read the secrets", err: err, hint: cmp.Or(hintOf(err), "name the data directory with --data-dir, or leave the secrets out with --no-secrets")}
		}
		if secrets, err = o.secrets(dir); err != nil {
			return err
		}
		out.Warnings = missingSecrets(&secrets)
	} else {
		out.Warnings = []string{"the backup contains no secrets: to restore it on new machines you also need identity.secret, ca.key and planet.key"}
	}
	if own := e.member(); o.noSecrets && own != nil {
		secrets.Identity = own.Identity // it signs the archive, and stays out of it
	}
	if superseded := e.supersededMember(); superseded != nil {
		err = e.saveSuperseded(ctx, superseded, secrets, seal, out)
	} else {
		err = e.saveFrom(ctx, e.rootd(), file, o.stale, dir, secrets, seal, out)
	}
	if err != nil {
		return err
	}
	return out.print(e)
}

// saveFrom saves the state that a member sends, and fills in out. dir is the source of the secrets, nil if there are none.
func (e *env) saveFrom(ctx context.Context, client *admin.Client, file string, stale bool, dir *datadir.Dir, secrets snapshot.Secrets, seal snapshot.Seal, out *saved) error {
	began := time.Now()
	head, state, err := client.Snapshot(ctx, stale)
	if err != nil {
		return err
	}
	defer state.Close()
	var meta snapshot.Meta
	if err := json.Unmarshal(head.Meta, &meta); err != nil {
		return fmt.Errorf("take snapshot: answer not understood: %w", err)
	}
	meta.Created = e.now()
	if dir != nil && dir.Meta.Cluster != meta.Cluster.ID {
		return &userError{
			what: fmt.Sprintf("%s belongs to cluster %s, the running rootd to %s", e.dataDir, dir.Meta.Cluster, meta.Cluster.ID),
			hint: "give --data-dir and --socket of the same rootd",
		}
	}
	copyState := func(w io.Writer) error {
		_, err := io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{state}, make([]byte, 1<<18))
		return err
	}
	if err := e.saveState(file, &savedState{meta, head.Bytes, copyState}, secrets, seal, out); err != nil {
		return err
	}
	out.Seconds = time.Since(began).Seconds()
	out.note(ctx, client)
	return nil
}

// savedState is a state on its way into a file.
type savedState struct {
	meta  snapshot.Meta
	bytes int64 // 0: unknown
	write func(io.Writer) error
}

// saveState writes a state to a file or to standard output, and fills in out.
func (e *env) saveState(file string, state *savedState, secrets snapshot.Secrets, seal snapshot.Seal, out *saved) (err error) {
	meta, p := state.meta, e.newProgress("saving", state.bytes)
	defer p.done()
	write := func(to io.Writer) (*snapshot.Written, error) {
		withProgress := func(w io.Writer) error { return state.write(io.MultiWriter(w, p)) }
		return snapshot.WriteAs(to, filepath.Base(file), meta, withProgress, secrets, seal)
	}
	var written *snapshot.Written
	switch {
	case file != "-":
		written, err = e.writeArchive(file, meta.Cluster.ID, p, write)
	case isTerminal(e.stdout):
		err = usageError("cannot write a backup to a terminal: redirect the output, or name a file")
	default:
		written, err = write(unescaped(e.stdout))
	}
	if err != nil {
		return err
	}
	out.Meta, out.Bytes, out.State, out.Verified = written.Meta, written.Bytes, written.StateBytes, file != "-"
	return nil
}

func (o *saveOptions) seal(e *env) (snapshot.Seal, error) {
	if o.recipientsFile != "" {
		text, err := e.readText(o.recipientsFile)
		if err != nil {
			return snapshot.Seal{}, err
		}
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				o.recipients = append(o.recipients, line)
			}
		}
	}
	switch {
	case o.noSecrets && (len(o.recipients) > 0 || o.passphraseFile != ""):
		return snapshot.Seal{}, usageError("--no-secrets excludes recipients and passphrases")
	case o.noSecrets:
		return snapshot.Seal{}, nil
	case len(o.recipients) > 0 && o.passphraseFile != "":
		return snapshot.Seal{}, usageError("recipients and a passphrase exclude each other")
	case o.passphraseFile != "":
		p, err := readPassphrase(o.passphraseFile)
		if err != nil {
			return snapshot.Seal{}, err
		}
		return snapshot.SealWith(p)
	case len(o.recipients) > 0:
		return snapshot.SealTo(o.recipients...)
	case e.getenv(passphraseVariable) != "":
		return snapshot.SealWith(e.getenv(passphraseVariable))
	}
	return snapshot.Seal{}, &userError{
		what: "no recipient or passphrase to seal the secrets with", usage: true,
		hint: "use -r age1... or --passphrase-file FILE; --no-secrets leaves the secrets out",
	}
}

func (o *saveOptions) secrets(d *datadir.Dir) (snapshot.Secrets, error) {
	s := snapshot.Secrets{Identity: d.Identity, Authority: d.Authority, PlanetKey: d.SigningKey}
	if o.planetKey != "" {
		k, err := datadir.ReadKey(o.planetKey)
		if err != nil {
			return s, err
		}
		if k.Public() != d.Planet.UpdateKey {
			return s, &userError{what: o.planetKey + " is not the key that signs this planet", hint: "name the key that signs the planet in " + d.Path}
		}
		s.PlanetKey = k
	}
	return s, nil
}

func missingSecrets(s *snapshot.Secrets) (warnings []string) {
	if s.PlanetKey == nil {
		warnings = append(warnings, "the backup does not contain the planet's signing key, because it is not in this data directory: name it with --key, or keep a copy yourself. Without it, the planet can never be changed")
	}
	if s.Authority == nil {
		warnings = append(warnings, "the backup does not contain the key of the certificate authority, because ca.key is not in this data directory")
	}
	return warnings
}

// writeArchive writes an archive to a file, and reads it back before it gets its name.
func (e *env) writeArchive(path, cluster string, p *progress, write func(io.Writer) (*snapshot.Written, error)) (*snapshot.Written, error) {
	if err := mayReplaceArchive(path, cluster); err != nil {
		return nil, err
	}
	f, err := snapshot.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Abandon()
	written, err := write(f)
	if err != nil {
		return nil, err
	}
	p.done()
	check := e.newProgress("verifying", written.Bytes)
	defer check.done()
	if err := f.Sync(); err != nil {
		return nil, fmt.Errorf("write backup: %w", err)
	}
	_, err = f.Verify(check)
	if errors.Is(err, snapshot.ErrTooNew) { // from a member that ignores the client's limit
		return nil, &userError{what: "this rootctl is too old to verify the backup", err: err}
	}
	if err != nil {
		return nil, &userError{what: "the written backup is damaged", err: err, hint: "the disk may be failing; nothing was replaced"}
	}
	return written, f.Commit()
}

// mayReplaceArchive refuses to write over anything but an archive of the same cluster.
func mayReplaceArchive(path, cluster string) error {
	fi, err := safefs.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	refuse := func(why string) error {
		return &userError{what: path + " " + why, hint: "choose another name, or move it away first"}
	}
	if !fi.Mode().IsRegular() {
		return refuse("exists but is not a file")
	}
	a, closer, err := snapshot.Read(path)
	if err != nil {
		return refuse("exists and is not a backup that may be replaced")
	}
	defer closer.Close()
	if id := a.Meta().Cluster.ID; !strings.HasPrefix(id, cluster) {
		return refuse("is a backup of another cluster, " + id)
	}
	return nil
}

// note records the backup in the log.
func (s *saved) note(ctx context.Context, c *admin.Client) {
	switch {
	case !s.Verified:
		s.Warnings = append(s.Warnings, "output to a pipe is not verified, and does not count as a backup: run rootctl backup verify where you store it")
		return
	case s.Meta.Stale:
		s.Warnings = append(s.Warnings, "the last changes may be missing, so the file does not count as a backup")
		return
	}
	m := &s.Meta
	_, err := c.NoteBackup(ctx, admin.Backup{
		Taken: m.Created, Index: m.Index, Where: backupName(s.File),
		Identity: m.Secrets.Identity != "", Authority: m.Secrets.Authority != "", PlanetKey: m.Secrets.PlanetKey,
	})
	if s.Noted = err == nil; err != nil {
		s.Warnings = append(s.Warnings, "the backup is good, but could not be recorded in the log: "+err.Error())
	}
}

// backupName returns the last 64 bytes of a file's name, which is what fits into the log.
func backupName(path string) string {
	name := []rune(strings.ToValidUTF8(filepath.Base(path), "?"))
	for len(string(name)) > 64 {
		name = name[1:]
	}
	return string(name)
}

func (s *saved) print(e *env) error {
	for _, w := range s.Warnings {
		e.note("warning: %s", w)
	}
	if s.File == "-" {
		e.note("saved index %d, %s, %s", s.Meta.Index, plural(s.Meta.Counts.Peers, "device", "devices"), bytesText(s.Bytes))
		return nil
	}
	return e.print(s, nil, func() {
		took := time.Duration(s.Seconds * float64(time.Second))
		e.fields(
			"Saved", fmt.Sprintf("%s  %s, verified", s.File, bytesText(s.Bytes)),
			"Cluster", fmt.Sprintf("%s  %s", s.Meta.Cluster.Name, s.Meta.Cluster.ID),
			"Index", fmt.Sprintf("%d, term %d, from %s", s.Meta.Index, s.Meta.Term, fromText(&s.Meta)),
			"Devices", count(s.Meta.Counts.Peers),
			"State hash", s.Meta.StateHash,
			"Secrets", secretsText(&s.Meta),
			"Took", fmt.Sprintf("%s, %s of state", took.Round(time.Millisecond), throughput(s.State, took)),
		)
	})
}

func fromText(m *snapshot.Meta) string {
	if m.Stale {
		return "server " + m.Member + ", which was not the leader"
	}
	return "the leader, " + m.Member
}

func secretsText(m *snapshot.Meta) string {
	s := &m.Secrets
	var list []string
	for _, x := range []struct{ what, held string }{{"identity", s.Identity}, {"authority", s.Authority}, {"planet key", s.PlanetKey}} {
		if x.held != "" {
			list = append(list, x.what)
		}
	}
	switch s.Seal {
	case snapshot.SealRecipients:
		return fmt.Sprintf("%s; sealed to %s", strings.Join(list, ", "), plural(len(s.Recipients), "recipient", "recipients"))
	case snapshot.SealPassphrase:
		return strings.Join(list, ", ") + "; sealed with a passphrase"
	}
	return "none"
}
