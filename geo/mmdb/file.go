package mmdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/geo"
)

// maxSize is the largest accepted file in bytes. A 32-bit process has room for half of it.
const maxSize int64 = min(2<<30, math.MaxInt/2+1)

// Options configure a [File].
type Options struct {
	Path     string
	Interval time.Duration // between two checks; 0: ten seconds
	Logger   *slog.Logger  // nil: no logging
	Changed  func()        // called after a new database is in use; may be nil
	Optional bool          // a missing file means no database, and is no error
	Files    Files         // nil: package os
}

// Files reads files by their paths.
type Files interface {
	Stat(path string) (fs.FileInfo, error)
	ReadFile(path string) ([]byte, error)
}

type osFiles struct{}

func (osFiles) Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }

func (osFiles) ReadFile(path string) ([]byte, error) { return os.ReadFile(path) }

// File has the last good database of a file.
type File struct {
	opts   Options
	db     atomic.Pointer[DB] // nil until there is one
	reload chan struct{}

	mu      sync.Mutex  // guards the following fields
	seen    fs.FileInfo // of the version that was read last, good or not
	refused error       // why that version is not in use, or nil
}

// unchanged reports whether both describe the same version of a file.
func unchanged(a, b fs.FileInfo) bool {
	return a != nil && b != nil && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime()) && os.SameFile(a, b)
}

// NewFile returns a File that has not read anything yet.
func NewFile(o Options) *File {
	o.Interval = cmp.Or(o.Interval, 10*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Files == nil {
		o.Files = osFiles{}
	}
	return &File{opts: o, reload: make(chan struct{}, 1)}
}

// Run reads the file at the start, after every change and after [File.Reload], until ctx ends. It returns nil.
func (f *File) Run(ctx context.Context) error {
	tick := time.NewTicker(f.opts.Interval)
	defer tick.Stop()
	force := true
	for {
		f.check(force)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			force = false
		case <-f.reload:
			force = true
		}
	}
}

// Reload makes Run read the file again, even if it seems unchanged.
func (f *File) Reload() {
	select {
	case f.reload <- struct{}{}:
	default:
	}
}

// check reads the file if it has changed.
func (f *File) check(force bool) {
	now, err := f.opts.Files.Stat(f.opts.Path)
	if f.opts.Optional && errors.Is(err, fs.ErrNotExist) {
		f.forget()
		return
	}
	if err != nil {
		now, err = nil, fmt.Errorf("open geo database: %w", err)
	}
	f.mu.Lock()
	known := unchanged(f.seen, now) || err != nil && f.refused != nil
	f.mu.Unlock()
	if known && !force {
		return
	}
	var db *DB
	if err == nil {
		db, err = OpenWith(f.opts.Files, f.opts.Path)
	}
	held := f.db.Load()
	f.mu.Lock()
	again := err != nil && f.refused != nil && err.Error() == f.refused.Error()
	f.seen, f.refused = now, err
	f.mu.Unlock()
	switch {
	case err != nil && !again:
		f.opts.Logger.Warn("geo database refused", "path", f.opts.Path, "error", err, "in_use", held != nil)
	case err != nil, held != nil && held.SHA256 == db.SHA256:
	default:
		f.db.Store(db)
		f.opts.Logger.Info("geo database in use", "path", f.opts.Path, "type", db.Type, "built", db.Built.Format(time.DateOnly), "hash", db.Short())
		if f.opts.Changed != nil {
			f.opts.Changed()
		}
	}
}

func (f *File) forget() {
	f.mu.Lock()
	f.seen, f.refused = nil, nil
	f.mu.Unlock()
	if f.db.Swap(nil) != nil && f.opts.Changed != nil {
		f.opts.Changed()
	}
}

// Open reads and verifies a file.
func Open(path string) (*DB, error) { return OpenWith(osFiles{}, path) }

// OpenWith is like [Open], and reads the file through files.
func OpenWith(files Files, path string) (*DB, error) {
	fi, err := files.Stat(path)
	switch {
	case err != nil:
		return nil, fmt.Errorf("open geo database: %w", err)
	case !fi.Mode().IsRegular():
		return nil, fmt.Errorf("open geo database %s: not a file", path)
	case fi.Size() > maxSize:
		return nil, fmt.Errorf("open geo database %s: %d bytes, at most %d", path, fi.Size(), maxSize)
	}
	b, err := files.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("open geo database: %w", err)
	}
	db, err := Parse(b)
	if err != nil {
		return nil, fmt.Errorf("open geo database %s: %w", path, err)
	}
	return db, nil
}

// DB returns the database in use, or nil.
func (f *File) DB() *DB { return f.db.Load() }

// Refused returns why the present file is not in use, or nil.
func (f *File) Refused() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.refused
}

func (f *File) Missing() bool { return errors.Is(f.Refused(), fs.ErrNotExist) }

func (f *File) Locate(a netip.Addr) (geo.Place, bool) {
	if db := f.db.Load(); db != nil {
		return db.Locate(a)
	}
	return geo.Place{}, false
}
