package rootctl

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/safefs"
)

func newSnapshotList(e *env) *cobra.Command {
	var o listOptions
	c := &cobra.Command{
		Use:   "list STORE",
		Short: "List the full backups in a store",
		Long: "list lists the full backups in a store, the newest first: the automatic backups of rootd, and full backups that were saved manually " +
			"under any name. A store is a directory, s3://BUCKET/PREFIX of an S3-compatible server, or HOST:PORT of the second cluster. " +
			"list needs no rootd. It does not verify the full backups: see fetch and verify. rootctl backup list also shows the histories.",
		Example: "  rootctl snapshot list /mnt/backup/alice\n  rootctl snapshot list s3://backups/alice --s3-endpoint https://s3.example.net",
		RunE: func(cmd *cobra.Command, args []string) error {
			all, _, err := e.listArchives(cmd.Context(), args[0], &o)
			return e.print(all, err, func() { e.printArchives(args[0], all) })
		},
	}
	o.flags(c)
	return c
}

func newSnapshotFetch(e *env) *cobra.Command {
	var o listOptions
	c := &cobra.Command{
		Use:   "fetch BACKUP FILE",
		Short: "Copy a full backup out of a store, and verify it",
		Long: "fetch copies a full backup from a store (see rootctl backup list) to a file, as it is: without the changes after it. If you name a store instead of a full backup, fetch takes the " +
			"newest full backup; it refuses a store with full backups of several clusters.\n\n" +
			"The whole file is verified before it gets its name. An existing file is replaced only then, and only if it is a full backup of the same cluster. " +
			"A full backup that is sealed whole stays so; to verify it, fetch needs its key, or must run on a server.",
		Example: "  rootctl backup fetch s3://backups/alice alice.rootd --s3-endpoint https://s3.example.net\n" +
			"  rootctl backup fetch s3://backups/alice/alice-0b1f8a2c-20261122T170501Z-i4711.rootd alice.rootd",
		RunE: func(cmd *cobra.Command, args []string) error {
			return snapshotFetch(cmd.Context(), e, args[0], args[1], &o)
		},
	}
	o.flags(c)
	return c
}

// fetched is the output of fetch.
type fetched struct {
	File  string         `json:"file"`
	From  string         `json:"from"`
	Bytes int64          `json:"bytes"`
	Meta  *snapshot.Meta `json:"meta"` // nil: it is sealed whole, and no key was given

	took time.Duration
}

func snapshotFetch(ctx context.Context, e *env, where, file string, o *listOptions) error {
	if file == "-" {
		return usageError("fetch verifies what it has written: name a file")
	}
	began := time.Now()
	if kindOf(where) == otherCluster {
		hint := "rootctl restore and rootctl backup drill take " + where + " as it is"
		return &userError{what: "fetch cannot read from the second cluster", hint: hint, usage: true}
	}
	store, b, err := e.locate(ctx, where, &o.source.store)
	if err != nil {
		return err
	}
	out := fetched{File: file, From: store.String() + "/" + b.Name}
	if out.Meta, out.Bytes, err = e.fetch(ctx, store, b, file, &o.keys); err != nil {
		return err
	}
	out.took = time.Since(began)
	return e.print(out, nil, func() {
		m := out.Meta
		if m == nil {
			e.fields("Fetched", fmt.Sprintf("%s  %s, sealed", out.File, bytesText(out.Bytes)), "From", out.From)
			return
		}
		e.fields(
			"Fetched", fmt.Sprintf("%s  %s, verified", out.File, bytesText(out.Bytes)),
			"From", out.From,
			"Made", fmt.Sprintf("%s by rootd %s, from %s", stamp(m.Created), orDash(m.Software), fromText(m)),
			"Cluster", fmt.Sprintf("%s  %s", m.Cluster.Name, m.Cluster.ID),
			"Devices", count(m.Counts.Peers),
			"Secrets", secretsText(m),
			"Took", fmt.Sprintf("%s, %s", out.took.Round(time.Millisecond), throughput(out.Bytes, out.took)),
		)
	})
}

// locate finds the archive that the user named. The name of a store means its newest archive.
func (e *env) locate(ctx context.Context, where string, o *storeOptions) (agent.Store, agent.File, error) {
	in, name := splitURL(where)
	parent, err := o.open(e, in)
	if err != nil || strings.HasSuffix(name, ".rootd") {
		return parent, agent.File{Name: name}, err
	}
	store, err := o.open(e, where)
	if err != nil {
		return nil, agent.File{}, err
	}
	if name != "" {
		// A manually saved archive can have any name, so look for a file of that name before treating the name as a store.
		files, err := parent.List(ctx)
		if i := slices.IndexFunc(files, func(f agent.File) bool { return f.Name == name }); err == nil && i >= 0 {
			return parent, files[i], nil
		}
	}
	all, err := e.archives(ctx, store)
	if err != nil {
		return nil, agent.File{}, err
	}
	if len(all) == 0 {
		return nil, agent.File{}, &userError{what: fmt.Sprintf("there is no backup in %s", store), hint: "rootctl backup list shows the full backups in a store"}
	}
	for _, b := range all {
		if b.Cluster != all[0].Cluster {
			return nil, b.File, &userError{what: fmt.Sprintf("%s has backups of several clusters: %s, %s", store, all[0].Name, b.Name), hint: "name the full backup: rootctl backup list shows them"}
		}
	}
	b, err := agent.Newest(ctx, store, all)
	if errors.Is(err, snapshot.ErrSealed) {
		b, err = all[0], nil // only the dates are known
	}
	history := backup.HistoryInName(b.Name)
	if slices.ContainsFunc(all, func(a agent.Backup) bool {
		return !slices.Contains([]string{"", history}, backup.HistoryInName(a.Name))
	}) {
		e.note("warning: %s has several histories, and this is the newest full backup of any; rootctl backup list compares them", store)
	}
	return store, b.File, err
}

// fetch copies an archive out of a store. It replaces a file only after the new one was read back from the disk and verified.
func (e *env) fetch(ctx context.Context, store agent.Store, from agent.File, file string, keys *keyOptions) (*snapshot.Meta, int64, error) {
	name, size := from.Name, from.Size
	r, err := store.Open(ctx, name)
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	f, err := snapshot.Create(file)
	if err != nil {
		return nil, 0, err
	}
	defer f.Abandon()
	p := e.newProgress("fetching", size)
	defer p.done()
	n, err := io.Copy(io.MultiWriter(f, p), bufio.NewReaderSize(r, 1<<18))
	if err != nil {
		return nil, n, fmt.Errorf("fetch %s: %w", name, err)
	}
	p.done()
	check := e.newProgress("verifying", n)
	defer check.done()
	meta, err := e.verifyFetched(f, name, check, keys)
	cluster := ""
	switch named, _ := agent.ParseName(name); {
	case err == nil:
		cluster = meta.Cluster.ID
	case errors.Is(err, errNeedsKey) && (size == 0 || size == n):
		e.note("warning: %s is sealed, so only its size was checked; to check all of it, add --recovery-key", name)
		cluster = named.Cluster
	default:
		return nil, n, fmt.Errorf("%s in %s: %w", name, store, err)
	}
	if sealed, _ := f.IsSealed(); !sealed || !isSealedFile(file) { // a sealed file does not show its cluster
		if err := mayReplaceArchive(filepath.Clean(file), cluster); err != nil {
			return nil, n, err
		}
	}
	return meta, n, f.Commit()
}

func (e *env) verifyFetched(f *snapshot.File, name string, watch io.Writer, keys *keyOptions) (*snapshot.Meta, error) {
	r, err := f.ReadBack()
	if err != nil {
		return nil, err
	}
	a, err := e.openArchive(io.TeeReader(r, watch), keys)
	if err != nil {
		return nil, err
	}
	var state *fsm.State
	if err := a.Peers(func(s *fsm.State) error { state = s; return nil }, nil); err != nil {
		return nil, err
	}
	_, err = e.originOf(name, a, state, keys)
	return a.Meta(), err
}

func isSealedFile(path string) bool {
	f, err := safefs.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	start := make([]byte, snapshot.SealedPrefix)
	_, err = io.ReadFull(f, start)
	return err == nil && snapshot.IsSealed(start)
}

// storeOptions configure an S3-compatible store. Credentials come from a file, the environment, or the machine's role.
type storeOptions struct {
	endpoint    string
	region      string
	credentials string

	opened agent.Store // the cluster's own store, which needs none of these; nil: the operator has named one
}

const credentialsUsage = "file with the access key, the secret key and any session token, one on each line "

func (o *storeOptions) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.endpoint, "s3-endpoint", "", "https://HOST[/PATH] of the store (default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or Amazon S3)")
	f.StringVar(&o.region, "s3-region", "", "region of the bucket (default: AWS_REGION, AWS_DEFAULT_REGION, or the region that the store reports)")
	f.StringVar(&o.credentials, "s3-credentials", "", credentialsUsage+
		"(default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws/credentials, or the machine's role)")
}

// options returns the server of a bucket, without credentials.
func (o *storeOptions) options(e *env) agent.S3Options {
	return agent.S3Options{
		Endpoint: cmp.Or(o.endpoint, e.getenv("AWS_ENDPOINT_URL_S3"), e.getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"),
		Region:   cmp.Or(o.region, e.getenv("AWS_REGION"), e.getenv("AWS_DEFAULT_REGION")),
	}
}

// open returns the store of a name: a directory or s3://BUCKET/PREFIX.
func (o *storeOptions) open(e *env, where string) (agent.Store, error) {
	if o.opened != nil {
		return o.opened, nil
	}
	s := o.options(e)
	if err := s.ReadCredentials(o.credentials); err != nil {
		return nil, err
	}
	store, err := agent.Open(where, s)
	if err != nil {
		return nil, &userError{what: where, err: err, usage: true}
	}
	return store, nil
}

// splitURL splits the name of a file in a store. For s3://BUCKET the name is empty.
func splitURL(where string) (store, name string) {
	where = strings.TrimRight(where, "/")
	store, name = path.Split(where)
	switch store {
	case "s3://":
		return where, ""
	case "/":
		return store, name
	}
	if store = strings.TrimRight(store, "/"); store == "" {
		store = "."
	}
	return store, name
}
