//go:build unix

package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/safefs"
)

// TryLock locks a file until it is closed, and reports whether this process got the lock. It returns false if another process has it.
func TryLock(f *os.File) (bool, error) {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, err
}

func currentUser() string { return userName(os.Geteuid()) }

func ownerName(path string) string {
	fi, err := safefs.Stat(path)
	if err != nil {
		return "another user"
	}
	return userName(int(fi.Sys().(*syscall.Stat_t).Uid))
}

func userName(id int) string {
	if u, err := user.LookupId(strconv.Itoa(id)); err == nil {
		return u.Username
	}
	return strconv.Itoa(id)
}

// OpenToOthers reports whether users other than its owner may open a file.
func OpenToOthers(fi fs.FileInfo) bool { return fi.Mode().Perm()&0o077 != 0 }
func mayRead(path string) error        { return access(path, unix.R_OK) }

func mayWrite(path string) error {
	mode := uint32(unix.R_OK | unix.W_OK)
	if fi, err := safefs.Stat(path); err == nil && fi.IsDir() {
		mode |= unix.X_OK
	}
	return access(path, mode)
}

func access(path string, mode uint32) error {
	if err := unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS); err != nil {
		return &fs.PathError{Op: "access", Path: path, Err: err}
	}
	return nil
}

// giveToOwner gives a new file to the owner of its directory. rootctl often runs as root, and rootd as a user of its own, which could not
// open the file. If that fails, the next start reports the file.
func giveToOwner(f *os.File, dir string) {
	if os.Geteuid() != 0 {
		return
	}
	if fi, err := safefs.Stat(dir); err == nil {
		owner := fi.Sys().(*syscall.Stat_t)
		_ = f.Chown(int(owner.Uid), int(owner.Gid))
	}
}

// giveAllToOwner gives all files that root owns below a directory to the directory's owner. This includes the log, and files of earlier
// commands.
func giveAllToOwner(path string) {
	if os.Geteuid() != 0 {
		return
	}
	root, err := safefs.OpenRoot(path)
	if err != nil {
		return
	}
	defer root.Close()
	fi, err := root.Stat(".")
	if err != nil {
		return
	}
	owner := fi.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return
	}
	_ = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() && !d.Type().IsRegular() || d.Name() == "lost+found" {
			return nil //nolint:nilerr // the next start reports files that it cannot open
		}
		f, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
		if err != nil {
			return nil //nolint:nilerr // the same
		}
		defer f.Close()
		fi, err := f.Stat()
		if err != nil {
			return nil //nolint:nilerr // the same
		}
		// Skip hard links: the owner of the directory may have linked another user's file into it.
		if fi.Sys().(*syscall.Stat_t).Uid == 0 && safefs.IsOnlyName(root, name, fi) {
			_ = f.Chown(int(owner.Uid), int(owner.Gid))
		}
		return nil
	})
}

// SyncDir makes new and renamed files of a directory durable.
func SyncDir(path string) error {
	d, err := safefs.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, unix.EINVAL) { // some network file systems cannot do it
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return nil
}
