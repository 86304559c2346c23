package agent

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
)

// Store keeps archives.
type Store interface {
	// Put writes an archive under a name: the whole archive, or nothing. The function writes it, and is called once at most. An error wraps
	// [ErrFull] if the store has no room.
	Put(ctx context.Context, name string, write func(io.Writer) error) error
	// Open reads a file.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List lists all files. An incomplete list always comes with an error.
	List(ctx context.Context) ([]File, error)
	// Remove frees the room of a file. An error wraps [ErrLocked] if the store protects it for now.
	Remove(ctx context.Context, name string) error
	// String names the store for people, without secrets.
	String() string
}

// ErrFull is wrapped by errors of a store that has no room.
var ErrFull = errors.New("the store is full: make room there, or keep fewer backups")

// ErrLocked is wrapped by errors of a store that keeps a file until its retention period has ended.
var ErrLocked = errors.New("the file is locked")

// File is a file in a store.
type File struct {
	Name string
	Size int64
}

const s3Scheme = "s3://"

// Open returns the store of a name: a directory, or s3://BUCKET/PREFIX with the rest in the options.
func Open(where string, o S3Options) (Store, error) {
	bucket, ok := strings.CutPrefix(where, s3Scheme)
	if !ok {
		return NewDir(where), nil
	}
	o.Bucket, o.Prefix, _ = strings.Cut(bucket, "/")
	if o.Prefix = strings.Trim(o.Prefix, "/"); o.Bucket == "" {
		return nil, fmt.Errorf("%q names no bucket: want s3://BUCKET/PREFIX", where)
	}
	return NewS3(o)
}

const nameTime = "20060102T150405Z"

// Name returns the name of an archive in a store.
func Name(m *snapshot.Meta) string {
	return fmt.Sprintf("%s-%.8s-%s-i%d%s", plainName(m.Cluster.Name), m.Cluster.ID, m.Created.UTC().Format(nameTime), m.Index, suffix)
}

const suffix = ".rootd"

// plainName replaces everything but letters, digits and dots in a cluster's name with dashes.
func plainName(name string) string {
	s := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' {
			return r
		}
		return '-'
	}, name)
	return cmp.Or(strings.TrimLeft(s, ".-"), "cluster")
}

// Backup is an archive in a store.
type Backup struct {
	File

	Cluster string // the first 8 digits of its ID
	Taken   time.Time
	Index   uint64
}

// Backups lists the archives that agents have put into a store, by their names, the latest date first. cluster selects a cluster ID; "": all.
func Backups(ctx context.Context, s Store, cluster string) ([]Backup, error) {
	files, err := s.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	var all []Backup
	for _, f := range files {
		if b, ok := parseName(f); ok && (cluster == "" || strings.HasPrefix(cluster, b.Cluster)) {
			all = append(all, b)
		}
	}
	sortBackups(all)
	return all, nil
}

func sortBackups(all []Backup) {
	slices.SortFunc(all, func(x, y Backup) int {
		return cmp.Or(y.Taken.Compare(x.Taken), cmp.Compare(y.Index, x.Index), cmp.Compare(y.Name, x.Name))
	})
}

// minArchive is smaller than any valid archive. A smaller file is truncated, and must not count as a backup.
const minArchive = 2 << 10

var namePattern = regexp.MustCompile(`^[A-Za-z0-9.-]+-([0-9a-f]{8})-([0-9]{8}T[0-9]{6}Z)-i([0-9]+)\.rootd$`)

// ParseName returns what the name of an archive says, if an agent has chosen it.
func ParseName(name string) (b Backup, ok bool) {
	b, ok = parseName(File{name, minArchive})
	b.Size = 0
	return b, ok
}

func parseName(f File) (Backup, bool) {
	m := namePattern.FindStringSubmatch(f.Name)
	if m == nil || f.Size < minArchive {
		return Backup{}, false
	}
	taken, err := time.Parse(nameTime, m[2])
	if err != nil {
		return Backup{}, false
	}
	index, err := strconv.ParseUint(m[3], 10, 64)
	return Backup{File: f, Cluster: m[1], Taken: taken, Index: index}, err == nil
}

// sameCluster reports whether two names are those of backups of the same cluster.
func sameCluster(a, b string) bool {
	x, okX := parseName(File{a, minArchive})
	y, okY := parseName(File{b, minArchive})
	return okX && okY && x.Cluster == y.Cluster
}

// maxOther is how many files with other names Archives opens. In a bucket each takes a request.
const maxOther = 200

// Archives lists all archives in a store, the latest date first: those of [Backups], and those that were saved by hand, under any name. It
// reads the beginning of files with other names. Files that cannot be read are in unread, with an error for each.
func Archives(ctx context.Context, s Store) (all []Backup, unread []error, err error) {
	files, err := s.List(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("list full backups: %w", err)
	}
	other := 0
	for _, f := range files {
		if _, partial := snapshot.PartialOf(f.Name); partial {
			continue
		}
		b, ok := parseName(f)
		if !ok {
			if other++; other > maxOther {
				continue
			}
			m, err := ReadMeta(ctx, s, f.Name)
			switch {
			case ctx.Err() != nil:
				return nil, nil, ctx.Err()
			case errors.Is(err, snapshot.ErrForeign):
				continue
			case err != nil:
				unread = append(unread, fmt.Errorf("%s: %w", f.Name, err))
				continue
			}
			b = Backup{File: f, Cluster: m.Cluster.ID[:8], Taken: m.Created, Index: m.Index}
		}
		all = append(all, b)
	}
	if other > maxOther {
		unread = append(unread, fmt.Errorf("%d files with other names were not read: there may be full backups among them", other-maxOther))
	}
	sortBackups(all)
	return all, unread, nil
}

// ReadMeta reads the beginning of an archive in a store.
func ReadMeta(ctx context.Context, s Store, name string) (*snapshot.Meta, error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	a, err := snapshot.Open(bufio.NewReader(r))
	if err != nil {
		return nil, err
	}
	return a.Meta(), nil
}

// Newest returns the newest of several archives of one cluster. Where date and log index disagree, because a clock was wrong or the cluster was
// restored, the metadata decides: a later epoch of the cluster wins, then the higher index.
func Newest(ctx context.Context, s Store, all []Backup) (Backup, error) {
	byDate := slices.MaxFunc(all, func(x, y Backup) int { return x.Taken.Compare(y.Taken) })
	byIndex := slices.MaxFunc(all, func(x, y Backup) int { return cmp.Or(cmp.Compare(x.Index, y.Index), x.Taken.Compare(y.Taken)) })
	if byDate.Index == byIndex.Index {
		return byIndex, nil
	}
	var epochs [2]pki.Epoch
	for i, b := range []Backup{byDate, byIndex} {
		m, err := ReadMeta(ctx, s, b.Name)
		if err == nil {
			epochs[i], err = pki.ParseEpoch(m.Cluster.Epoch)
		}
		if err != nil {
			return Backup{}, fmt.Errorf("find the newest full backup: %s: %w", b.Name, err)
		}
	}
	if epochs[0].Compare(epochs[1]) > 0 {
		return byDate, nil
	}
	return byIndex, nil
}

// Dir is a store in a directory, preferably on another disk or machine.
type Dir struct {
	path   string
	folder bool // see [Folder]
}

var _ Store = (*Dir)(nil)

// NewDir returns a store in the directory. Put creates it if it is missing; its parent must exist.
func NewDir(path string) *Dir { return &Dir{path: path} }

func (d *Dir) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	if d.folder {
		return full(d.putFile(name, write))
	}
	if err := safefs.Mkdir(d.path, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return full(datadir.Explain(d.path, err))
	}
	d.removePartial(ctx, name)
	f, err := snapshot.Create(filepath.Join(d.path, name))
	if err != nil {
		return full(datadir.Explain(d.path, err))
	}
	return full(fill(f, write))
}

// fill writes an archive, verifies it and commits it. After an error it removes the file.
func fill(f *snapshot.File, write func(io.Writer) error) error {
	defer f.Abandon()
	if err := write(f); err != nil {
		return err
	}
	sealed, err := f.IsSealed()
	if err == nil && !sealed { // the agent has the key, and verifies what the store returns
		_, err = f.Verify(nil)
	}
	if err != nil {
		return err
	}
	return f.Commit()
}

// full marks the errors of a disk without room.
func full(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w (%w)", err, ErrFull)
	}
	return err
}

// removePartial removes half-written archives of the same cluster as the archive name. A crash leaves them, and no later backup overwrites them.
func (d *Dir) removePartial(ctx context.Context, name string) {
	files, _ := d.List(ctx) // if this fails, the partial files stay
	for _, f := range files {
		if archive, partial := snapshot.PartialOf(f.Name); partial && sameCluster(archive, name) {
			snapshot.RemovePartial(filepath.Join(d.path, f.Name))
		}
	}
}

func (d *Dir) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return safefs.Open(filepath.Join(d.path, name))
}

func (d *Dir) List(context.Context) (files []File, err error) {
	es, err := safefs.ReadDir(d.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range es {
		if !e.Type().IsRegular() {
			continue
		}
		fi, err := e.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue // removed meanwhile
		} else if err != nil {
			return nil, err
		}
		files = append(files, File{e.Name(), fi.Size()})
	}
	return files, err
}

func (d *Dir) Remove(_ context.Context, name string) error {
	return safefs.Remove(filepath.Join(d.path, name))
}

func (d *Dir) String() string { return d.path }
