package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/rootd/rootd/cmd/internal/client"
	"github.com/rootd/rootd/transport/vl1"
	"golang.org/x/sync/errgroup"
)

// loadIdentities reads n identities from a file. If the file is the cache, it generates the missing ones.
func loadIdentities(file string, n int, progress io.Writer) ([]*vl1.SecretIdentity, error) {
	cache := file == ""
	if cache {
		dir, err := os.UserCacheDir()
		if err != nil {
			return nil, fmt.Errorf("no place for generated identities: %w: give -identities FILE", err)
		}
		file = filepath.Join(dir, "rootswarm", "identities.secret")
	}
	var ids []*vl1.SecretIdentity
	f, err := os.Open(file)
	switch {
	case err == nil:
		ids, err = client.ReadIdentities(f, n)
		f.Close()
		if err != nil {
			return nil, fmt.Errorf("read identities %s: %w", file, err)
		}
	case !cache || !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("read identities: %w", err)
	}
	if missing := n - len(ids); missing > 0 {
		if !cache {
			return nil, fmt.Errorf("read identities %s: %d there, %d wanted: use fewer -clients, or -synthetic", file, len(ids), n)
		}
		fmt.Fprintf(progress, "making %d identities (each costs about a second of a core; kept in %s)\n", missing, file)
		fresh, err := generate(missing)
		if err != nil {
			return nil, err
		}
		if err := appendIdentities(file, fresh); err != nil {
			return nil, err
		}
		ids = append(ids, fresh...)
	}
	return ids, nil
}

func generate(n int) ([]*vl1.SecretIdentity, error) {
	ids := make([]*vl1.SecretIdentity, n)
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range ids {
		g.Go(func() (err error) {
			ids[i], err = vl1.NewHasher().Generate()
			return err
		})
	}
	return ids, g.Wait()
}

func appendIdentities(file string, ids []*vl1.SecretIdentity) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return fmt.Errorf("keep identities: %w", err)
	}
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("keep identities: %w", err)
	}
	for _, id := range ids {
		if _, err := fmt.Fprintln(f, id.SecretString()); err != nil {
			f.Close()
			return fmt.Errorf("keep identities: %w", err)
		}
	}
	return f.Close()
}
