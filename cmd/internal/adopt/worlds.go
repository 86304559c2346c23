package adopt

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

// folders are the places of worlds and keys, relative to the home directory. A root does not need its own planet, so the file "planet" in
// its home is often still that of ZeroTier.
var folders = []string{
	".",
	dirMoons,
	"zt-mkworld",              // ZTNET
	"../dist",                 // docker-zerotier-planet, seen from the host
	"../../../app/dist",       // the same, seen from /var/lib/zerotier-one in its container
	"../../../etc/zt-mkworld", // older versions of ZTNET, and ztncui-aio
}

// Patterns of file names. zerotier-idtool gives a planet the extension .moon, too.
var (
	worldNames = []string{"planet", "planet.custom", "world.bin", "*.moon"}
	keyNames   = []string{"*.c25519", "*.json", "*.key"}
)

// maxFile is larger than any world or key.
const maxFile = 1 << 17

// WorldFile is a planet or moon with the file that holds it.
type WorldFile struct {
	*vl1.World
	Path string
	Raw  []byte
}

// HasRoot reports whether the world names a root.
func (f WorldFile) HasRoot(root vl1.Identity) bool {
	return slices.ContainsFunc(f.Roots, func(r vl1.Root) bool { return r.Identity == root })
}

// SameSeries reports whether two worlds are versions of each other, so that clients with the older one take the newer one.
func (f WorldFile) SameSeries(other WorldFile) bool {
	return f.Type == other.Type && f.ID == other.ID && f.UpdateKey == other.UpdateKey
}

// Worlds are the planets and moons in and around a home directory.
type Worlds struct {
	files []WorldFile
	// BadPlanets and BadMoons have an error for each file that cannot be read.
	BadPlanets, BadMoons []error
}

// Worlds reads all planets and moons, whichever roots they name.
func (h Home) Worlds() Worlds {
	var all Worlds
	for _, path := range h.find(worldNames) {
		f, err := readWorld(path)
		switch {
		case err == nil:
			all.files = append(all.files, f)
		case errors.Is(err, fs.ErrNotExist): // a link that only works in the container
		case filepath.Ext(path) == ".moon":
			all.BadMoons = append(all.BadMoons, err)
		default:
			all.BadPlanets = append(all.BadPlanets, err)
		}
	}
	return all
}

// Planets returns the newest version of each planet that names the root.
func (all Worlds) Planets(root vl1.Identity) []WorldFile {
	return all.newest(func(f WorldFile) bool { return f.Type == vl1.WorldPlanet && f.HasRoot(root) })
}

// Moons returns the newest version of each moon that names the root, or that the zerotier-one orbits.
func (all Worlds) Moons(root vl1.Identity) []WorldFile {
	return all.newest(func(f WorldFile) bool {
		orbited := filepath.Base(filepath.Dir(f.Path)) == dirMoons
		return f.Type == vl1.WorldMoon && (orbited || f.HasRoot(root))
	})
}

// HasRoot reports whether any planet or moon names the root.
func (all Worlds) HasRoot(root vl1.Identity) bool {
	return slices.ContainsFunc(all.files, func(f WorldFile) bool { return f.HasRoot(root) })
}

// FirstPlanet returns the planet that the zerotier-one itself uses, or else one beside it.
func (all Worlds) FirstPlanet() (WorldFile, bool) {
	i := slices.IndexFunc(all.files, func(f WorldFile) bool { return f.Type == vl1.WorldPlanet })
	if i < 0 {
		return WorldFile{}, false
	}
	return all.files[i], true
}

func (all Worlds) newest(wanted func(WorldFile) bool) (list []WorldFile) {
	for _, f := range all.files {
		if !wanted(f) {
			continue
		}
		switch i := slices.IndexFunc(list, f.SameSeries); {
		case i < 0:
			list = append(list, f)
		case f.Timestamp > list[i].Timestamp:
			list[i] = f
		}
	}
	return list
}

// Key returns the key that signs the updates of a world, and its file. The key is nil if no file has it. The mode of the file does not
// matter: the tools that write these files leave them open to all users.
func (h Home) Key(w *vl1.World) (key *vl1.SigningKey, path string) {
	for _, path := range h.find(keyNames) {
		b, err := readSmall(path)
		if err != nil {
			continue
		}
		if key, err := datadir.ParseKey(b); err == nil && key.Public() == w.UpdateKey {
			return key, path
		}
	}
	return nil, ""
}

// find returns the files in folders whose names match a pattern, in the order of both lists.
func (h Home) find(patterns []string) (paths []string) {
	for _, folder := range folders {
		dir := h.path(folder)
		entries, _ := os.ReadDir(dir) // most folders are missing
		for _, pattern := range patterns {
			for _, e := range entries {
				if ok, _ := filepath.Match(pattern, e.Name()); ok && (e.Type().IsRegular() || e.Type() == fs.ModeSymlink) {
					paths = append(paths, filepath.Join(dir, e.Name()))
				}
			}
		}
	}
	return paths
}

func readSmall(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFile))
}

// readWorld ignores bytes after the end of the world, as clients do.
func readWorld(path string) (WorldFile, error) {
	b, err := readSmall(path)
	if err != nil {
		return WorldFile{}, err
	}
	b = input.Bytes(b)
	w, n, err := vl1.DecodeWorld(b)
	if err == nil {
		err = w.Check()
	}
	if err != nil {
		return WorldFile{}, fmt.Errorf("%s: %w", path, err)
	}
	return WorldFile{w, path, b[:n]}, nil
}
