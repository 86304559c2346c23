package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

func newSnapshotList(e *env) *cobra.Command {
	var o storeOptions
	c := &cobra.Command{
		Use:   "list STORE",
		Short: "List the archives in a store",
		Long: "list lists the archives in a store, the newest first: the automatic backups of rootd, and archives that were saved manually under any name. A store is a directory, or " +
			"s3://BUCKET/PREFIX of an S3-compatible server. list needs no rootd. It does not verify the archives: see fetch and verify.",
		Example: "  rootctl snapshot list /mnt/backup/alice\n  rootctl snapshot list s3://backups/alice --s3-endpoint https://s3.example.net",
		RunE:    func(cmd *cobra.Command, args []string) error { return snapshotList(cmd.Context(), e, args[0], &o) },
	}
	o.flags(c)
	return c
}

// listed is an archive as list prints it.
type listed struct {
	Name    string    `json:"name"`
	URL     string    `json:"url"`
	Cluster string    `json:"cluster"` // the first 8 digits of its ID
	Taken   time.Time `json:"taken"`
	Index   uint64    `json:"index"`
	Bytes   int64     `json:"bytes"`
}

func snapshotList(ctx context.Context, e *env, where string, o *storeOptions) error {
	store, err := o.open(e, where)
	if err != nil {
		return err
	}
	all, err := e.archives(ctx, store)
	if err != nil {
		return err
	}
	out := []listed{}
	for _, b := range all {
		out = append(out, listed{b.Name, store.String() + "/" + b.Name, b.Cluster, b.Taken, b.Index, b.Size})
	}
	return e.print(out, nil, func() {
		if len(out) == 0 {
			e.note("no backups in %s", store)
			return
		}
		for b, row := range rows(e, out, "TAKEN", "CLUSTER", "INDEX", "SIZE", "ARCHIVE") {
			row(b.Taken.UTC().Format(time.DateTime), b.Cluster, count(b.Index), bytesText(b.Bytes), b.URL)
		}
	})
}

// archives lists the archives in a store, and warns of files that cannot be read.
func (e *env) archives(ctx context.Context, store agent.Store) ([]agent.Backup, error) {
	all, unread, err := agent.Archives(ctx, store)
	for _, err := range unread {
		e.note("warning: %v", err)
	}
	return all, err
}

func newSnapshotFetch(e *env) *cobra.Command {
	var o storeOptions
	c := &cobra.Command{
		Use:   "fetch ARCHIVE|STORE FILE",
		Short: "Copy an archive out of a store, and verify it",
		Long: "fetch copies an archive from a store (see list) to a file, as it is: without the changes after it. If you name a store instead of an archive, fetch takes the " +
			"newest archive; it refuses a store with archives of several clusters.\n\n" +
			"The whole file is verified before it gets its name. An existing file is replaced only then, and only if it is an archive of the same cluster.",
		Example: "  rootctl snapshot fetch s3://backups/alice alice.rootd --s3-endpoint https://s3.example.net\n" +
			"  rootctl snapshot fetch s3://backups/alice/alice-0b1f8a2c-20261122T170501Z-i4711.rootd alice.rootd",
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
	Meta  *snapshot.Meta `json:"meta"`

	took time.Duration
}

func snapshotFetch(ctx context.Context, e *env, where, file string, o *storeOptions) error {
	if file == "-" {
		return usageError("fetch verifies what it has written: name a file")
	}
	began := time.Now()
	store, b, err := e.locate(ctx, where, o)
	if err != nil {
		return err
	}
	out := fetched{File: file, From: store.String() + "/" + b.Name}
	if out.Meta, out.Bytes, err = e.fetch(ctx, store, b.Name, file, b.Size); err != nil {
		return err
	}
	out.took = time.Since(began)
	return e.print(out, nil, func() {
		m := out.Meta
		e.fields(
			"Fetched", fmt.Sprintf("%s  %s, verified", out.File, bytesText(out.Bytes)),
			"From", out.From,
			"Made", fmt.Sprintf("%s by rootd %s, from %s", m.Created.Format(time.DateTime), orDash(m.Software), fromText(m)),
			"Cluster", fmt.Sprintf("%s  %s", m.Cluster.Name, m.Cluster.ID),
			"Peers", count(m.Counts.Peers),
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
		return nil, agent.File{}, &userError{what: fmt.Sprintf("there is no backup in %s", store), hint: "rootctl snapshot list shows the archives in a store"}
	}
	for _, b := range all {
		if b.Cluster != all[0].Cluster {
			return nil, b.File, &userError{what: fmt.Sprintf("%s has backups of several clusters: %s, %s", store, all[0].Name, b.Name), hint: "name the archive: rootctl snapshot list shows them"}
		}
	}
	b, err := agent.Newest(ctx, store, all)
	return store, b.File, err
}

// fetch copies an archive out of a store. It replaces a file only after the new one was read back from the disk and verified.
func (e *env) fetch(ctx context.Context, store agent.Store, name, file string, size int64) (*snapshot.Meta, int64, error) {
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
	a, err := f.Verify(check)
	if err != nil {
		return nil, n, fmt.Errorf("%s in %s: %w", name, store, err)
	}
	if err := mayReplaceArchive(filepath.Clean(file), a.Meta().Cluster.ID); err != nil {
		return nil, n, err
	}
	return a.Meta(), n, f.Commit()
}

// storeOptions configure an S3-compatible store. Credentials come from a file, the environment, or the machine's role.
type storeOptions struct {
	endpoint    string
	region      string
	credentials string
}

func (o *storeOptions) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.endpoint, "s3-endpoint", "", "https://HOST of the store (default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or Amazon S3)")
	f.StringVar(&o.region, "s3-region", "", "region of the bucket (default: AWS_REGION, AWS_DEFAULT_REGION, or the region that the store reports)")
	f.StringVar(&o.credentials, "s3-credentials", "", "file with two lines: access key and secret key (default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws/credentials, or the machine's role)")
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
