package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/rootd/rootd/transport/safefs"
)

// tempPrefix begins the names of files that are being written. After a crash, the next start removes them.
const tempPrefix = ".tmp-"

// maxFile is more than the size of any file that is read whole.
const maxFile = 1 << 20

// WriteFile replaces the file at path atomically and durably: after a crash the file has the old content or the new
// one. If the process runs as root, the file gets the owner of its directory.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	tmp, err := writeTemp(path, data, mode)
	if err != nil {
		return err
	}
	if err := safefs.Rename(tmp, path); err != nil {
		_ = safefs.Remove(tmp)
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// CreateFile is like [WriteFile], but never replaces a file: it fails with [fs.ErrExist] if there is one.
func CreateFile(path string, data []byte, mode fs.FileMode) error {
	tmp, err := writeTemp(path, data, mode)
	if err != nil {
		return err
	}
	defer safefs.Remove(tmp)
	if err := safefs.Link(tmp, path); err != nil { // unlike a rename, a link never replaces a file
		if errors.Is(err, fs.ErrExist) {
			return &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
		}
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// put replaces a file of a data directory.
func put(dir, name string, data []byte, mode fs.FileMode) error {
	if err := WriteFile(filepath.Join(dir, name), data, mode); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return updateSpare(dir, name, data)
}

// add makes a file of a data directory. It never replaces one.
func add(dir, name string, data []byte, mode fs.FileMode) error {
	if err := CreateFile(filepath.Join(dir, name), data, mode); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	return nil
}

// addMissing is add, but does nothing if the file exists.
func addMissing(dir, name string, data []byte, mode fs.FileMode) error {
	if exists(filepath.Join(dir, name)) {
		return nil
	}
	return add(dir, name, data, mode)
}

// writeFunc is put, add or addMissing.
type writeFunc func(dir, name string, data []byte, mode fs.FileMode) error

// writePEM writes a private key or an authority.
func writePEM(write writeFunc, dir, name string, secret interface{ PEM() ([]byte, error) }) error {
	b, err := secret.PEM()
	if err != nil {
		return err
	}
	return write(dir, name, b, 0o600)
}

func writeJSON(write writeFunc, dir, name string, v any, mode fs.FileMode) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return write(dir, name, append(b, '\n'), mode)
}

func writeTemp(path string, data []byte, mode fs.FileMode) (name string, err error) {
	dir := filepath.Dir(path)
	f, err := safefs.CreateTemp(dir, tempPrefix+filepath.Base(path)+"-")
	if err != nil {
		return "", Explain(path, err)
	}
	defer func() {
		if err != nil {
			_ = f.Close()
			_ = safefs.Remove(f.Name())
		}
	}()
	giveToOwner(f, dir)
	if err := f.Chmod(mode); err != nil {
		return "", err
	}
	if _, err := f.Write(data); err != nil {
		return "", err
	}
	if err := f.Sync(); err != nil {
		return "", err
	}
	if err := f.Close(); err != nil {
		return "", err
	}
	return f.Name(), nil
}

// removeTemp removes files that a crash left half written. The caller holds the lock.
func removeTemp(path string) {
	names, _ := safefs.Matches(path, tempPrefix+"*")
	for _, name := range names {
		_ = safefs.Remove(filepath.Join(path, name)) // harmless if it stays
	}
}

// exists reports whether there is a file. A permission error counts as yes: otherwise rootd could replace an identity, or begin a second
// log.
func exists(path string) bool {
	_, err := safefs.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// ReadSecret reads a file that only its owner may read. It refuses a file that other users can read: they may know the
// secret already, and the operator must decide.
func ReadSecret(path string) ([]byte, error) {
	fi, err := safefs.Stat(path)
	if err != nil {
		return nil, Explain(path, err)
	}
	if !fi.Mode().IsRegular() {
		return nil, &Error{Path: path, Err: ErrBroken, Why: "is not a regular file"}
	}
	if OpenToOthers(fi) && !isMountedSecret(path) {
		return nil, &Error{
			Path: path, Err: ErrPermission,
			Why: fmt.Sprintf("holds a secret but other users may open it (mode %04o)", fi.Mode().Perm()),
			Fix: "chmod 600 " + path + "    (and consider who may have read it)",
		}
	}
	if fi.Size() > maxFile {
		return nil, &Error{Path: path, Err: ErrBroken, Why: fmt.Sprintf("is too large (%d bytes)", fi.Size())}
	}
	b, err := safefs.ReadFile(path)
	if err != nil {
		return nil, Explain(path, err)
	}
	return b, nil
}

// isMountedSecret reports whether a file is where container engines put secrets. They give it mode 0444 or 0644, within one container.
func isMountedSecret(path string) bool {
	return strings.HasPrefix(strings.TrimPrefix(filepath.Clean(path), "/var"), "/run/secrets/")
}

// CheckWritable returns an error with a hint if this process may not write into the directory, or may not make it.
func CheckWritable(dir string) error {
	existing := filepath.Clean(dir)
	for !exists(existing) && filepath.Dir(existing) != existing {
		existing = filepath.Dir(existing)
	}
	return Explain(dir, mayWrite(existing))
}

// Describe returns the text of an error, with its hint if it has one.
func Describe(err error) string {
	var h interface{ Hint() string }
	if errors.As(err, &h) && h.Hint() != "" {
		return fmt.Sprintf("%v (%s)", err, h.Hint())
	}
	return err.Error()
}

// hidden reports whether a systemd unit with ProtectHome hides the file: it puts an empty directory without any permissions
// over the directories of users.
func hidden(path string) bool {
	return slices.ContainsFunc([]string{"/home", "/root", "/run/user"}, func(dir string) bool {
		fi, err := safefs.Stat(dir)
		return err == nil && fi.Mode().Perm() == 0 && strings.HasPrefix(path, dir+"/")
	})
}

// Explain adds a hint to a permission error. The path is the file or directory that the operator named.
func Explain(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case hidden(path):
		return &Error{Path: path, Err: ErrPermission, Why: "the systemd unit hides home directories from rootd", Fix: "use another directory, such as one below /var/lib or /srv"}
	case errors.Is(err, fs.ErrPermission):
		return denied(path, filepath.Dir(path))
	case errors.Is(err, syscall.EROFS):
		return &Error{Path: path, Err: ErrPermission, Why: "read-only file system", Fix: fmt.Sprintf(
			"if the systemd unit forbids it: sudo install -d -o %s -m 700 %s; sudo systemctl edit rootd, add the lines [Service] and ReadWritePaths=%[2]s; sudo systemctl restart rootd",
			currentUser(), path)}
	}
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("%s: %w", path, pe.Err)
	}
	return err
}

// denied returns a permission error for a file below dir. It names the owner, and the command that lets this process open the file.
func denied(path, dir string) *Error {
	me := currentUser()
	if !exists(path) {
		return &Error{
			Path: path, Err: ErrPermission, Why: "permission denied: " + dir + " belongs to " + ownerName(dir),
			Fix: fmt.Sprintf("run the command with sudo, or make the directory first: sudo install -d -o %s -m 700 %s", me, path),
		}
	}
	e := &Error{Path: path, Err: ErrPermission, Why: "permission denied: it belongs to " + ownerName(path)}
	if ownerName(dir) == me {
		e.Why += ", its directory to " + me
		e.Fix = fmt.Sprintf("sudo chown -R %s: %s", me, dir)
		return e
	}
	e.Fix = fmt.Sprintf("run the command with sudo; if %s is the user of the service: sudo chown -R %s: %s", me, me, path)
	return e
}

// checkRaft returns an error with a hint if this process may not use a file of the log. Without the check, a log that
// belongs to root would look like a missing one.
func checkRaft(path string) error {
	if os.Geteuid() == 0 || !exists(filepath.Join(path, DirRaft)) { // root may use every file, and must not follow links here
		return nil
	}
	return filepath.WalkDir(filepath.Join(path, DirRaft), func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case d.IsDir(), d.Name() == fileLog:
			err = mayWrite(name)
		default:
			err = mayRead(name)
		}
		if errors.Is(err, fs.ErrPermission) {
			return denied(name, path)
		}
		return err
	})
}

// prepare makes the directory if it is missing, and takes its lock. It calls check before, and again under the lock.
func prepare(path string, check func() error) (*os.File, error) {
	if err := check(); err != nil {
		return nil, err
	}
	if err := safefs.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w", Explain(path, err))
	}
	l, err := acquire(path)
	if err != nil {
		return nil, err
	}
	if err := check(); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	removeTemp(path)
	return l, nil
}

// acquire takes the exclusive lock on a data directory and writes the process ID into its file. Closing the file releases the lock.
// The file is never removed, because two processes could then lock two files of the same name.
func acquire(dir string) (*os.File, error) {
	path := filepath.Join(dir, FileLock)
	f, err := safefs.OpenFile(path, os.O_RDWR|os.O_CREATE|safefs.NoFollow, 0o600)
	if err != nil {
		return nil, Explain(path, err)
	}
	info, err := f.Stat()
	isShared := err != nil || safefs.HasHardLinks(info) // as after cp -al: the file locks, but must not change
	if !isShared {
		giveToOwner(f, dir)
	}
	held, err := TryLock(f)
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	if !held {
		holder := "another process"
		if b, err := io.ReadAll(io.LimitReader(f, 32)); err == nil {
			if pid, err := strconv.Atoi(strings.TrimSpace(string(b))); err == nil {
				holder = fmt.Sprintf("another rootd (pid %d)", pid)
			}
		}
		_ = f.Close()
		return nil, &Error{
			Path: dir, Err: ErrInUse, Why: holder + " uses this directory",
			Fix: "stop it first, or use another directory: -data-dir",
		}
	}
	if isShared {
		return f, nil
	}
	if err = f.Truncate(0); err == nil {
		_, err = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return f, nil
}
