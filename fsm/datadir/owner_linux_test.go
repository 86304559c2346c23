package datadir_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/pki"
)

// user is the ID of a user without a name. rootd runs as this user in these tests.
const user = 61234

// asUser runs do on a thread with the rights of the user. The thread ends afterwards.
func asUser(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked: the thread keeps its rights
		for _, call := range []uintptr{syscall.SYS_SETRESGID, syscall.SYS_SETRESUID} {
			if _, _, errno := syscall.RawSyscall(call, user, user, user); errno != 0 {
				panic(errno)
			}
		}
		do()
	}()
	<-done
}

// reachable returns a new directory that the user can reach, which t.TempDir does not promise.
func reachable(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "rootd-owner-") //nolint:usetesting // other users cannot reach that of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// servedBy makes the directory of a service that runs as the user, as systemd does.
func servedBy(t *testing.T) string {
	t.Helper()
	path := filepath.Join(reachable(t), "data")
	if err := errors.Join(os.Mkdir(path, 0o700), os.Chown(path, user, user)); err != nil {
		t.Fatal(err)
	}
	return path
}

// rootFiles lists the files below path that do not belong to the user.
func rootFiles(t *testing.T, path string) (all []string) {
	t.Helper()
	err := filepath.WalkDir(path, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		fi, err := d.Info()
		if err == nil && fi.Sys().(*syscall.Stat_t).Uid != user {
			all = append(all, d.Name())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestRootLeavesNoFiles: rootctl runs as root, rootd as its own user. Every command leaves files that rootd can open.
func TestRootLeavesNoFiles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	c := newCluster(t)
	log := func(dir string) error { // as package replica makes it
		return errors.Join(os.MkdirAll(filepath.Join(dir, "snapshots", "1-2-3"), 0o700), os.WriteFile(filepath.Join(dir, "raft.db"), nil, 0o600))
	}
	for name, do := range map[string]func(t *testing.T, path string){
		"init": func(t *testing.T, path string) { must(datadir.Create(path, options(t))) },
		"join": func(t *testing.T, path string) {
			j := must(datadir.BeginJoin(path, c.ca.Fingerprint(), time.Now()))
			if files := rootFiles(t, path); len(files) > 0 {
				t.Errorf("an interrupted join leaves %q to root", files)
			}
			must(j.Finish(c.joined(j.Key)))
		},
		"restore": func(t *testing.T, path string) {
			j := must(datadir.BeginRestore(path, c.ca.Cluster(), time.Now()))
			if err := log(j.RaftDir()); err != nil {
				t.Fatal(err)
			}
			must(j.Finish(c.joined(j.Key)))
		},
		"recover": func(t *testing.T, path string) {
			d := must(datadir.Create(path, options(t)))
			if err := errors.Join(log(d.RaftDir()), log(must(d.NewRaftDir()))); err != nil {
				t.Fatal(err)
			}
			self := d.Keys.Credential.Self().Member
			chain := must(d.Authority.Sign(must(pki.NewRequest(d.Keys.Credential.Key())), self, time.Now(), 0))
			must(d.Recover(datadir.Recovery{Chain: chain}, self.Epoch))
		},
		"rootd as root": func(t *testing.T, path string) {
			d := must(datadir.Create(path, options(t)))
			if err := errors.Join(log(d.RaftDir()), d.Close()); err != nil {
				t.Fatal(err)
			}
		},
		"an older rootctl": func(t *testing.T, path string) {
			d := must(datadir.Create(path, options(t)))
			if err := errors.Join(log(d.RaftDir()), os.Chown(filepath.Join(path, "identity.secret"), 0, 0), d.Close()); err != nil {
				t.Fatal(err)
			}
			_ = must(datadir.Open(path)).Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := servedBy(t)
			do(t, path)
			if files := rootFiles(t, path); len(files) > 0 {
				t.Errorf("root keeps %q", files)
			}
		})
	}
}

// TestForeignFilesStay checks that root does not give the service's user a file that this user has linked into the directory.
func TestForeignFilesStay(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	path := servedBy(t)
	must(datadir.Create(path, options(t))).Close()
	shadow := filepath.Join(filepath.Dir(path), "shadow")
	if err := errors.Join(os.WriteFile(shadow, nil, 0o600), os.Link(shadow, filepath.Join(path, "hard")), os.Symlink(shadow, filepath.Join(path, "soft"))); err != nil {
		t.Fatal(err)
	}
	must(datadir.Open(path)).Close()
	if fi := must(os.Stat(shadow)); fi.Sys().(*syscall.Stat_t).Uid != 0 {
		t.Error("root gave away a file from outside the directory")
	}
}

// TestPermissionDenied checks that the error for an unreadable file names the command that fixes it. The file does not count as
// missing: a member whose log belongs to root has a log.
func TestPermissionDenied(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	for _, name := range []string{"raft", "raft/raft.db", "identity.secret", "lock", "ca.key", "."} {
		t.Run(name, func(t *testing.T) {
			path := servedBy(t)
			d := must(datadir.Create(path, options(t)))
			if err := errors.Join(
				d.SetContacts([]datadir.Contact{{Member: 2, Name: "m2", Address: "192.0.2.2:9995"}}),
				os.Mkdir(d.RaftDir(), 0o700), os.WriteFile(filepath.Join(d.RaftDir(), "raft.db"), nil, 0o600), d.Close(),
				os.Chown(filepath.Join(path, name), 0, 0),
			); err != nil {
				t.Fatal(err)
			}
			var err error
			asUser(func() {
				if d, err = datadir.Open(path); err == nil {
					t.Errorf("opened; the log is gone: %v", d.LogIsGone())
				}
			})
			e, ok := errors.AsType[*datadir.Error](err)
			if !ok {
				t.Fatalf("no hint: %v", err)
			}
			if !strings.HasPrefix(e.Error(), filepath.Join(path, name)+": permission denied: it belongs to root") || !strings.HasSuffix(e.Hint(), "sudo chown -R 61234: "+path) {
				t.Errorf("%v, hint %q", err, e.Hint())
			}
		})
	}
}

// TestCheckWritable checks that the error for a read-only directory has a hint.
func TestCheckWritable(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := reachable(t)
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "mine"), 0o700), os.Chown(filepath.Join(dir, "mine"), user, user), os.Mkdir(filepath.Join(dir, "theirs"), 0o700)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]struct{ why, hint string }{
		"mine": {}, "mine/new/er": {},
		"theirs": {"permission denied: it belongs to root", "sudo chown -R 61234: " + dir + "/theirs"},
		"new":    {"permission denied: " + dir + " belongs to root", "sudo install -d -o 61234 -m 700 " + dir + "/new"},
	} {
		var err error
		asUser(func() { err = datadir.CheckWritable(filepath.Join(dir, name)) })
		e, _ := errors.AsType[*datadir.Error](err)
		if e == nil {
			e = &datadir.Error{}
		}
		if (err == nil) != (want.why == "") || e.Why != want.why || !strings.HasSuffix(e.Fix, want.hint) {
			t.Errorf("%s: %v, hint %q", name, err, e.Fix)
		}
	}
}

// Some file systems cannot sync a directory. They are used anyway.
func TestSyncOfADirectoryThatCannot(t *testing.T) {
	if err := datadir.SyncDir("/proc"); err != nil {
		t.Error(err)
	}
}
