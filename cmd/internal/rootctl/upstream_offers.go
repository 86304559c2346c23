package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/upstream"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// clientHomes are the home directories of ZeroTier as a package, as a snap, on FreeBSD and on macOS.
var clientHomes = []string{
	"/var/lib/zerotier-one", "/var/snap/zerotier/common", "/var/db/zerotier-one", "/Library/Application Support/ZeroTier/One",
}

var errNoOffer = &userError{
	what: "ZeroTier's planet file is not at hand: no invited computer has reported it, and this machine has none",
	hint: "run the install command of an invitation on a computer, also on one that has joined already, and repeat this command; " +
		"or copy the file: ssh COMPUTER cat /var/lib/zerotier-one/planet | rootctl upstream set -",
}

// findPlanet returns the planet for upstream set without a file. It returns nil if the upstream is set, and stays.
func (e *env) findPlanet(ctx context.Context, fingerprint string, dryRun bool) ([]byte, error) {
	u, err := e.rootd().Upstream(ctx)
	if err != nil {
		return nil, err
	}
	if u.Planet != nil && (fingerprint == "" || fingerprint == u.Planet.Fingerprint) {
		return nil, nil
	}
	own, err := e.rootd().Planet(ctx)
	if err != nil {
		return nil, err
	}
	return e.chooseOffer(append(u.Offers, e.localOffers(own.WorldID)...), fingerprint, dryRun)
}

// localOffers returns the planets of a ZeroTier on this machine, with the one that an install command has replaced.
func (e *env) localOffers(ownWorld string) (all []admin.PlanetOffer) {
	homes := clientHomes
	if home := e.getenv("ZEROTIER_HOME"); home != "" {
		homes = []string{home}
	}
	for _, home := range homes {
		for _, name := range []string{datadir.FilePlanet, datadir.FilePlanet + ".before"} {
			path := filepath.Join(home, name)
			if w, _, err := readWorld(path); err == nil && w.Type == vl1.WorldPlanet && worldID(w.ID) != ownWorld {
				all = append(all, upstream.Offer(w, "the file "+path+" on this machine"))
			}
		}
	}
	return all
}

// chooseOffer takes the newest planet that ZeroTier has signed. Any other one needs a confirmation, or its fingerprint. There is no
// --yes, because a script would then take whatever a device has reported in the meantime.
func (e *env) chooseOffer(all []admin.PlanetOffer, fingerprint string, dryRun bool) ([]byte, error) {
	all = preferredOffers(all, fingerprint)
	switch {
	case len(all) == 0 && fingerprint != "":
		return nil, &userError{what: "no planet at hand has the fingerprint " + fingerprint, hint: "rootctl upstream set --dry-run shows them"}
	case len(all) == 0:
		return nil, errNoOffer
	}
	for i := range all {
		e.describeOffer(&all[i])
	}
	first := &all[0]
	const compare = "compare its roots with those that zerotier-cli peers lists as PLANET on an untouched device; then run "
	switch {
	case len(all) > 1:
		return nil, &userError{
			what: fmt.Sprintf("%d planets are at hand, and ZeroTier has signed none of them", len(all)),
			hint: "choose one, and " + compare + "rootctl upstream set --fingerprint FINGERPRINT",
		}
	case first.IsZeroTiers, fingerprint != "", dryRun:
		return first.Raw, nil
	case e.terminal() && e.confirm("Its roots would see which devices use your networks. Use this planet?") == nil:
		return first.Raw, nil
	}
	return nil, &userError{
		what: "nothing was changed, because the planet is not confirmed",
		hint: compare + "rootctl upstream set --fingerprint " + first.Fingerprint,
	}
}

// preferredOffers returns the offer with a fingerprint, or else the newest of ZeroTier, or else each of the others once.
func preferredOffers(all []admin.PlanetOffer, fingerprint string) (chosen []admin.PlanetOffer) {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b admin.PlanetOffer) int { return cmp.Compare(b.Timestamp, a.Timestamp) })
	for _, offer := range all {
		isListed := slices.ContainsFunc(chosen, func(o admin.PlanetOffer) bool { return o.Fingerprint == offer.Fingerprint })
		switch {
		case offer.Fingerprint == fingerprint, fingerprint == "" && offer.IsZeroTiers:
			return []admin.PlanetOffer{offer}
		case fingerprint == "" && !isListed:
			chosen = append(chosen, offer)
		}
	}
	return chosen
}

func (e *env) describeOffer(o *admin.PlanetOffer) {
	signer := "ZeroTier, Inc.: it has the key of the planet that is built into their clients"
	switch {
	case o.IsZeroTiers: // as above
	case o.WorldID == worldID(vl1.WorldIDEarth):
		signer = "UNKNOWN: it has the ID of ZeroTier's planet, but is not a current one with their signature; it may be forged"
	default:
		signer = "UNKNOWN: this is not ZeroTier's planet, so phones with the default planet cannot use it"
	}
	lines := []string{
		fmt.Sprintf("found planet %s of %s, fingerprint %s", o.WorldID, stamp(o.Time), o.Fingerprint),
		"  from       " + o.Source, "  signed by  " + signer,
	}
	if w, _, err := vl1.DecodeWorld(o.Raw); err == nil {
		for _, r := range w.Roots {
			lines = append(lines, fmt.Sprintf("  root       %s at %s", r.Identity.Address, joined(r.Endpoints, " ")))
		}
	}
	e.note("%s\n", strings.Join(lines, "\n"))
}
