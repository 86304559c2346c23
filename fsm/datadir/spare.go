package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/safefs"
)

// A member cannot ask the others for the files with which it proves who it is. So a member of a cluster has a second copy of each in
// spare/. The keys of the planet and of the authority have none, because operators take them off a machine by moving one file.

const dirSpare = "spare"

var (
	spareFiles   = []string{FileMeta, FileSecret, FilePublic, FilePlanet, FileCA, FileNode, FileNodeKey}
	optionalKeys = []string{FileKey, FileCAKey, FileCANext}
)

// keepSpares makes or renews the spare copies. From then on, put keeps them current.
func keepSpares(dir string) error {
	if err := safefs.MkdirAll(filepath.Join(dir, dirSpare), 0o700); err != nil {
		return fmt.Errorf("create folder for spare copies: %w", err)
	}
	for _, name := range spareFiles {
		content, err := safefs.ReadFile(filepath.Join(dir, name))
		if err != nil {
			continue // identity.public may be missing
		}
		if err := updateSpare(dir, name, content); err != nil {
			return err
		}
	}
	return nil
}

// updateSpare writes the spare copy of a file, if this member has spare copies.
func updateSpare(dir, name string, content []byte) error {
	if !slices.Contains(spareFiles, name) || !exists(filepath.Join(dir, dirSpare)) {
		return nil
	}
	path := filepath.Join(dir, dirSpare, name)
	if old, err := safefs.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return nil
	}
	if err := WriteFile(path, content, 0o600); err != nil {
		return fmt.Errorf("write the spare copy of %s: %w", name, err)
	}
	return nil
}

// RepairFiles repairs a directory that [Open] refuses, if it has spare copies. It replaces damaged or missing files by their copies, and
// sets damaged optional keys aside. It returns nil, and changes nothing, if the directory is intact or cannot be repaired in this way.
func RepairFiles(path string, now time.Time) (*Repair, error) {
	if !exists(filepath.Join(path, dirSpare)) || findDamage(path) == nil {
		return nil, nil //nolint:nilnil // see above
	}
	lock, err := acquire(path)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	damage := findDamage(path) // again, under the lock
	if damage == nil {
		return nil, nil //nolint:nilnil // see above
	}
	replace, drop, ok := planFileRepair(path)
	if !ok {
		return nil, nil //nolint:nilnil // see above
	}
	r := NewRepair(FileDamaged, damage.Error(), now)
	r.Step = RepairDone
	if len(drop) > 0 {
		r.Why += fmt.Sprintf("; it goes on without %s: copy it from another server", someOf(drop))
	}
	if err := replaceFiles(path, r, replace, drop); err != nil {
		return nil, err
	}
	d := &Dir{Path: path}
	if d.LastRepair().Unfinished() {
		return r, nil // that record decides what the member does next
	}
	return r, d.SaveRepair(r)
}

// findDamage returns why a directory cannot be read, if the cause is the content or the absence of a file.
func findDamage(path string) error {
	if !exists(filepath.Join(path, FileMeta)) {
		return fmt.Errorf("%s is missing", filepath.Join(path, FileMeta))
	}
	if _, err := Read(path); errors.Is(err, ErrBroken) {
		return err
	}
	return nil
}

// planFileRepair returns the files that differ from their spare copies, and the optional keys that do not fit those. ok is false if the
// copies are no better.
func planFileRepair(path string) (replace, drop []string, ok bool) {
	spare, err := Read(filepath.Join(path, dirSpare))
	if err != nil {
		return nil, nil, false
	}
	for _, name := range spareFiles {
		copied, err := safefs.ReadFile(filepath.Join(spare.Path, name))
		current, _ := safefs.ReadFile(filepath.Join(path, name))
		if err == nil && !bytes.Equal(current, copied) {
			replace = append(replace, name)
		}
	}
	for _, name := range optionalKeys {
		if name == FileKey {
			_, err = readKey(filepath.Join(path, name), spare.Planet)
		} else {
			_, err = readAuthority(path, name, spare.Meta.cluster())
		}
		if errors.Is(err, ErrBroken) {
			drop = append(drop, name)
		}
	}
	return replace, drop, len(replace)+len(drop) > 0
}

// replaceFiles can be interrupted at any step: the directory is then still damaged, or whole.
func replaceFiles(path string, r *Repair, replace, drop []string) error {
	if err := makeKept(path, r); err != nil {
		return err
	}
	for _, name := range slices.Concat(replace, drop) {
		if err := keep(path, r, name); err != nil {
			return err
		}
	}
	for _, name := range replace {
		content, err := safefs.ReadFile(filepath.Join(path, dirSpare, name))
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o644)
		if name == FileSecret || name == FileNodeKey {
			mode = 0o600
		}
		if err := put(path, name, content, mode); err != nil {
			return err
		}
	}
	return nil
}
