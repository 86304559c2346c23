package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/cmd/internal/recovery"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/safefs"
)

const sourceHelp = "BACKUP is a full backup, a store (a directory or s3://BUCKET/PREFIX), " +
	"or HOST:PORT of a server of the second cluster. " +
	"A store and the second cluster have every change, so --at can name any moment."

// sourceOptions choose a state in a backup. Every command that restores has them.
type sourceOptions struct {
	store   storeOptions
	at      string
	cluster string
	history string
	scratch string // for the archive that is made; "": the system's
}

func (o *sourceOptions) flags(c *cobra.Command, prefix string) {
	c.Flags().StringVar(&o.at, "at", "", prefix+"the moment to restore, such as 14:02, \"2026-12-21 14:02:30Z\" or \"15m ago\" (default: the latest)")
	c.Flags().StringVar(&o.history, "history", "", prefix+"the history to restore, if the backup has several (see rootctl backup list)")
	o.store.flags(c)
}

// sourceKind is what a BACKUP is. Those on this machine come first.
type sourceKind int

const (
	archiveFile sourceKind = iota
	directoryStore
	bucketStore
	otherCluster
)

func kindOf(where string) sourceKind {
	_, notIP := netip.ParseAddr(where)
	switch fi, err := safefs.Stat(where); {
	case strings.HasPrefix(where, "s3://"):
		return bucketStore
	case err == nil && fi.IsDir():
		return directoryStore
	case err != nil && (notIP == nil || join.CheckAddress(where) == nil):
		return otherCluster
	}
	return archiveFile
}

// clusterAddress adds the usual port to an IP address.
func clusterAddress(where string) string {
	if ip, err := netip.ParseAddr(where); err == nil {
		return netip.AddrPortFrom(ip, defaultClusterPort).String()
	}
	return where
}

// backupOrOwn returns the argument, or without one the backups on this member.
func (e *env) backupOrOwn(args []string) string {
	if len(args) > 0 {
		return args[0]
	}
	return filepath.Join(e.dataDir, datadir.DirBackups)
}

// sourced is an archive with the state that the operator has chosen.
type sourced struct {
	File     string   `json:"-"`
	From     string   `json:"from"` // "": the operator has named this archive
	Archive  string   `json:"archive"`
	Changes  int      `json:"changes"`           // after that archive
	Moment   string   `json:"moment,omitempty"`  // that was asked for; "": the latest
	Openings []string `json:"openings,omitzero"` // who gets in, and is out in the latest state of the backup
	// Records is what differs from that state in invitations, sign-in, webhooks and the like; nil: the moment is the latest.
	Records *admin.RecordsDiff `json:"records,omitzero"`

	History   string                `json:"history,omitempty"`
	Histories []admin.BackupHistory `json:"histories,omitzero"` // all in the backup, if there is more than one
	Origin    backup.Origin         `json:"origin,omitempty"`

	meta    *snapshot.Meta // of that archive; nil: it was not read yet
	state   *fsm.State     // the same
	skipped []error        // newer archives that could not be used
	seenAs  netip.Addr     // this machine, by the other cluster
	scratch string
	loaded  recovery.Source // zero for an archive that the operator has named
}

func (s *sourced) remove() {
	if s.scratch != "" {
		_ = safefs.RemoveAll(s.scratch)
	}
}

// describe returns a line about the source, or "" for an archive that the operator has named.
func (s *sourced) describe() string {
	if s.From == "" {
		return ""
	}
	text := fmt.Sprintf("%s: %s and %s after it", s.From, s.Archive, plural(s.Changes, "change", "changes"))
	if len(s.Histories) > 0 {
		text += ", in history " + s.History
	}
	if s.Moment != "" {
		text += ", as of " + s.Moment
	}
	return text
}

// write makes the file, with a name, in a new temporary directory inside another one.
func (s *sourced) write(in, name string, content func(io.Writer) error) (err error) {
	if s.scratch, err = os.MkdirTemp(in, "rootd-restore-"); err != nil {
		return err
	}
	s.File = filepath.Join(s.scratch, name)
	f, err := os.OpenFile(s.File, os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		err = errors.Join(content(f), f.Close())
	}
	if err != nil {
		s.remove()
	}
	return err
}

// singleArchive returns the archive that where names, or nil if it names a store or a cluster. The result is not sealed whole. It keeps
// its name, which its signature covers.
func (e *env) singleArchive(ctx context.Context, where string, o *sourceOptions, keys *keyOptions) (*sourced, error) {
	kind := kindOf(where)
	switch {
	case kind != archiveFile && !(kind == bucketStore && strings.HasSuffix(where, ".rootd")):
		return nil, nil //nolint:nilnil // see above
	case (o.at != "" || o.history != "") && kind == archiveFile && fileSize(where) <= 0:
		return nil, &userError{
			what: "there is no store or backup at " + where,
			hint: "check the path, and mount the store if it is on another disk; if it is lost, use another copy",
		}
	case o.at != "" || o.history != "":
		what := "--at and --history need a store or the second cluster, and " + where + " is neither"
		return nil, &userError{what: what, hint: "a full backup has only one moment", usage: true}
	case kind == archiveFile && !isSealedFile(where):
		return &sourced{File: where}, nil
	}
	in, name := splitURL(where)
	store, err := o.store.open(e, in)
	if err != nil {
		return nil, err
	}
	r, err := store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	plain, _, err := backup.Unseal(r, e.sealKeys(keys))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", where, err)
	}
	p := e.newProgress("reading", fileSize(where))
	defer p.done()
	s := new(sourced)
	err = s.write(o.scratch, name, func(w io.Writer) error {
		_, err := io.Copy(io.MultiWriter(w, p), plain)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", where, err)
	}
	return s, nil
}

func (e *env) request(o *sourceOptions, keys *keyOptions, line *statusLine) (q backup.Request, err error) {
	q = backup.Request{Cluster: o.cluster, History: o.history, Note: func(text string) { line.count("%s", text) }}
	if d := e.member(); d != nil {
		q.Own = d.Meta.Cluster
	}
	if o.at != "" {
		if q.At, err = parseMoment(o.at, e.now()); err != nil {
			return q, err
		}
	}
	q.Trust, err = e.trust(keys)
	return q, err
}

// openCopy opens a store or the other cluster. seenAs is the address of this machine there, if that is known.
func (e *env) openCopy(ctx context.Context, where string, o *sourceOptions, keys *keyOptions) (p backup.Place, seenAs netip.Addr, err error) {
	switch kindOf(where) {
	case directoryStore:
		return backup.InDirectory(where, e.sealKeys(keys)), seenAs, nil
	case otherCluster:
		return e.openOtherCluster(ctx, clusterAddress(where), keys)
	}
	store, err := o.store.open(e, where)
	if err != nil {
		return p, seenAs, err
	}
	return backup.WithKeys(backup.InStore(store), e.sealKeys(keys)), seenAs, nil
}

func (e *env) openOtherCluster(ctx context.Context, address string, keys *keyOptions) (p backup.Place, seenAs netip.Addr, err error) {
	if keys.useFallback(); keys.keyFile == "" {
		d := e.member()
		if d == nil {
			return p, seenAs, usageError("the second cluster gives backups only to their key: --recovery-key recovery.key")
		}
		return partner.OpenBackupsAsRoot(e.network().DialTCP, address, d.Identity, d.Keys.Credential.Self().Epoch.String()), seenAs, nil
	}
	key, err := readArchiveKey(keys.keyFile)
	if err != nil {
		return p, seenAs, err
	}
	there, err := partner.OpenBackups(ctx, e.network().DialTCP, address, key.Identities())
	if err != nil {
		return p, seenAs, err
	}
	return there.Place, there.SeenAs, nil
}

// load reads a moment. If the backup has several histories, it lists them, whether one can be chosen or not.
func (e *env) load(ctx context.Context, q backup.Request, line *statusLine) (*backup.Moment, error) {
	m, err := backup.Load(ctx, q)
	line.done()
	if ambiguous, ok := errors.AsType[*backup.Ambiguous](err); ok {
		printHistories(e.stderr, ambiguous.Histories)
	} else if m != nil && len(m.Histories) > 0 {
		printHistories(e.stderr, m.Histories)
		if q.History == "" {
			e.note("%s", whyChosen(m.History, m.Histories, e.mayBeTrial(m)))
		}
	}
	return m, err
}

// mayBeTrial reports whether the history of a moment may be that of a trial. On a member of its epoch, it is the operator's own.
func (e *env) mayBeTrial(m *backup.Moment) bool {
	d := e.member()
	return d == nil || d.Meta.Cluster != m.Meta.Cluster.ID || d.Keys.Credential.Self().Epoch.String() != m.Meta.Cluster.Epoch
}

// whyChosen explains a choice that the operator has not made. A store cannot tell a trial from a real restore if the real cluster
// was lost before its next check, so the text names the way back.
func whyChosen(name string, all []admin.BackupHistory, mayBeTrial bool) string {
	text := fmt.Sprintf("history %s is used, because it has replaced the others; --history chooses another", name)
	named := func(name string) int {
		return slices.IndexFunc(all, func(h admin.BackupHistory) bool { return h.Name == name })
	}
	chosen := all[named(name)]
	if !mayBeTrial || named(chosen.Parent) < 0 {
		return text
	}
	return fmt.Sprintf("%s\nwarning: history %s was written by %s. If that was only a trial, use --history %s",
		text, name, cmp.Or(chosen.Machine, "an unknown machine"), chosen.Parent)
}

// archiveForNewCluster returns an archive with its secrets.
func (e *env) archiveForNewCluster(ctx context.Context, where string, o *sourceOptions, keys *keyOptions) (*sourced, error) {
	if s, err := e.singleArchive(ctx, where, o, keys); s != nil || err != nil {
		return s, err
	}
	line := e.newStatusLine()
	defer line.done()
	q, err := e.request(o, keys, line)
	if err != nil {
		return nil, err
	}
	s := &sourced{From: where}
	if q.Place, s.seenAs, err = e.openCopy(ctx, where, o, keys); err != nil {
		return nil, err
	}
	q.Secrets = func(a *snapshot.Archive) (snapshot.Secrets, error) {
		line.done()
		return e.secretsOf(a, keys)
	}
	m, err := e.load(ctx, q, line)
	if err != nil {
		return nil, err
	}
	seal, err := sealLike(m.Meta, keys)
	if err != nil {
		return nil, err
	}
	line.done()
	return s, e.writeMoment(s, m, &q, seal, o.scratch)
}

// secretsOf opens the secrets of an archive that was read. Without an identity among them, it adds the one from a file.
func (e *env) secretsOf(a *snapshot.Archive, keys *keyOptions) (snapshot.Secrets, error) {
	s := new(snapshot.Secrets)
	if a.Meta().Secrets.Any() && !keys.needsNoSecrets(a.Meta()) {
		key, err := e.unseal(a.Meta(), keys)
		if err == nil {
			s, err = a.OpenSecrets(key)
		}
		if err != nil {
			return snapshot.Secrets{}, err
		}
	}
	if s.Identity == nil {
		s.Identity = keys.root
	}
	return *s, nil
}

// sealLike returns the seal that an archive has, once it was opened.
func sealLike(m *snapshot.Meta, keys *keyOptions) (snapshot.Seal, error) {
	if keys.needsNoSecrets(m) {
		return snapshot.Seal{}, nil
	}
	switch m.Secrets.Seal {
	case snapshot.SealRecipients:
		return snapshot.SealTo(m.Secrets.Recipients...)
	case snapshot.SealPassphrase:
		return snapshot.SealWith(keys.phrase)
	}
	return snapshot.Seal{}, nil
}

// archiveForRunningCluster returns an archive of the cluster of this member. It needs no key, because the member has the root's identity.
// The keys are for a sealed archive on another machine.
func (e *env) archiveForRunningCluster(ctx context.Context, where string, o *sourceOptions, keys *keyOptions) (*sourced, error) {
	if s, err := e.singleArchive(ctx, where, o, keys); s != nil || err != nil {
		return s, err
	}
	d, err := datadir.Inspect(e.dataDir)
	if err != nil {
		return nil, &userError{what: "only a server can read the changes in a backup", err: err, hint: "run this on a server, or name a full backup"}
	}
	line, own := e.newStatusLine(), &keyOptions{root: d.Identity}
	defer line.done()
	q, err := e.request(o, own, line)
	if err != nil {
		return nil, err
	}
	q.Cluster = d.Meta.Cluster
	q.Secrets = func(*snapshot.Archive) (snapshot.Secrets, error) { return snapshot.Secrets{Identity: d.Identity}, nil }
	if q.Place, _, err = e.openCopy(ctx, where, o, own); err != nil {
		return nil, err
	}
	m, err := e.load(ctx, q, line)
	if errors.Is(err, backup.ErrOtherCluster) {
		return nil, e.holdsAnotherCluster(err.Error())
	} else if err != nil {
		return nil, err
	}
	s := &sourced{From: where}
	return s, e.writeMoment(s, m, &q, snapshot.Seal{}, o.scratch)
}

// holdsAnotherCluster is the error for a backup that is not of this member. Often rootd has made a new root on the replacement machine.
func (e *env) holdsAnotherCluster(what string) error {
	const hint = "%s holds a server of another root: to restore the backup on this machine, stop rootd, move that directory away, " +
		"and run rootctl restore again; or name an empty --data-dir"
	return &userError{what: what, hint: fmt.Sprintf(hint, e.dataDir)}
}

// writeMoment makes the archive of a source.
func (e *env) writeMoment(s *sourced, m *backup.Moment, q *backup.Request, seal snapshot.Seal, scratch string) error {
	for _, err := range m.Skipped {
		e.note("warning: an older full backup is used, because of %v", err)
	}
	for _, warning := range m.Warnings {
		e.note("warning: %s", warning)
	}
	e.warnOfOrigin(m.Origin, m.Meta)
	s.Archive, s.Changes, s.History, s.Histories, s.Origin = m.Archive, m.Changes, m.History, m.Histories, m.Origin
	s.meta, s.state, s.skipped = m.Meta, m.State(), m.Skipped
	s.loaded = recovery.Source{Place: q.Place, Archive: m.Meta, HasOthers: len(m.Histories) > 0}
	if !q.At.IsZero() {
		s.Moment = backup.ExactTime(q.At.UnixMilli())
	}
	return s.write(scratch, "archive.rootd", func(w io.Writer) error { return m.Write(w, seal) })
}

// verifySource verifies the archive of a source, and warns if the operator has named one that does not prove its origin.
func (e *env) verifySource(s *sourced, keys keyOptions) (*verified, error) {
	if s.From != "" {
		keys = keyOptions{} // the origin was checked when the archive was made
	}
	keys.leaveSecrets = true
	v, err := e.verify(s.File, &keys)
	if err == nil && s.From == "" {
		s.meta, s.state = v.Meta, v.state
		e.warnOfOrigin(v.Origin, v.Meta)
	}
	return v, err
}
