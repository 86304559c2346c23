package rootctl

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/adopt"
	"github.com/rootd/rootd/fsm/datadir"
)

// choosePlanet sets the planet and the key in opts. It leaves the planet out if init must make a new one. Clients never get an update from
// a root with another planet than theirs, so every such outcome is an error or a warning.
func (r *oldRoot) choosePlanet(o *initOptions, opts *datadir.Options, dataDir string) (err error) {
	existing, _ := datadir.Read(dataDir) // nil at the first run; Create reports other errors
	if existing != nil && existing.Identity.Identity != r.identity.Identity {
		existing = nil // Create refuses it
	}
	found := r.worlds.Planets(r.identity.Identity)
	switch {
	case o.planet != "":
		r.planet.Path = o.planet
		r.planet.World, r.planet.Raw, err = readWorld(o.planet)
	case r.isHome:
		r.planet, err = r.pickPlanet(found, opts, existing)
	}
	if err != nil {
		return err
	}
	if r.planet.World == nil {
		r.warnOfNewPlanet(found, dataDir, existing == nil)
		return nil
	}
	r.planetInUse = len(found) == 0 || slices.ContainsFunc(found, r.planet.SameSeries)
	if !r.planetInUse {
		r.warn("%s is another planet of this root: devices that have it get no updates", found[0].Path)
	}
	if existing != nil {
		if err := r.compareWith(existing); err != nil {
			return err
		}
	}
	opts.Planet = r.planet.Raw
	if opts.Key == nil && (existing == nil || existing.SigningKey == nil) {
		r.findKey(opts, dataDir)
	}
	return nil
}

// pickPlanet returns the planet that the clients have. The result is empty if there is none, or if --world-id asks for another one.
func (r *oldRoot) pickPlanet(found []adopt.WorldFile, opts *datadir.Options, existing *datadir.Dir) (adopt.WorldFile, error) {
	var none adopt.WorldFile
	found = slices.DeleteFunc(slices.Clone(found), func(f adopt.WorldFile) bool { return opts.WorldID != 0 && f.ID != opts.WorldID })
	if existing != nil {
		if i := slices.IndexFunc(found, adopt.WorldFile{World: existing.Planet}.SameSeries); i >= 0 {
			return found[i], nil
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var names []string
		for _, f := range found {
			names = append(names, fmt.Sprintf("%s (world %s)", f.Path, worldID(f.ID)))
		}
		return none, &userError{
			what: "this root has several planets: " + strings.Join(names, ", "),
			hint: "name the one that the devices have: --planet FILE",
		}
	case len(r.worlds.BadPlanets) > 0 && opts.WorldID == 0 && existing == nil:
		return none, &userError{
			what: "cannot read what may be the planet of the devices", err: errors.Join(r.worlds.BadPlanets...),
			hint: "copy the planet from a device, and name it with --planet FILE; for a new planet, choose its ID with --world-id",
		}
	}
	return none, nil
}

// warnOfNewPlanet reports that the root does not have the planet that its clients may have.
func (r *oldRoot) warnOfNewPlanet(found []adopt.WorldFile, dataDir string, firstRun bool) {
	const fix = "remove %s before rootd starts, and run init again with --planet %s"
	switch {
	case len(found) > 0:
		r.warn("this root has a new planet, not %s: devices with that one get no updates. To keep it, "+fix,
			found[0].Path, dataDir, found[0].Path)
	case firstRun:
		r.warn("found no planet of this root, and made a new planet. If devices have one already, "+fix, dataDir, "FILE")
	}
}

// compareWith checks the planet against that of an earlier run.
func (r *oldRoot) compareWith(d *datadir.Dir) error {
	if !r.planet.SameSeries(adopt.WorldFile{World: d.Planet}) {
		return &userError{
			what: fmt.Sprintf("%s already holds another planet (world %s) than %s (world %s)",
				d.Path, worldID(d.Planet.ID), r.planet.Path, worldID(r.planet.ID)),
			hint: fmt.Sprintf("if the devices have %s, run init with an empty --data-dir; otherwise use --planet %s",
				r.planet.Path, filepath.Join(d.Path, datadir.FilePlanet)),
		}
	}
	if r.planet.Timestamp > d.Planet.Timestamp {
		r.warn("%s is newer than the planet here: when rootd runs, use rootctl planet publish %[1]s", r.planet.Path)
	}
	return nil
}

// findKey looks for the signing key of the planet around the home directory.
func (r *oldRoot) findKey(opts *datadir.Options, dataDir string) {
	key, path := r.home.Key(r.planet.World)
	switch {
	case key == nil:
		r.warn("without its signing key (--key) this planet can be served but never changed")
	case !r.isHome || hasRun(dataDir): // the operator may want the key offline
		r.warn("the signing key of the planet stays in %s: keep that file, or store the key here with --key %[1]s", path)
	default:
		opts.Key = key
		r.warn("took the signing key from %s: protect or remove that file", path)
	}
}
