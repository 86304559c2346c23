package certificate

import (
	"context"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/document"
)

// files are those of certmagic, by their paths.
type files map[string]file

type file struct {
	Sealed   []byte    `json:"sealed"`
	Modified time.Time `json:"modified"`
}

// storage keeps the files of certmagic in the log, sealed for the members.
type storage struct {
	files *document.Of[files]
	key   backup.Key
}

var _ certmagic.Storage = storage{}

// Lock does nothing. Only the leader orders, one certificate at a time, and a former leader cannot write.
func (storage) Lock(context.Context, string) error   { return nil }
func (storage) Unlock(context.Context, string) error { return nil }

func (s storage) Store(ctx context.Context, path string, value []byte) error {
	return s.files.Update(ctx, "store a file of ACME", func(all *files) error {
		if *all == nil {
			*all = files{}
		}
		(*all)[path] = file{s.key.Seal(path, value), time.Now().UTC()}
		return nil
	})
}

func (s storage) Load(_ context.Context, path string) ([]byte, error) {
	f, ok := (*s.files.Now())[path]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return s.key.Open(path, f.Sealed)
}

func isBelow(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func (s storage) Delete(ctx context.Context, dir string) error {
	return s.deleteFunc(ctx, func(path string) bool { return isBelow(path, dir) })
}

func (s storage) deleteFunc(ctx context.Context, goes func(path string) bool) error {
	if !slices.ContainsFunc(s.paths(), goes) {
		return nil
	}
	return s.files.Update(ctx, "delete a file of ACME", func(all *files) error {
		maps.DeleteFunc(*all, func(path string, _ file) bool { return goes(path) })
		return nil
	})
}

func (s storage) paths() []string { return slices.Sorted(maps.Keys(*s.files.Now())) }

func (s storage) Exists(_ context.Context, dir string) bool {
	return slices.ContainsFunc(s.paths(), func(path string) bool { return isBelow(path, dir) })
}

func (s storage) List(_ context.Context, dir string, recursive bool) (found []string, err error) {
	for _, path := range s.paths() {
		if rest, ok := strings.CutPrefix(path, dir+"/"); ok {
			if !recursive {
				rest, _, _ = strings.Cut(rest, "/")
			}
			found = append(found, dir+"/"+rest)
		}
	}
	if len(found) == 0 {
		return nil, fs.ErrNotExist
	}
	return slices.Compact(found), nil
}

func (s storage) Stat(ctx context.Context, path string) (certmagic.KeyInfo, error) {
	if !s.Exists(ctx, path) {
		return certmagic.KeyInfo{}, fs.ErrNotExist
	}
	f, isFile := (*s.files.Now())[path]
	return certmagic.KeyInfo{Key: path, Modified: f.Modified, Size: int64(len(f.Sealed)), IsTerminal: isFile}, nil
}
