package replica

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/safefs"
)

// A snapshot's meta.json has no checksum. But each of its fields also stands in a place that damage does not change with it: term and
// index in the name of the directory, the configuration in state.bin. The library skips a meta.json that it cannot read, and trusts any
// other, so this file lists the snapshots instead.

const (
	metaName  = "meta.json"
	stateName = "state.bin"
)

// snapshotName is the name of a snapshot's directory, as Raft makes it.
type snapshotName struct {
	term, index, createdMS uint64
}

func (n snapshotName) String() string { return fmt.Sprintf("%d-%d-%d", n.term, n.index, n.createdMS) }

// snapshotNames returns the complete snapshots in a directory, the newest first.
func snapshotNames(dir string) ([]snapshotName, error) {
	files, err := safefs.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var names []snapshotName
	for _, f := range files {
		var n snapshotName
		_, err := fmt.Sscanf(f.Name(), "%d-%d-%d", &n.term, &n.index, &n.createdMS)
		if err == nil && n.String() == f.Name() {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, func(a, b snapshotName) int {
		return cmp.Or(cmp.Compare(b.term, a.term), cmp.Compare(b.index, a.index), cmp.Compare(b.createdMS, a.createdMS))
	})
	return names, nil
}

// readSnapshotMeta returns the checked meta.json of a snapshot.
func readSnapshotMeta(dir string, name snapshotName) (*raft.SnapshotMeta, error) {
	path := filepath.Join(dir, name.String())
	text, err := safefs.ReadFile(filepath.Join(path, metaName))
	if err != nil {
		return nil, snapshotError(path, err)
	}
	meta := new(raft.SnapshotMeta)
	if err := json.Unmarshal(text, meta); err != nil {
		return nil, snapshotError(path, fmt.Errorf("%s: %w", metaName, err))
	}
	if meta.Version != raft.SnapshotVersionMax || meta.ID != name.String() || meta.Term != name.term || meta.Index != name.index {
		return nil, snapshotError(path, fmt.Errorf("%s does not match the name of the snapshot", metaName))
	}
	if err := compareWithState(filepath.Join(path, stateName), meta); err != nil {
		return nil, snapshotError(path, err)
	}
	return meta, nil
}

func compareWithState(path string, meta *raft.SnapshotMeta) error {
	file, err := safefs.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.Size() != meta.Size {
		return fmt.Errorf("%s has %d bytes, not %d", stateName, info.Size(), meta.Size)
	}
	reader, err := fsm.NewReader(file)
	if err != nil {
		return fmt.Errorf("%s: %w", stateName, err)
	}
	inState := reader.State().Voters
	if inState.Index > meta.Index {
		return nil // after a start, the state is ahead of Raft; the log has this newer configuration, too
	}
	inMeta := fsm.ConfigurationOf(meta.ConfigurationIndex, meta.Configuration)
	if inMeta.Index != inState.Index || !slices.Equal(inMeta.Servers, inState.Servers) {
		return fmt.Errorf("%s and %s have different voters", metaName, stateName)
	}
	return nil
}

// snapshotError returns a [*Damage], unless the error has another cause than the content of the files.
func snapshotError(path string, err error) error {
	if errors.Is(err, fsm.ErrTooNew) || isEnvironmental(err) {
		return fmt.Errorf("snapshot %s: %w", path, err)
	}
	return &Damage{Path: path, Err: fmt.Errorf("%w: %w", ErrDamaged, err)}
}

// List implements [raft.SnapshotStore]. It leaves out snapshots with a damaged meta.json.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	names, err := snapshotNames(s.dir)
	var intact []*raft.SnapshotMeta
	for i, name := range names {
		meta, err := readSnapshotMeta(s.dir, name)
		switch {
		case err == nil:
			intact = append(intact, meta)
		case !errors.Is(err, ErrDamaged):
			return nil, err
		case i == 0:
			s.damaged.Store(true)
		}
	}
	return intact, err
}

// openSnapshot opens a state.bin that has the CRC in its meta.json. The library does the same, but only in a directory that it can write.
func openSnapshot(path string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	text, err := safefs.ReadFile(filepath.Join(path, metaName))
	if err != nil {
		return nil, nil, err
	}
	if err := json.Unmarshal(text, &meta); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", metaName, err)
	}
	file, err := safefs.Open(filepath.Join(path, stateName))
	if err != nil {
		return nil, nil, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, err = io.Copy(sum, io.NewSectionReader(file, 0, math.MaxInt64))
	if err == nil && !bytes.Equal(sum.Sum(nil), meta.CRC) {
		err = errors.New("CRC mismatch")
	}
	if err != nil {
		_ = file.Close()
		return nil, nil, err
	}
	return &meta.SnapshotMeta, bufferedFile{bufio.NewReader(file), file}, nil
}

type bufferedFile struct {
	io.Reader
	io.Closer
}

// Open implements [raft.SnapshotStore].
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := openSnapshot(filepath.Join(s.dir, id))
	if err != nil {
		err = snapshotError(filepath.Join(s.dir, id), err)
	}
	if errors.Is(err, ErrDamaged) {
		s.damaged.Store(true)
	}
	return meta, state, err
}

// restore restores a snapshot. After an error the state machine is unchanged.
func (s *snapshots) restore(id string, f *fsm.FSM) error {
	_, state, err := s.Open(id)
	if err != nil {
		return err
	}
	if err := f.Restore(state); err != nil {
		return snapshotError(filepath.Join(s.dir, id), err)
	}
	return nil
}

// removeOld removes the snapshots beyond those that are kept. The library does that too, but overlooks damaged ones.
func (s *snapshots) removeOld() {
	names, _ := snapshotNames(s.dir)
	for _, name := range names[min(len(names), snapshotsKept):] {
		_ = safefs.RemoveAll(filepath.Join(s.dir, name.String())) // the next snapshot tries again
	}
}
