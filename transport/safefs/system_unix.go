//go:build unix

package safefs

import (
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// NoFollow is a flag of [OpenFile] for a file that is written in place.
const NoFollow = unix.O_NOFOLLOW

const onlyDirectory = unix.O_DIRECTORY

func ownerOf(info fs.FileInfo) account {
	stat := info.Sys().(*syscall.Stat_t)
	return account{int(stat.Uid), int(stat.Gid)}
}

// HasHardLinks reports whether a file has more than one name.
func HasHardLinks(info fs.FileInfo) bool {
	return !info.IsDir() && info.Sys().(*syscall.Stat_t).Nlink > 1
}

func (a account) name() string {
	if known, err := user.LookupId(strconv.Itoa(a.uid)); err == nil {
		return known.Username
	}
	return strconv.Itoa(a.uid)
}

// withName returns the file under the path that the caller knows, and takes over the given one.
func withName(file *os.File, path string) (*os.File, error) {
	if file.Name() == path {
		return file, nil
	}
	defer file.Close()
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

func renameAt(from, to entry) error {
	return unix.Renameat(int(from.dir.Fd()), from.name, int(to.dir.Fd()), to.name)
}

func linkAt(from, to entry) error {
	return unix.Linkat(int(from.dir.Fd()), from.name, int(to.dir.Fd()), to.name, 0)
}
