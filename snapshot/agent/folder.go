package agent

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/safefs"
)

// Folder returns a folder of a [Dir] or an [S3], for files that are no archives: Put does not verify them. In a bucket, each must fit into
// memory. The store does not list the folder. For other stores, Folder returns nil.
func Folder(s Store, name string) Store {
	switch s := s.(type) {
	case *Dir:
		return &Dir{path: filepath.Join(s.path, name), folder: true}
	case *S3:
		inner := *s
		inner.o.Prefix, inner.folder = path.Join(s.o.Prefix, name), true
		return &inner
	}
	return nil
}

// putFile makes the store and the folder, but nothing above them: a disk that is not mounted must not go unnoticed.
func (d *Dir) putFile(name string, write func(io.Writer) error) error {
	// Hints name the store, because one that opens only the folder would leave the archives without a place.
	store := filepath.Dir(d.path)
	for _, dir := range []string{store, d.path} {
		if err := safefs.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
			return datadir.Explain(store, err)
		}
	}
	f, err := snapshot.Create(filepath.Join(d.path, name))
	if errors.Is(err, syscall.EROFS) {
		return datadir.Explain(store, err)
	} else if err != nil {
		return datadir.Explain(d.path, err)
	}
	defer f.Abandon()
	if err := write(f); err != nil {
		return err
	}
	return f.Commit()
}

func (s *S3) putFile(ctx context.Context, name string, write func(io.Writer) error) error {
	var b bytes.Buffer
	if err := write(&b); err != nil {
		return err
	}
	o := s.uploadOptions()
	o.DisableMultipart = true
	_, err := s.client.PutObject(ctx, s.o.Bucket, s.key(name), bytes.NewReader(b.Bytes()), int64(b.Len()), o)
	return s.explain(err)
}

// Try does everything once that backups do with a store and with a [Folder] of it. It leaves no file, unless the store locks them.
func Try(ctx context.Context, s Store, folder string) error {
	if _, err := s.List(ctx); err != nil {
		return err
	}
	name, inner := "test-"+rand.Text(), Folder(s, folder)
	if err := inner.Put(ctx, name, func(w io.Writer) error { _, err := io.WriteString(w, name); return err }); err != nil {
		return err
	}
	r, err := inner.Open(ctx, name)
	if err == nil {
		_, err = io.Copy(io.Discard, r)
		_ = r.Close()
	}
	if removal := inner.Remove(ctx, name); err == nil && !errors.Is(removal, ErrLocked) {
		err = removal
	}
	if dir, isDir := s.(*Dir); isDir && err == nil {
		return dir.tryCreate(name) // the folder may be writable although the directory is not
	}
	return err
}

func (d *Dir) tryCreate(name string) error {
	f, err := snapshot.Create(filepath.Join(d.path, name))
	if err != nil {
		return datadir.Explain(d.path, err)
	}
	f.Abandon()
	return nil
}
