package acme

import (
	"context"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/rootd/rootd/cmd/internal/records"
)

// storage keeps the files of certmagic in the log, sealed for the members.
type storage struct {
	records *records.Editor
	key     records.Key
}

var _ certmagic.Storage = storage{}

// Lock does nothing. Only the leader orders, one certificate at a time, and a former leader cannot write.
func (storage) Lock(context.Context, string) error   { return nil }
func (storage) Unlock(context.Context, string) error { return nil }

func (s storage) Store(ctx context.Context, path string, value []byte) error {
	file := &records.ACMEFile{Key: path, Sealed: records.ACMEFiles.Seal(s.key, path, value), Modified: time.Now().UTC()}
	return s.records.Edit(ctx, "store a file of ACME", func(tx *records.Tx) error {
		records.ACMEFiles.Put(tx, file)
		return nil
	})
}

func (s storage) Load(_ context.Context, path string) ([]byte, error) {
	file := records.ACMEFiles.Get(s.records.Now(), path)
	if file == nil {
		return nil, fs.ErrNotExist
	}
	return records.ACMEFiles.Open(s.key, path, file.Sealed)
}

func isBelow(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func (s storage) Delete(ctx context.Context, dir string) error {
	return s.deleteFunc(ctx, func(path string) bool { return isBelow(path, dir) })
}

func (s storage) deleteFunc(ctx context.Context, goes func(path string) bool) error {
	if !slices.ContainsFunc(s.paths(), goes) {
		return nil
	}
	return s.records.Edit(ctx, "delete a file of ACME", func(tx *records.Tx) error {
		for file := range records.ACMEFiles.All(tx) {
			if goes(file.Key) {
				records.ACMEFiles.Delete(tx, file.Key)
			}
		}
		return nil
	})
}

// paths returns the paths of all files, ascending.
func (s storage) paths() (all []string) {
	for file := range records.ACMEFiles.All(s.records.Now()) {
		all = append(all, file.Key)
	}
	return all
}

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
	file := records.ACMEFiles.Get(s.records.Now(), path)
	if file == nil {
		return certmagic.KeyInfo{Key: path}, nil // a folder
	}
	return certmagic.KeyInfo{Key: path, Modified: file.Modified, Size: int64(len(file.Sealed)), IsTerminal: true}, nil
}
