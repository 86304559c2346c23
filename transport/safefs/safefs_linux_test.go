package safefs_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/safefs"
)

// service is the ID of an account without a name.
const service = 61234

const secret = "only root may read this"

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// machine returns a directory of the service, and one of root beside it. The service can pass through that, but use none of its files.
func machine(t *testing.T) (data, outside string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	top := t.TempDir() // the service cannot reach it from above
	data, outside = filepath.Join(top, "data"), filepath.Join(top, "outside")
	check(t, os.Chmod(top, 0o711), os.Mkdir(data, 0o700), os.Mkdir(outside, 0o711), os.Mkdir(outside+"/dir", 0o700))
	check(t, os.WriteFile(outside+"/file", []byte(secret), 0o600), os.WriteFile(outside+"/dir/file", []byte(secret), 0o600))
	if err := os.Chown(data, service, service); err != nil {
		t.Skip("needs a second user:", err)
	}
	return data, outside
}

// describe returns the owner, mode and content of everything in a directory.
func describe(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			content, _ := os.ReadFile(path)
			all[path] = fmt.Sprint(info.Sys().(*syscall.Stat_t).Uid, info.Mode(), string(content))
		}
		return err
	}))
	return all
}

func closing(file *os.File, err error) error {
	if err == nil {
		return file.Close()
	}
	return err
}

// onFiles are the operations that follow a link at the end of their path.
var onFiles = map[string]func(path string) error{
	"read": func(path string) error { _, err := safefs.ReadFile(path); return err },
	"truncate": func(path string) error {
		return closing(safefs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600))
	},
	"write": func(path string) error { return safefs.WriteFile(path, []byte("new"), 0o600) },
}

// inFolders are operations on a folder that holds "file". The folder above it holds "spare".
var inFolders = map[string]func(dir string) error{
	"read":        func(dir string) error { _, err := safefs.ReadFile(dir + "/file"); return err },
	"stat":        func(dir string) error { _, err := safefs.Stat(dir + "/file"); return err },
	"lstat":       func(dir string) error { _, err := safefs.Lstat(dir + "/file"); return err },
	"list":        func(dir string) error { _, err := safefs.ReadDir(dir); return err },
	"match":       func(dir string) error { _, err := safefs.Matches(dir, "*"); return err },
	"create":      func(dir string) error { return closing(safefs.CreateTemp(dir, "new")) },
	"mkdir":       func(dir string) error { return safefs.Mkdir(dir+"/new", 0o700) },
	"mkdir all":   func(dir string) error { return safefs.MkdirAll(dir+"/new/er", 0o700) },
	"remove":      func(dir string) error { return safefs.Remove(dir + "/file") },
	"remove all":  func(dir string) error { return safefs.RemoveAll(dir + "/file") },
	"rename from": func(dir string) error { return safefs.Rename(dir+"/file", filepath.Dir(dir)+"/taken") },
	"rename to":   func(dir string) error { return safefs.Rename(filepath.Dir(dir)+"/spare", dir+"/file") },
	"link":        func(dir string) error { return safefs.Link(dir+"/file", filepath.Dir(dir)+"/taken") },
	"root": func(dir string) error {
		root, err := safefs.OpenRoot(dir)
		if err != nil {
			return err
		}
		return errors.Join(root.Remove("file"), root.Close())
	},
	"library": func(dir string) error {
		held, err := safefs.OpenDir(dir)
		if err != nil {
			return err
		}
		defer held.Close()
		return held.Do(func() error { return os.Remove(held.Path + "/file") })
	},
}

func TestLinksToTheOutside(t *testing.T) {
	try := func(name, target string, link func(from, to string) error, op func(string) error) {
		t.Run(name, func(t *testing.T) {
			data, outside := machine(t)
			check(t, link(filepath.Join(outside, target), data+"/link"), os.WriteFile(data+"/spare", nil, 0o600))
			before := describe(t, outside)
			err := op(data + "/link")
			if refused, ok := errors.AsType[*safefs.LinkError](err); !ok || !strings.HasPrefix(refused.Path, data) {
				t.Errorf("got %v, want a LinkError", err)
			}
			if diff := cmp.Diff(before, describe(t, outside)); diff != "" {
				t.Error(diff)
			}
		})
	}
	relative := func(from, to string) error {
		_, rest, _ := strings.Cut(from, "/outside")
		return os.Symlink("../outside"+rest, to)
	}
	for name, op := range onFiles {
		try(name+", absolute", "file", os.Symlink, op)
		try(name+", relative", "file", relative, op)
		try(name+", hard", "file", os.Link, op)
	}
	try("a new file", "new", relative, onFiles["truncate"])
	for name, op := range inFolders {
		try(name+" in a folder", "dir", relative, op)
	}
}

// An administrator may move a folder to another disk, or name the data directory by a link.
func TestLinksThatWork(t *testing.T) {
	for name, op := range inFolders {
		for _, dir := range []string{"data/real", "data/inside", "data/disk", "name/real", "data/real/../real"} {
			t.Run(name+" in "+dir, func(t *testing.T) {
				data, outside := machine(t)
				top := filepath.Dir(data)
				check(t, os.Symlink("data", top+"/name"), os.Symlink("real", data+"/inside"), os.Symlink("../outside/disk", data+"/disk"))
				for _, own := range []string{data + "/real", outside + "/disk"} {
					check(t, os.Mkdir(own, 0o700), os.WriteFile(own+"/file", nil, 0o600), os.WriteFile(data+"/spare", nil, 0o600))
					check(t, os.Chown(own, service, service), os.Chown(own+"/file", service, service))
				}
				check(t, op(top+"/"+dir))
			})
		}
	}
}

// Without a link, root keeps its rights: sudo cp leaves a file of root in the directory.
func TestRootReadsItsOwnFile(t *testing.T) {
	data, _ := machine(t)
	check(t, os.WriteFile(data+"/key", []byte(secret), 0o600))
	t.Chdir(data)
	file, err := safefs.Open("key")
	check(t, err)
	defer file.Close()
	content, err := safefs.ReadFile("key")
	if string(content) != secret || file.Name() != "key" {
		t.Errorf("read %q from %s: %v", content, file.Name(), err)
	}
	if _, err := safefs.Open("missing/key"); !errors.Is(err, fs.ErrNotExist) || err.Error() != "open missing/key: no such file or directory" {
		t.Error(err)
	}
}

// A link of root must not hide a link of the service behind it.
func TestLinkBehindALinkOfRoot(t *testing.T) {
	data, outside := machine(t)
	check(t, os.Symlink(outside+"/file", data+"/key"), os.Symlink(data+"/key", outside+"/name"))
	if content, err := safefs.ReadFile(outside + "/name"); err == nil {
		t.Errorf("read %q", content)
	}
}

// The service swaps a file and a folder for links, while root uses them.
func TestLinksThatComeAndGo(t *testing.T) {
	data, outside := machine(t)
	check(t, os.WriteFile(data+"/file", nil, 0o600), os.Symlink("../outside/file", data+"/file.link"))
	check(t, os.Mkdir(data+"/dir", 0o700), os.Symlink("../outside/dir", data+"/dir.link"))
	before := describe(t, outside)
	ctx, stop := context.WithCancel(t.Context())
	var swapping sync.WaitGroup
	swapping.Go(func() {
		for ctx.Err() == nil {
			for _, path := range []string{data + "/file", data + "/dir"} {
				unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, path+".link", unix.RENAME_EXCHANGE)
			}
		}
	})
	for range 500 {
		for _, path := range []string{data + "/file", data + "/dir/file"} {
			if content, _ := safefs.ReadFile(path); string(content) == secret {
				t.Error("read the secret through", path)
			}
			onFiles["truncate"](path)
		}
		safefs.Remove(data + "/dir/file")
	}
	stop()
	swapping.Wait()
	if diff := cmp.Diff(before, describe(t, outside)); diff != "" {
		t.Error(diff)
	}
}

func TestSockets(t *testing.T) {
	data, outside := machine(t)
	t.Chdir(data) // the path of a socket is short
	for _, path := range []string{"own", "../outside/other"} {
		l, err := net.Listen("unix", path)
		check(t, err, os.Chmod(path, 0o600))
		defer l.Close()
	}
	check(t, os.Symlink("../outside/other", "soft"), os.Link(outside+"/other", "hard"))
	conn, err := safefs.DialUnix(t.Context(), "own")
	check(t, err)
	conn.Close()
	for _, name := range []string{"soft", "hard"} {
		if _, err := safefs.DialUnix(t.Context(), name); !errors.As(err, new(*safefs.LinkError)) {
			t.Errorf("%s link: got %v, want a LinkError", name, err)
		}
	}
}

func TestNoFollowIsForEveryUser(t *testing.T) {
	dir := t.TempDir()
	check(t, os.WriteFile(dir+"/file", []byte(secret), 0o600), os.Symlink("file", dir+"/link"))
	err := safefs.WriteFile(dir+"/link", nil, 0o600)
	if content, _ := os.ReadFile(dir + "/file"); !errors.As(err, new(*safefs.LinkError)) || string(content) != secret {
		t.Errorf("got %v, and the file has %q", err, content)
	}
}
