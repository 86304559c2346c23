package swarm

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
	"golang.org/x/sync/errgroup"
)

// loadOrMake returns the identities of the clients.
func (c *config) loadOrMake(progress io.Writer) ([]*vl1.SecretIdentity, error) {
	if !c.synthetic {
		return loadIdentities(c.identities, c.clients, progress)
	}
	return client.Synthetics(rand.NewPCG(c.seed, 0), c.clients)
}

// list prints the public identities of the clients, as rootctl peer import takes them.
func (c *config) list(stdout, stderr io.Writer) error {
	ids, err := c.loadOrMake(stderr)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(stdout)
	for _, id := range ids {
		fmt.Fprintln(w, id.Identity)
	}
	if err := w.Flush(); err != nil {
		return fmt.Errorf("list identities: %w", err)
	}
	return nil
}

// loadIdentities reads n identities from a file. If the file is the cache, it generates the missing ones.
func loadIdentities(file string, n int, progress io.Writer) ([]*vl1.SecretIdentity, error) {
	cache := file == ""
	if cache {
		dir, err := os.UserCacheDir()
		if err != nil {
			return nil, fmt.Errorf("no cache directory for generated identities: %w: give -identities FILE", err)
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
			return nil, fmt.Errorf("read identities %s: found %d, need %d: use fewer -clients, or -synthetic", file, len(ids), n)
		}
		fmt.Fprintf(progress, "generating %d identities (about one CPU second each; saved in %s)\n", missing, file)
		fresh, err := generate(missing)
		if err != nil {
			return nil, err
		}
		if err := appendIdentities(file, fresh); err != nil {
			return nil, fmt.Errorf("keep identities: %w", err)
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
		return err
	}
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if _, err = fmt.Fprintln(f, id.SecretString()); err != nil {
			break
		}
	}
	return errors.Join(err, f.Close())
}
