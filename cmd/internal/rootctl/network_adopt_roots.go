package rootctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/adopt"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// chooseUpstream returns the change by which the devices of a controller reach this cluster, or nil. Devices find their controller only
// through their roots. So it warns if they seem to have other roots, and the operator does not take those as the upstream.
func chooseUpstream(
	ctx context.Context, e *env, worlds adopt.Worlds, all []admin.Adopted, o *networkAdoptOptions,
) (*admin.UpstreamChange, error) {
	reasons, err := signsOfOtherRoots(ctx, e, worlds, all)
	if err != nil {
		return nil, err
	}
	planet, found := worlds.FirstPlanet()
	switch {
	case o.upstream && !found:
		return nil, &userError{what: "--upstream: that directory has no planet", hint: "copy the file planet from one of the devices into it"}
	case !o.upstream && len(reasons) == 0:
		return nil, nil //nolint:nilnil // none is needed
	}
	fix := "Give each device the planet of this cluster: rootctl planet install"
	if found {
		if u, err := e.rootd().Upstream(ctx); err == nil && u.Planet != nil && u.Planet.WorldID == worldID(planet.ID) && !o.upstream {
			return nil, nil //nolint:nilnil // it is the upstream already
		}
		change := &admin.UpstreamChange{Planet: planet.Raw}
		u, err := e.rootd().SetUpstream(ctx, &admin.UpstreamChange{Planet: planet.Raw, DryRun: true})
		if o.upstream {
			return change, err
		}
		if err == nil && !o.dryRun && e.terminal() {
			e.note("The devices use %s of another planet. Those are a third party's service.", plural(len(u.Roots), "root", "roots"))
			if e.confirm("Make this cluster a guest there, so that no device has to be changed?") == nil {
				return change, nil
			}
		}
		if err == nil {
			fix += "\nOr leave the devices as they are, and become a guest on their planet: rootctl upstream set " + planet.Path
		}
	}
	e.note("warning: %s.\nA device that uses other roots never reaches this controller: it gets no changes, and you cannot block it.\n%s",
		strings.Join(reasons, ", and "), fix)
	return nil, nil //nolint:nilnil // the operator has not chosen one
}

// signsOfOtherRoots returns what shows that the devices of a controller do not use this cluster as their root.
func signsOfOtherRoots(ctx context.Context, e *env, worlds adopt.Worlds, all []admin.Adopted) (reasons []string, err error) {
	controllers, err := e.rootd().Controllers(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range controllers {
		if root, err := vl1.ParseIdentity(c.Identity); err == nil && c.Root && worlds.HasRoot(root) {
			return nil, nil
		}
	}
	sample, unknown := sampleDevices(all), 0
	for _, a := range sample {
		if _, err := e.rootd().Peer(ctx, a); errors.Is(err, admin.ErrNotFound) {
			unknown++
		} else if err != nil {
			return nil, err
		}
	}
	if planet, ok := worlds.FirstPlanet(); ok && unknown == len(sample) {
		reasons = append(reasons, planet.Path+" names other roots")
	}
	if unknown > 0 {
		reasons = append(reasons, fmt.Sprintf("this root does not know %d of %s checked", unknown, plural(len(sample), "device", "devices")))
	}
	return reasons, nil
}

// sampleDevices returns some authorized devices. Each costs a request, so their number is limited.
func sampleDevices(all []admin.Adopted) (sample []vl1.Address) {
	const limit = 100
	for i := range all {
		for j := range all[i].Devices {
			d := &all[i].Devices[j]
			isController := d.Address == all[i].ID.Controller()
			if len(sample) < limit && d.Authorized && !isController && !slices.Contains(sample, d.Address) {
				sample = append(sample, d.Address)
			}
		}
	}
	return sample
}
