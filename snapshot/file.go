package snapshot

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
)

// An archive that is being written has the name .NAME.partial.
const (
	partialPrefix = "."
	partialSuffix = ".partial"
)

// ErrBusy is returned by [Create] while another process writes the same archive.
var ErrBusy = errors.New("another process is writing this backup")

// File is an archive that is being written to a disk. It has the name .NAME.partial until it is complete, verified and synced: at any moment,
// NAME is either the old file or the whole new archive. The next Create of the same archive overwrites what a crash leaves. A File belongs
// to one goroutine.
type File struct {
	path, partial string
	f             *os.File
	w             *bufio.Writer
}

// Create begins the archive at path. The directory must exist.
func Create(path string) (*File, error) {
	dir, name := filepath.Split(path)
	f := &File{path: path, partial: filepath.Join(dir, partialPrefix+name+partialSuffix)}
	var err error
	if f.f, err = safefs.OpenFile(f.partial, os.O_CREATE|os.O_RDWR|safefs.NoFollow, 0o600); err != nil {
		return nil, fmt.Errorf("create backup: %w", err)
	}
	err = lockPartial(f.f, f.partial)
	if err == nil {
		err = f.f.Truncate(0)
	}
	if err != nil {
		_ = f.f.Close()
		return nil, fmt.Errorf("create backup %s: %w", path, err)
	}
	f.w = bufio.NewWriterSize(f.f, 64<<10) // most files are small: a backup writes one for each batch of changes
	return f, nil
}

// lockPartial locks f, which was opened under the name partial. The process that held the lock before may have renamed the file since it was
// opened: then f is a finished archive, and must not be changed.
func lockPartial(f *os.File, partial string) error {
	// Without locks, concurrent writers damage the archive, and verification detects that.
	if mine, err := datadir.TryLock(f); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	} else if err == nil && !mine {
		return ErrBusy
	}
	mine, err := f.Stat()
	if err != nil {
		return err
	}
	if there, err := safefs.Stat(partial); err != nil || !os.SameFile(mine, there) {
		return ErrBusy
	}
	return nil
}

// PartialOf reports whether a file name is that of an archive that is being written, and returns the name that the archive will have.
func PartialOf(name string) (archive string, ok bool) {
	archive, hidden := strings.CutPrefix(name, partialPrefix)
	archive, partial := strings.CutSuffix(archive, partialSuffix)
	return archive, hidden && partial
}

// partialAge is the time after which an unchanged partial archive counts as a leftover. Some network file systems have no locks that
// other machines see.
const partialAge = time.Hour

// RemovePartial removes a partial archive that an interrupted process has left. It leaves one that may still be written.
func RemovePartial(path string) {
	f, err := safefs.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer f.Close()
	fi, err := f.Stat()
	if err == nil && time.Since(fi.ModTime()) > partialAge && lockPartial(f, path) == nil {
		_ = safefs.Remove(path) // the next Put tries again
	}
}

func (f *File) Write(b []byte) (int, error) { return f.w.Write(b) }

// Sync writes everything to the disk.
func (f *File) Sync() error {
	if err := f.w.Flush(); err != nil {
		return err
	}
	if err := f.f.Sync(); err != nil {
		return fmt.Errorf("sync backup: %w", err)
	}
	return nil
}

// Verify syncs the archive, reads it back and verifies it. The observer gets every byte that is read; it may be nil.
func (f *File) Verify(observer io.Writer) (*Archive, error) {
	if err := f.Sync(); err != nil {
		return nil, err
	}
	if _, err := f.f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	if observer == nil {
		observer = io.Discard
	}
	a, err := Open(bufio.NewReaderSize(io.TeeReader(f.f, observer), 1<<18))
	if err != nil {
		return nil, err
	}
	return a, a.Verify()
}

// Commit durably gives the archive its name. It replaces the file that had the name.
func (f *File) Commit() error {
	defer f.Abandon()
	if err := f.Sync(); err != nil {
		return err
	}
	if err := safefs.Rename(f.partial, f.path); err != nil {
		return err
	}
	err := f.f.Close()
	f.f = nil
	return cmp.Or(err, datadir.SyncDir(filepath.Dir(f.path)))
}

// Abandon removes the partial archive. After Commit it does nothing.
func (f *File) Abandon() {
	if f.f == nil {
		return
	}
	_ = safefs.Remove(f.partial) // the lock is held, so the file is ours
	_ = f.f.Close()
	f.f = nil
}

// Read opens the archive in a file. Close closes the file.
func Read(path string) (*Archive, io.Closer, error) {
	f, err := safefs.Open(path)
	if err != nil {
		return nil, nil, err
	}
	a, err := Open(bufio.NewReaderSize(f, 1<<18))
	if err != nil {
		_ = f.Close()
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return a, f, nil
}
