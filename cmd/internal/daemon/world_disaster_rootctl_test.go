package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"
	"github.com/spf13/pflag"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/enroll"
	"github.com/rootd/rootd/cmd/internal/recovery"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/pki"
)

// rootctl is another program, and cannot run in virtual time. This file stands in for it: it reads the same command lines, and calls the
// same packages. The tests in cmd/internal/lab/e2e run the program itself.

// restoreCommand is a command line of rootctl restore, recover or init --from.
type restoreCommand struct {
	name, from, at, history, unattended string
	formerMembers                       []string
	force, salvage, dryRun              bool
}

func parseRestoreCommand(args []string) (*restoreCommand, error) {
	o := &restoreCommand{name: args[0]}
	f := pflag.NewFlagSet(o.name, pflag.ContinueOnError)
	f.StringVar(&o.from, "from", "", "")
	f.StringVar(&o.at, "at", "", "")
	f.StringVar(&o.history, "history", "", "")
	f.StringVar(&o.unattended, "unattended", "", "")
	f.StringArrayVar(&o.formerMembers, "former-member", nil, "")
	f.BoolVar(&o.force, "force", false, "")
	f.BoolVar(&o.salvage, "salvage", false, "")
	f.BoolVar(&o.dryRun, "dry-run", false, "")
	for _, known := range []string{"recovery-key", "data-dir", "name", "address", "endpoint"} { // the machine has one value for each
		f.String(known, "", "")
	}
	f.Bool("yes", false, "")
	f.Bool("start", false, "")
	err := f.Parse(args[1:])
	o.from = cmp.Or(o.from, f.Arg(0))
	return o, err
}

// describeFailure returns what rootctl and rootd print for an error.
func describeFailure(err error) string {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*admin.Error](err); ok {
		return err.Error() + "\nhint: " + e.Hint
	}
	if e, ok := errors.AsType[interface {
		error
		Hint() string
	}](err); ok {
		return err.Error() + "\nhint: " + e.Hint()
	}
	return err.Error()
}

// rootctlForRootd runs the commands of a rootd with an empty volume.
func (c *container) rootctlForRootd(ctx context.Context, stdin string, args []string) (stdout, stderr string, code int, err error) {
	if args[0] == "join" {
		err = c.tryReturn(ctx, stdin)
	} else {
		err = c.rootctl(ctx, args...)
	}
	switch {
	case err == nil:
		return "", "", 0, nil
	case errors.Is(err, restore.ErrNeedsOperator):
		return "", "rootctl: " + describeFailure(err), enroll.ExitNeedsOperator, nil
	}
	return "", "rootctl: " + describeFailure(err), 1, nil
}

// tryReturn returns why a return token does not work. The machine answers no probes here, so a cluster that runs refuses it, too.
func (c *container) tryReturn(ctx context.Context, text string) error {
	token, err := join.ParseToken(text)
	if err != nil {
		return err
	}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	r, err := join.Join(ctx, join.Options{
		Token: token, Key: key, Name: c.name, Address: c.address(), Endpoints: c.endpoints(), Return: true, DryRun: true,
		Version: build.Current().Version, Feature: build.FeatureLevel, Dial: c.w.tcp.Host(c.v4).Dial,
	})
	if err != nil {
		return err
	}
	if blocker := r.Plan.Blocker(false); blocker != nil {
		return blocker
	}
	return errors.New("a return is not simulated")
}

// rootctl runs restore, recover or init --from on this machine. A person confirms each plan.
func (c *container) rootctl(ctx context.Context, args ...string) error {
	o, err := parseRestoreCommand(args)
	switch {
	case err != nil:
		return err
	case !c.hasVolume():
		return c.initFrom(ctx, o)
	}
	d, err := datadir.Inspect(c.dir)
	if err != nil {
		return err
	}
	if o.name == "restore" {
		_, _, err := restore.ReadLog(d, backup.Reached(ctx, d))
		if _, damaged := errors.AsType[*replica.Damage](err); damaged && datadir.HasBackups(c.dir) {
			o.from = cmp.Or(o.from, filepath.Join(c.dir, datadir.DirBackups))
		}
	}
	return c.recover(ctx, d, o)
}

// openedSource is a backup as one archive.
type openedSource struct {
	file   string
	source recovery.Source
	intent restore.Intent
}

// open makes an archive of the moment that a command names.
func (d *disasters) open(ctx context.Context, o *restoreCommand, q backup.Request) (s openedSource, err error) {
	s.source.Where, s.intent.Moment = o.from, o.at != "" || o.history != ""
	if filepath.Ext(o.from) == ".rootd" {
		s.file, s.intent.File = o.from, true
		return s, nil
	}
	q.Place, q.History = d.placeAt(o.from), o.history
	if o.at != "" {
		q.At, err = time.Parse(time.RFC3339Nano, o.at)
		if err != nil {
			return s, err
		}
	}
	m, err := backup.Load(ctx, q)
	if err != nil {
		return s, err
	}
	s.source.Place, s.source.Archive, s.source.HasOthers = q.Place, m.Meta, len(m.Histories) > 0
	var seal snapshot.Seal
	if m.Secrets.Authority != nil {
		seal = d.seal
	}
	file, err := os.CreateTemp(d.folder, "moment-")
	if err != nil {
		return s, err
	}
	s.file = file.Name()
	return s, errors.Join(m.Write(file, seal), file.Close())
}

func (d *disasters) placeAt(path string) backup.Place {
	return backup.InDirectory(path, func() ([]age.Identity, error) { return d.key.Identities(), nil })
}

// requestWithKey is the request of a machine that has only the recovery key.
func (d *disasters) requestWithKey() backup.Request {
	return backup.Request{Note: func(string) {}, Secrets: func(a *snapshot.Archive) (snapshot.Secrets, error) {
		secrets, err := a.OpenSecrets(d.key)
		if err != nil {
			return snapshot.Secrets{}, err
		}
		return *secrets, nil
	}}
}

func (c *container) initFrom(ctx context.Context, o *restoreCommand) error {
	d := c.d
	opened, err := d.open(ctx, o, d.requestWithKey())
	if err != nil {
		return err
	}
	sources := &recovery.Restore{Source: opened.source, Key: &d.key, Settings: o.unattended, Name: c.name, Address: c.address()}
	opened.intent.Unattended = o.unattended != ""
	archive, err := restore.FromArchive(ctx, restore.ArchiveOptions{
		Path: opened.file, Dir: c.dir, Name: c.name, Address: c.address(), Endpoints: c.endpoints(), Force: o.force, Now: time.Now,
		Key:    func(*snapshot.Meta) (snapshot.Key, error) { return d.key, nil },
		Adjust: func(s *fsm.State) []fsm.Command { return sources.FirstCommands(s, !o.force) },
		Search: restore.Search{Intent: opened.intent, Sources: sources, Addresses: o.formerMembers, Dial: d.tcp.Host(c.v4).Dial},
	})
	if err != nil || o.dryRun {
		return err
	}
	plan := archive.Plan()
	if o.unattended != "" {
		if err := sources.Claim(ctx, plan.Plan); err != nil {
			return err
		}
	}
	if _, err := archive.Found(); err != nil {
		return err
	}
	d.checkRestore(c, o, plan.Plan, plan.Others)
	return nil
}

func (c *container) recover(ctx context.Context, dir *datadir.Dir, o *restoreCommand) error {
	d, sources := c.d, &recovery.Restore{DataDir: c.dir}
	m := restore.MemberOptions{
		Dir: c.dir, Force: o.force, Salvage: o.salvage, Now: time.Now, BackedUp: backup.Reached(ctx, dir),
		Adjust: func(s *fsm.State) []fsm.Command { return sources.FirstCommands(s, false) },
		Search: restore.Search{Sources: sources, Dial: d.tcp.Host(c.v4).Dial},
	}
	if o.from != "" {
		opened, err := d.open(ctx, o, backup.RequestAsRoot(d.identity, dir.Meta.Cluster))
		if err != nil {
			return err
		}
		m.Archive, m.Search.Intent, sources.Source = opened.file, opened.intent, opened.source
	}
	if o.dryRun {
		_, err := m.Plan(ctx)
		return err
	}
	done, err := restore.FromMember(ctx, m)
	if err != nil {
		return err
	}
	d.checkRestore(c, o, done.Plan, done.Others)
	return nil
}

// restoreInto restores a moment into the running cluster.
func (c *container) restoreInto(ctx context.Context, at time.Time) (*admin.Restoration, error) {
	o := &restoreCommand{from: filepath.Join(c.dir, datadir.DirBackups), at: backup.ExactTime(at.UnixMilli())}
	opened, err := c.d.open(ctx, o, backup.RequestAsRoot(c.d.identity, c.d.cluster))
	if err != nil {
		return nil, err
	}
	file, err := os.Open(opened.file)
	if err != nil {
		return nil, fmt.Errorf("open the moment: %w", err)
	}
	defer file.Close()
	client := c.adminClient()
	defer client.Close()
	return client.Restore(ctx, file, admin.RestoreOptions{Alone: true})
}
