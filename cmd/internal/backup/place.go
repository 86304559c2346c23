package backup

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/safefs"
)

// Place holds a copy of a cluster.
type Place struct{ Archives, Changes agent.Store }

// changesFolder is hidden, so that scripts which take the newest file of a store still get an archive.
const changesFolder = ".changes"

// InStore returns the copy in a directory or a bucket.
func InStore(s agent.Store) Place { return Place{s, agent.Folder(s, changesFolder)} }

func onDisk(dataDir string) Place {
	return leavingRoom(InStore(agent.NewDir(filepath.Join(dataDir, datadir.DirBackups))), dataDir)
}

// Shelf returns the copy that this member holds for the other cluster.
func Shelf(dataDir string) Place {
	dir := agent.NewDir(filepath.Join(dataDir, datadir.DirPartner))
	return leavingRoom(Place{agent.Folder(dir, "archives"), agent.Folder(dir, "changes")}, dataDir)
}

// InDirectory returns the copy in a directory that an operator has named: a store, a data directory, or the folder in which a member of the
// other cluster holds its copy. The keys open archives that are sealed whole.
func InDirectory(path string, with Keys) Place {
	has := func(name string) bool {
		_, err := safefs.Stat(filepath.Join(path, name))
		return err == nil
	}
	dir := agent.NewDir(path)
	switch {
	case has(changesFolder):
	case has("archives") && has("changes"):
		return Place{&sealedStore{Store: agent.Folder(dir, "archives"), suffix: sealedSuffix, with: with}, agent.Folder(dir, "changes")}
	case has(filepath.Join(datadir.DirBackups, changesFolder)):
		dir = agent.NewDir(filepath.Join(path, datadir.DirBackups))
	}
	return WithKeys(InStore(dir), with)
}

func leavingRoom(p Place, dataDir string) Place {
	return Place{&diskStore{p.Archives, dataDir}, &diskStore{p.Changes, dataDir}}
}

// reserve is the room that backups leave for the log on a member's disk, in bytes.
const reserve = 256 << 20

// diskStore is a store on the disk that has the log.
type diskStore struct {
	agent.Store
	dataDir string
}

func (s *diskStore) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	return s.Store.Put(ctx, name, func(w io.Writer) error { return write(&roomWriter{Writer: w, dir: s.dataDir}) })
}

// List also removes what a killed process has left.
func (s *diskStore) List(ctx context.Context) ([]agent.File, error) {
	files, err := s.Store.List(ctx)
	for _, f := range files {
		if _, partial := snapshot.PartialOf(f.Name); partial {
			snapshot.RemovePartial(filepath.Join(s.String(), f.Name))
		}
	}
	return files, err
}

// roomWriter fails before the disk has less than the reserve. It looks before each write, because several files may grow at once.
type roomWriter struct {
	io.Writer
	dir string
}

func (w *roomWriter) Write(b []byte) (int, error) {
	if free, known := freeSpace(w.dir); known && free < reserve+uint64(len(b)) {
		return 0, fmt.Errorf("the disk of %s has %d MiB left, which the log needs (%w)", w.dir, free>>20, agent.ErrFull)
	}
	return w.Writer.Write(b)
}
