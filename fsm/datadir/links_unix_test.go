//go:build unix

package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rootd/rootd/fsm/datadir"
)

// No user writes the process ID through a link. A hard link still locks, because cp -al makes one.
func TestLockIsALink(t *testing.T) {
	for name, link := range map[string]func(from, to string) error{"symbolic": os.Symlink, "hard": os.Link} {
		path, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
		lock := filepath.Join(path, datadir.FileLock)
		err := must(datadir.Create(path, options(t))).Close()
		if err := errors.Join(err, os.WriteFile(outside, []byte("mine"), 0o600), os.Remove(lock), link(outside, lock)); err != nil {
			t.Fatal(err)
		}
		d, err := datadir.Open(path)
		if (err == nil) != (name == "hard") {
			t.Errorf("%s link: %v", name, err)
		}
		if err == nil {
			if _, err := datadir.Open(path); !errors.Is(err, datadir.ErrInUse) {
				t.Errorf("%s link, opened twice: %v", name, err)
			}
			d.Close()
		}
		if content := must(os.ReadFile(outside)); string(content) != "mine" {
			t.Errorf("%s link: the file outside has %q", name, content)
		}
	}
}

func TestRecoveryStaysInside(t *testing.T) {
	top := t.TempDir()
	path := filepath.Join(top, "data")
	plan := []byte(`{"chain": "AA==", "old": "raft.old-1/../../outside"}`)
	if err := errors.Join(
		must(datadir.Create(path, options(t))).Close(), os.Mkdir(path+"/raft", 0o700), os.Mkdir(path+"/raft.new", 0o700),
		os.WriteFile(filepath.Join(path, datadir.FileRecover), plan, 0o600),
	); err != nil {
		t.Fatal(err)
	}
	_, err := datadir.Open(path)
	if beside := must(os.ReadDir(top)); !errors.Is(err, datadir.ErrBroken) || len(beside) != 1 {
		t.Errorf("got %v, and beside the directory: %v", err, beside)
	}
}
