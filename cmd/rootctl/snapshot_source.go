package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/internal/safefs"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
)

const sourceHelp = "BACKUP is an archive, a store (a directory or s3://BUCKET/PREFIX), or HOST:PORT of a member of the other cluster. " +
	"A store and the other cluster have every change, so --at can name any moment."

// sourceOptions choose a state in a backup. Every command that restores has them.
type sourceOptions struct {
	store   storeOptions
	at      string
	cluster string
	scratch string // for the archive that is made; "": the system's
}

func (o *sourceOptions) flags(c *cobra.Command, prefix string) {
	c.Flags().StringVar(&o.at, "at", "", prefix+"the moment to restore, such as 14:02, \"2026-12-21 14:02:30Z\" or \"15m ago\" (default: the latest)")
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

	seenAs  netip.Addr // this machine, by the other cluster
	scratch string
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
	if s.Moment != "" {
		text += ", as of " + s.Moment
	}
	return text
}

func (s *sourced) makeScratch(in string) (err error) {
	s.scratch, err = os.MkdirTemp(in, "rootd-restore-")
	s.File = filepath.Join(s.scratch, "archive.rootd")
	return err
}

// singleArchive returns the archive that where names, or nil if it names a store or a cluster.
func (e *env) singleArchive(ctx context.Context, where string, o *sourceOptions) (*sourced, error) {
	kind := kindOf(where)
	switch {
	case kind != archiveFile && !(kind == bucketStore && strings.HasSuffix(where, ".rootd")):
		return nil, nil //nolint:nilnil // see above
	case o.at != "":
		return nil, &userError{what: "--at needs a store or the other cluster, and " + where + " is neither", hint: "an archive has only one moment", usage: true}
	case kind == archiveFile:
		return &sourced{File: where}, nil
	}
	s := new(sourced)
	store, file, err := e.locate(ctx, where, &o.store)
	if err == nil {
		err = s.makeScratch(o.scratch)
	}
	if err == nil {
		_, _, err = e.fetch(ctx, store, file.Name, s.File, file.Size)
	}
	if err != nil {
		s.remove()
		return nil, err
	}
	return s, nil
}

func (o *sourceOptions) request(e *env, line *statusLine) (q backup.Request, err error) {
	q = backup.Request{Cluster: o.cluster, Note: func(text string) { line.count("%s", text) }}
	if o.at != "" {
		q.At, err = parseMoment(o.at, e.now())
	}
	return q, err
}

func (o *sourceOptions) inStore(e *env, where string) (backup.Place, error) {
	store, err := o.store.open(e, where)
	if err != nil {
		return backup.Place{}, err
	}
	return backup.InStore(store), nil
}

// archiveForNewCluster returns an archive with its secrets. identity is for one that lacks them, and may be nil.
func (e *env) archiveForNewCluster(ctx context.Context, where string, o *sourceOptions, keys *keyOptions, identity *vl1.SecretIdentity) (*sourced, error) {
	if s, err := e.singleArchive(ctx, where, o); s != nil || err != nil {
		return s, err
	}
	line := e.newStatusLine()
	defer line.done()
	q, err := o.request(e, line)
	if err != nil {
		return nil, err
	}
	s := &sourced{From: where}
	if kindOf(where) == otherCluster {
		q.Place, s.seenAs, err = openWithKey(ctx, clusterAddress(where), keys)
	} else {
		q.Place, err = o.inStore(e, where)
	}
	if err != nil {
		return nil, err
	}
	q.Secrets = func(a *snapshot.Archive) (snapshot.Secrets, error) {
		line.done()
		return e.secretsOf(a, keys, identity)
	}
	m, err := backup.Load(ctx, q)
	if err == nil && !q.At.IsZero() {
		err = e.compareWithLatest(ctx, q, m, s)
	}
	if err != nil {
		return nil, err
	}
	seal, err := sealLike(m.Meta, keys)
	if err != nil {
		return nil, err
	}
	line.done()
	return s, e.writeMoment(s, m, q.At, seal, o.scratch)
}

func openWithKey(ctx context.Context, address string, keys *keyOptions) (backup.Place, netip.Addr, error) {
	if keys.useFallback(); keys.keyFile == "" {
		return backup.Place{}, netip.Addr{}, usageError("the other cluster gives backups only to their key: --archive-key recovery.key")
	}
	key, err := readArchiveKey(keys.keyFile)
	if err != nil {
		return backup.Place{}, netip.Addr{}, err
	}
	there, err := partner.OpenBackups(ctx, address, key.Identities())
	if err != nil {
		return backup.Place{}, netip.Addr{}, err
	}
	return there.Place, there.SeenAs, nil
}

// secretsOf opens the secrets of an archive that was read. Without an identity among them, it adds the given one.
func (e *env) secretsOf(a *snapshot.Archive, keys *keyOptions, identity *vl1.SecretIdentity) (snapshot.Secrets, error) {
	s := new(snapshot.Secrets)
	if a.Meta().Secrets.Any() {
		key, err := e.unseal(a.Meta(), keys)
		if err == nil {
			s, err = a.OpenSecrets(key)
		}
		if err != nil {
			return snapshot.Secrets{}, err
		}
	}
	if s.Identity == nil {
		s.Identity = identity
	}
	return *s, nil
}

// sealLike returns the seal that an archive has, once it was opened.
func sealLike(m *snapshot.Meta, keys *keyOptions) (snapshot.Seal, error) {
	switch m.Secrets.Seal {
	case snapshot.SealRecipients:
		return snapshot.SealTo(m.Secrets.Recipients...)
	case snapshot.SealPassphrase:
		return snapshot.SealWith(keys.phrase)
	}
	return snapshot.Seal{}, nil
}

// compareWithLatest finds out who gets in by going back to a moment. It also gives the moment what must not go back.
func (e *env) compareWithLatest(ctx context.Context, q backup.Request, m *backup.Moment, s *sourced) error {
	q.At, q.Cluster = time.Time{}, m.Meta.Cluster.ID
	q.Secrets = func(*snapshot.Archive) (snapshot.Secrets, error) { return m.Secrets, nil }
	latest, err := backup.Load(ctx, q)
	if gap, ok := errors.AsType[*backup.Gap](err); ok {
		latest, err = gap.Moment, nil
		s.Openings = []string{fmt.Sprintf("what was changed after %s is unknown: whoever was shut out since then gets in", backup.ExactTime(latest.State().Time))}
	}
	if err != nil {
		return err
	}
	s.Openings = append(s.Openings, snapshot.NetworkOpenings(latest.State().Networks, m.State().Networks)...)
	s.Openings = append(s.Openings, snapshot.AccessOpenings(&latest.State().Access, &m.State().Access)...)
	if s.Records, err = records.RestoreInto(m.FSM, latest.State()); err != nil {
		return err
	}
	s.Openings = append(s.Openings, s.Records.Openings...)
	return nil
}

// archiveForRunningCluster returns an archive of the cluster of this member. It needs no key, because the member has the root's identity.
func (e *env) archiveForRunningCluster(ctx context.Context, where string, o *sourceOptions) (*sourced, error) {
	if s, err := e.singleArchive(ctx, where, o); s != nil || err != nil {
		return s, err
	}
	line := e.newStatusLine()
	defer line.done()
	q, err := o.request(e, line)
	if err != nil {
		return nil, err
	}
	d, err := datadir.Read(e.dataDir)
	if err != nil {
		return nil, &userError{what: "only a member can read the changes in a backup", err: err, hint: "run this on a member, or name an archive"}
	}
	q.Cluster = d.Meta.Cluster
	q.Secrets = func(*snapshot.Archive) (snapshot.Secrets, error) { return snapshot.Secrets{Identity: d.Identity}, nil }
	if kindOf(where) == otherCluster {
		q.Place = partner.OpenBackupsAsRoot(clusterAddress(where), d.Identity, d.Keys.Credential.Self().Epoch.String())
	} else if q.Place, err = o.inStore(e, where); err != nil {
		return nil, err
	}
	m, err := backup.Load(ctx, q)
	if err != nil {
		return nil, err
	}
	line.done()
	s := &sourced{From: where}
	return s, e.writeMoment(s, m, q.At, snapshot.Seal{}, o.scratch)
}

// writeMoment makes the archive of a source.
func (e *env) writeMoment(s *sourced, m *backup.Moment, at time.Time, seal snapshot.Seal, scratch string) error {
	for _, err := range m.Skipped {
		e.note("warning: an older archive is used, because of %v", err)
	}
	if s.Archive, s.Changes = m.Archive, m.Changes; !at.IsZero() {
		s.Moment = backup.ExactTime(at.UnixMilli())
	}
	if err := s.makeScratch(scratch); err != nil {
		return err
	}
	f, err := safefs.OpenFile(s.File, os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		err = errors.Join(m.Write(f, seal), f.Close())
	}
	if err != nil {
		s.remove()
	}
	return err
}
