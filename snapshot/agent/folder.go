package agent

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/minio/minio-go/v7"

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
	for _, dir := range []string{filepath.Dir(d.path), d.path} {
		if err := safefs.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
			return datadir.Explain(dir, err)
		}
	}
	f, err := snapshot.Create(filepath.Join(d.path, name))
	if err != nil {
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
	o := minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true}
	_, err := s.client.PutObject(ctx, s.o.Bucket, s.key(name), bytes.NewReader(b.Bytes()), int64(b.Len()), o)
	return s.explain(err)
}
