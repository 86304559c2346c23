// Package safefs has the file functions of package os, made safe for root in the directory of another user.
//
// The data directory belongs to the account of the service, which can replace any name in it by a link, at any moment. So if this
// process is root, and a path leads through a directory that another user can change:
//   - The path is opened one directory at a time, through [os.Root].
//   - A symbolic link of that user is followed only with the rights of that user. So is a hard link to a file of somebody else.
//
// A link that leads where the user may go keeps working, such as raft/ on another disk. Any other one gives a [*LinkError].
// In all other cases, each function is that of package os. Any goroutine may call them.
package safefs

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// LinkError is the error for a link that was not followed.
type LinkError struct {
	Path string
	User string // whose rights were not enough; "": no link is allowed here
}

func (e *LinkError) Error() string {
	if e.User == "" {
		return e.Path + ": is a link, and rootd does not write this file through a link"
	}
	return e.Path + ": is or leads through a link that the user " + e.User + " can change, to a file that this user may not use"
}

// Hint returns what the operator can do.
func (e *LinkError) Hint() string {
	return "replace the link by the file or folder itself, or remove it. If no administrator made it, find out who did"
}

// Open is [os.Open].
func Open(path string) (*os.File, error) { return OpenFile(path, os.O_RDONLY, 0) }

// OpenFile is [os.OpenFile]. With [NoFollow], it refuses a symbolic link for every user.
func OpenFile(path string, flag int, perm fs.FileMode) (file *os.File, err error) {
	open := func(path string) (err error) { file, err = os.OpenFile(path, flag, perm); return err }
	follow := flag&(NoFollow|os.O_EXCL) == 0
	err = do("open", path, follow, open, func(p *place) (err error) {
		file, err = p.open(flag, perm)
		if errors.Is(err, errHardLink) {
			return p.asUser(open)
		}
		return err
	})
	switch {
	case flag&NoFollow != 0 && errors.Is(err, syscall.ELOOP):
		return nil, &LinkError{Path: path}
	case err != nil:
		return nil, err
	}
	return withName(file, path)
}

// ReadFile is [os.ReadFile].
func ReadFile(path string) ([]byte, error) {
	file, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var content bytes.Buffer
	if info, err := file.Stat(); err == nil && info.Size() < 1<<30 {
		content.Grow(int(info.Size()) + bytes.MinRead)
	}
	if _, err := content.ReadFrom(file); err != nil {
		return nil, err
	}
	return content.Bytes(), nil
}

// WriteFile is [os.WriteFile] with [NoFollow].
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	file, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|NoFollow, perm)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

// CreateTemp makes a new file with mode 0600 in dir. Its name is prefix and a random text.
func CreateTemp(dir, prefix string) (*os.File, error) {
	return OpenFile(filepath.Join(dir, prefix+rand.Text()[:10]), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// ReadDir is [os.ReadDir].
func ReadDir(path string) ([]fs.DirEntry, error) {
	dir, err := OpenFile(path, os.O_RDONLY|onlyDirectory, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// Matches returns the sorted names in dir that match a pattern of [filepath.Match]. A missing directory has none.
func Matches(dir, pattern string) (names []string, err error) {
	entries, err := ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	for _, entry := range entries {
		if matches, _ := filepath.Match(pattern, entry.Name()); matches {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// Stat is [os.Stat].
func Stat(path string) (info fs.FileInfo, err error) {
	err = do("stat", path, true,
		func(path string) (err error) { info, err = os.Stat(path); return err },
		func(p *place) (err error) { info, err = p.root.Stat(p.name); return err })
	return info, err
}

// Lstat is [os.Lstat].
func Lstat(path string) (info fs.FileInfo, err error) {
	err = do("lstat", path, false,
		func(path string) (err error) { info, err = os.Lstat(path); return err },
		func(p *place) (err error) { info, err = p.root.Lstat(p.name); return err })
	return info, err
}

// Mkdir is [os.Mkdir].
func Mkdir(path string, perm fs.FileMode) error {
	return do("mkdir", path, false,
		func(path string) error { return os.Mkdir(path, perm) },
		func(p *place) error { return p.root.Mkdir(p.name, perm) })
}

// MkdirAll is [os.MkdirAll].
func MkdirAll(path string, perm fs.FileMode) error {
	return do("mkdir", path, true,
		func(path string) error { return os.MkdirAll(path, perm) },
		func(p *place) error { return p.root.MkdirAll(p.name, perm) })
}

// Remove is [os.Remove].
func Remove(path string) error {
	return do("remove", path, false, os.Remove, func(p *place) error { return p.root.Remove(p.name) })
}

// RemoveAll is [os.RemoveAll].
func RemoveAll(path string) error {
	return do("remove", path, false, os.RemoveAll, func(p *place) error { return p.root.RemoveAll(p.name) })
}

// Rename is [os.Rename].
func Rename(from, to string) error { return doPair("rename", from, to, os.Rename, renameAt) }

// Link is [os.Link].
func Link(from, to string) error { return doPair("link", from, to, os.Link, linkAt) }

// do runs an operation in one of three ways: plain with the path itself, plain with the rights of another user, or confined.
func do(op, path string, follow bool, plain func(path string) error, confined func(*place) error) error {
	p, err := locate(path, follow)
	if err != nil {
		return withPath(op, path, err)
	}
	defer p.close()
	switch {
	case p.root == nil:
		return plain(path)
	case p.isLink:
		return withPath(op, path, p.asUser(plain))
	}
	return withPath(op, path, confined(p))
}

// doPair is [do] for an operation with two paths.
func doPair(op, from, to string, plain func(from, to string) error, at func(from, to entry) error) error {
	source, err := locate(from, false)
	if err != nil {
		return withPath(op, from, err)
	}
	defer source.close()
	target, err := locate(to, false)
	if err != nil {
		return withPath(op, to, err)
	}
	defer target.close()
	if source.root == nil && target.root == nil {
		return plain(from, to)
	}
	err = between(source, target, at)
	if refused, ok := errors.AsType[*LinkError](err); ok {
		refused.Path = to
	} else if err != nil {
		return &os.LinkError{Op: op, Old: from, New: to, Err: err}
	}
	return err
}

// entry is a name in an open directory.
type entry struct {
	dir  *os.File
	name string
}

func between(source, target *place, at func(from, to entry) error) error {
	var ends [2]entry
	var link *place
	for i, p := range []*place{source, target} {
		switch {
		case p.isLink && link != nil && link.user != p.user:
			return p.refusal()
		case p.isLink:
			link = p
		case strings.Contains(p.name, "/"): // a directory is missing, and a link may take its place
			return syscall.ENOENT
		}
		dir, err := p.openDir()
		if err != nil {
			return err
		}
		defer dir.Close()
		ends[i] = entry{dir, p.name}
	}
	if link != nil {
		return link.asUser(func(string) error { return at(ends[0], ends[1]) })
	}
	return at(ends[0], ends[1])
}

// withPath makes an error name the path that the caller knows.
func withPath(op, path string, err error) error {
	if refused, ok := errors.AsType[*LinkError](err); ok {
		return &LinkError{Path: path, User: refused.User}
	}
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}

// Files has functions of this package as methods, for packages that cannot import it.
type Files struct{}

// Stat calls [Stat].
func (Files) Stat(path string) (fs.FileInfo, error) { return Stat(path) }

// ReadFile calls [ReadFile].
func (Files) ReadFile(path string) ([]byte, error) { return ReadFile(path) }
