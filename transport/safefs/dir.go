package safefs

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// Dir is a directory for code that takes paths and cannot use this package, such as a library.
type Dir struct {
	Path string // for that code; valid until Close

	given string
	file  *os.File // nil: Path is safe as it is
	link  account  // whose link has led here
}

// OpenDir opens a directory that exists.
func OpenDir(path string) (*Dir, error) {
	p, err := locate(path+"/any", false)
	if err != nil {
		return nil, withPath("open", path, err)
	}
	defer p.close()
	d := &Dir{Path: path, given: path}
	if p.root == nil {
		return d, nil
	}
	if p.isLink {
		d.link = p.user
		err = p.asUser(func(inside string) (err error) { d.file, err = os.Open(strings.TrimSuffix(inside, "any")); return err })
	} else {
		d.file, err = p.root.Open(filepath.Dir(p.name))
	}
	if err == nil {
		d.file, err = withName(d.file, path)
	}
	if err != nil {
		return nil, withPath("open", path, err)
	}
	d.Path = pathOf(d.file)
	return d, nil
}

// Do runs op with the rights of the directory's owner. Other goroutines keep their rights, so op must not leave its work to them.
func (d *Dir) Do(op func() error) error {
	if d.file == nil {
		return op()
	}
	info, err := d.file.Stat()
	if err != nil {
		return err
	}
	user := d.link
	if user.isRoot() {
		user = ownerOf(info)
	}
	if user.isRoot() {
		err = op()
	} else {
		err = user.run(op)
	}
	if named, ok := errors.AsType[*fs.PathError](err); ok {
		named.Path = strings.Replace(named.Path, d.Path, d.given, 1)
	}
	return err
}

// Close closes the directory.
func (d *Dir) Close() {
	if d.file != nil {
		_ = d.file.Close()
	}
}

// OpenRoot is [os.OpenRoot]. What root does in the result is not limited to the rights of any user. So it follows the link of a user only
// to a directory of that user.
func OpenRoot(path string) (*os.Root, error) {
	d, err := OpenDir(path)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	if !d.link.isRoot() {
		if info, err := d.file.Stat(); err != nil || ownerOf(info).uid != d.link.uid {
			return nil, &LinkError{Path: path, User: d.link.name()}
		}
	}
	return os.OpenRoot(d.Path)
}

// DialUnix connects to a unix socket.
func DialUnix(ctx context.Context, path string) (conn net.Conn, err error) {
	dial := func(path string) (err error) { conn, err = new(net.Dialer).DialContext(ctx, "unix", path); return err }
	err = do("dial", path, true, dial, func(p *place) error {
		err := p.withSocket(dial)
		if errors.Is(err, errHardLink) {
			return p.asUser(dial)
		}
		return err
	})
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Addr = &net.UnixAddr{Name: path, Net: "unix"}
		return nil, failed
	}
	return conn, err
}
