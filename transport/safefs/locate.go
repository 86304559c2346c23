package safefs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// place is how far root can follow a path without trusting another user: a directory, and the rest of the path.
type place struct {
	path   string   // of the directory
	root   *os.Root // the directory; nil: only root can change the way to it, so the path is safe as it is
	user   account  // owns the directory, or the link
	name   string   // the rest: one name, unless it begins with a link or with a missing directory
	isLink bool     // name begins with a link that the user can change
}

// account is the owner of a file. The zero value is root.
type account struct{ uid, gid int }

func (a account) isRoot() bool { return a.uid == 0 }

// maxLinks is the number of links that Linux follows in one path.
const maxLinks = 40

// locate follows a path. With follow, a link at its end counts, too. The caller closes the result.
func locate(path string, follow bool) (*place, error) {
	if os.Geteuid() != 0 || path == "" {
		return &place{}, nil
	}
	if !filepath.IsAbs(path) {
		dir, err := syscall.Getwd()
		if err != nil {
			return nil, err
		}
		path = dir + "/" + path // Join would drop "link/.."
	}
	for range maxLinks + strings.Count(path, "..") {
		p := &place{path: "/"}
		next, err := p.walk(path, follow)
		if err == nil && next == "" {
			return p, nil
		}
		p.close()
		if err != nil {
			return nil, err
		}
		path = next
	}
	return nil, syscall.ELOOP
}

// walk moves p along an absolute path. At ".." or at a link of root, it returns the path with which to begin again.
func (p *place) walk(path string, follow bool) (next string, err error) {
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
	for i, name := range names {
		isLast, after := i == len(names)-1, strings.Join(names[i+1:], "/")
		if name == ".." {
			return filepath.Dir(p.path) + "/" + after, nil
		}
		p.name = strings.Join(names[i:], "/")
		if isLast && !follow {
			break
		}
		info, err := p.lstat(name)
		if err == nil && info.Mode().Type() == fs.ModeSymlink {
			switch {
			case !p.user.isRoot() || !ownerOf(info).isRoot():
				return "", p.stopAtLink(info)
			case !strings.HasPrefix(p.path, "/proc/"):
				target, err := p.readlink(name)
				return target + "/" + after, err
			}
			info, err = os.Stat(filepath.Join(p.path, name)) // only the kernel can follow a link such as /proc/PID/root
		}
		if isLast || err != nil || !info.IsDir() {
			break // the operation reports an error
		}
		if err := p.enter(name, info); err != nil {
			return "", err
		}
	}
	return "", nil
}

func (p *place) lstat(name string) (fs.FileInfo, error) {
	if p.root == nil {
		return os.Lstat(filepath.Join(p.path, name))
	}
	return p.root.Lstat(name)
}

// readlink returns the target of a link as an absolute path.
func (p *place) readlink(name string) (target string, err error) {
	if p.root == nil {
		target, err = os.Readlink(filepath.Join(p.path, name))
	} else {
		target, err = p.root.Readlink(name)
	}
	if !filepath.IsAbs(target) {
		target = p.path + "/" + target
	}
	return target, err
}

func (p *place) stopAtLink(link fs.FileInfo) (err error) {
	p.isLink = true
	if p.user.isRoot() { // a shared directory, such as /tmp
		p.user = ownerOf(link)
	}
	if p.root == nil {
		p.root, err = os.OpenRoot(p.path)
	}
	return err
}

var errReplaced = errors.New("a directory was replaced while it was opened")

// enter moves p into a directory. From the first one that another user can change, p holds it open.
func (p *place) enter(name string, info fs.FileInfo) (err error) {
	path, user := filepath.Join(p.path, name), ownerOf(info)
	isShared := info.Mode().Perm()&0o022 != 0 && info.Mode()&fs.ModeSticky == 0
	var root *os.Root
	switch {
	case p.root != nil:
		root, err = p.root.OpenRoot(name)
	case !user.isRoot() || isShared:
		root, err = os.OpenRoot(path)
	}
	if errors.Is(err, fs.ErrPermission) && !isKnown(user) {
		root, err = nil, nil // the root of a user namespace has no special rights here
	}
	if err != nil {
		return err
	}
	p.close()
	p.path, p.root, p.user = path, root, user
	if root == nil {
		return nil
	}
	opened, err := root.Stat(".")
	if err == nil && !os.SameFile(opened, info) {
		return errReplaced
	}
	return err
}

func (p *place) close() {
	if p.root != nil {
		_ = p.root.Close()
	}
}

func (p *place) openDir() (*os.File, error) {
	if p.root == nil {
		return os.Open(p.path)
	}
	return p.root.Open(".")
}

var errHardLink = errors.New("the file has another name, too")

// open opens the file as root. It returns errHardLink, and changes nothing, if the file may be one from outside the directory.
func (p *place) open(flag int, perm fs.FileMode) (*os.File, error) {
	if flag&NoFollow != 0 { // os.Root follows a link that stays inside
		if info, err := p.root.Lstat(p.name); err == nil && info.Mode().Type() == fs.ModeSymlink {
			return nil, syscall.ELOOP
		}
	}
	file, err := p.root.OpenFile(p.name, flag&^os.O_TRUNC, perm)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	switch {
	case err != nil:
	case !p.user.isRoot() && ownerOf(info).uid != p.user.uid && !IsOnlyName(p.root, p.name, info):
		err = errHardLink
	case flag&os.O_TRUNC != 0 && info.Mode().IsRegular():
		err = file.Truncate(0)
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}

// IsOnlyName reports whether an open file has this name and no other. It looks at the name again: a hard link that was removed after the
// file was opened does not show in the file's count of links.
func IsOnlyName(root *os.Root, name string, opened fs.FileInfo) bool {
	now, err := root.Lstat(name)
	return err == nil && os.SameFile(now, opened) && !HasHardLinks(opened) && !HasHardLinks(now)
}

// asUser runs an operation with the rights of the user. Its path begins at the open directory, which the user may be unable to reach.
func (p *place) asUser(op func(path string) error) error {
	dir, err := p.openDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	err = p.user.run(func() error { return op(pathOf(dir) + "/" + p.name) })
	if errors.Is(err, fs.ErrPermission) {
		return p.refusal()
	}
	return err
}

func (p *place) refusal() error { return &LinkError{Path: p.path + "/" + p.name, User: p.user.name()} }
