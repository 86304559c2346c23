package rootctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/adopt"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// oldRoot is what init finds at --identity: the zerotier-one that the new root replaces, or only an identity.
type oldRoot struct {
	identity *vl1.SecretIdentity
	home     adopt.Home
	isHome   bool // false: only an identity, so init takes nothing else from its directory
	worlds   adopt.Worlds

	planet      adopt.WorldFile // empty: init makes a new one
	planetInUse bool            // nothing shows that the clients have another planet

	port     uint16 // UDP port of the zerotier-one; 0: unknown
	moons    []adopt.WorldFile
	peers    adopt.Peers
	networks []admin.Adopted
	warnings []string
}

// readOldRoot reads an identity file, or the home directory of a zerotier-one. path may also be the identity.secret in that directory.
func readOldRoot(path string) (r *oldRoot, err error) {
	r = &oldRoot{}
	r.home, path, r.isHome = adopt.Locate(path)
	if r.identity, err = datadir.ReadIdentity(path); err != nil {
		return nil, err
	}
	if r.worlds = r.home.Worlds(); !r.isHome {
		return r, nil
	}
	r.port, r.moons = r.home.Port(), r.worlds.Moons(r.identity.Identity)
	if warning := r.home.StopWarning(); warning != "" {
		r.warn("%s", warning)
	}
	for _, err := range r.worlds.BadMoons {
		r.warn("moon not taken over: %v", err)
	}
	if r.home.HasNetworks() {
		if r.networks, err = r.home.Networks(); err != nil {
			return nil, err
		}
	}
	if r.peers, err = r.home.Peers(); r.peers.Damaged > 0 {
		r.warn("%s in %s cannot be read: these devices may need four minutes to find this root again",
			plural(r.peers.Damaged, "file", "files"), r.peers.Dir)
	}
	return r, err
}

func (r *oldRoot) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

func exists(path string) bool {
	_, err := safefs.Stat(path)
	return err == nil
}

// hasRun reports whether rootd has ever started with a data directory.
func hasRun(dataDir string) bool { return exists(filepath.Join(dataDir, datadir.DirRaft)) }

// moonEndpoints returns the endpoints of this root in its moon. r may be nil.
func (r *oldRoot) moonEndpoints() []netip.AddrPort {
	if r == nil {
		return nil
	}
	for _, moon := range r.moons {
		if endpoints := rootEndpoints(moon.World, r.identity.Identity); len(endpoints) > 0 {
			return vl1.Interleave(endpoints)
		}
	}
	return nil
}

// foreignPlanet returns the path of the planet that the zerotier-one used, if it was not a root of it. r may be nil.
func (r *oldRoot) foreignPlanet() string {
	if r == nil || !r.isHome || len(r.worlds.Planets(r.identity.Identity)) > 0 {
		return ""
	}
	planet, _ := r.worlds.FirstPlanet()
	return planet.Path
}

// install copies the peers, moons and networks into the data directory. rootd contacts the peers when it starts, and creates the networks.
func (r *oldRoot) install(d *datadir.Dir) error {
	if err := r.installNetworks(d); err != nil {
		return err
	}
	if r.peers.Count > 0 {
		if err := datadir.WriteFile(filepath.Join(d.Path, datadir.FilePeers), r.peers.Records, 0o600); err != nil {
			return fmt.Errorf("write %s: %w", datadir.FilePeers, err)
		}
	}
	for _, moon := range r.moons {
		if err := r.installMoon(d, moon); err != nil {
			return fmt.Errorf("copy moon: %w", err)
		}
	}
	return nil
}

func (r *oldRoot) installNetworks(d *datadir.Dir) error {
	// zerotier-one stores networks of other controllers, but does not serve them.
	r.networks = slices.DeleteFunc(r.networks, func(n admin.Adopted) bool { return n.ID.Controller() != d.Identity.Address })
	if len(r.networks) == 0 {
		return nil
	}
	if hasRun(d.Path) {
		r.networks = nil
		r.warn("rootd has run before, so init adds no networks: if one is missing, use rootctl network adopt %s", r.home.Dir)
		return nil
	}
	b, err := json.Marshal(r.networks)
	if err == nil {
		err = datadir.WriteFile(filepath.Join(d.Path, netadmin.FileNetworks), b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", netadmin.FileNetworks, err)
	}
	for i := range r.networks {
		for _, w := range r.networks[i].Warnings {
			r.warn("network %s: %s", r.networks[i].ID, w)
		}
	}
	if warning := adopt.NamesWarning(r.networks); warning != "" {
		r.warn("%s", warning)
	}
	return nil
}

// installMoon replaces the copy of an earlier run only by a newer version.
func (r *oldRoot) installMoon(d *datadir.Dir, moon adopt.WorldFile) error {
	keyIsHere := d.SigningKey != nil && d.SigningKey.Public() == moon.UpdateKey
	if key, path := r.home.Key(moon.World); key != nil && !keyIsHere {
		r.warn("the signing key of moon %s stays in %s: keep that file, or the moon can never change", worldID(moon.ID), path)
	}
	to := filepath.Join(d.Path, "moons.d", worldID(moon.ID)+".moon")
	if held, _, err := readWorld(to); err == nil && held.ReplacedBy(moon.World) != nil {
		return nil //nolint:nilerr // the copy is as new
	}
	if err := safefs.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return datadir.WriteFile(to, moon.Raw, 0o644)
}

// metricsPort is the default port of http.listen. The API for front ends takes the number of the UDP port, so a root on this port moves its
// metrics to spareMetricsAddress.
const (
	metricsPort         = 9994
	spareMetricsAddress = "127.0.0.1:9998"
)

// listen returns the flags, and the same as settings, that rootd needs to use the port of the zerotier-one. Both are empty for the usual
// port. r may be nil.
func (r *oldRoot) listen() (flags, settings string) {
	ports := r.ports()
	if len(ports) == 0 || slices.Equal(ports, []uint16{defaultPort}) {
		return "", ""
	}
	var addresses []string
	for _, port := range ports {
		addresses = append(addresses, fmt.Sprintf("0.0.0.0:%d", port), fmt.Sprintf("[::]:%d", port))
	}
	flags, settings = " -listen "+strings.Join(addresses, ","), `listen = ["`+strings.Join(addresses, `", "`)+`"]`
	if ports[0] == metricsPort {
		flags += " -http-listen " + spareMetricsAddress
		settings += fmt.Sprintf(", and under [http] listen = %q", spareMetricsAddress)
	}
	return flags, settings
}

// ports returns the port of the zerotier-one. It adds the port that clients send to, if a container or a router maps it.
func (r *oldRoot) ports() []uint16 {
	if r == nil || !r.isHome {
		return nil
	}
	public := r.moonEndpoints()
	if r.planet.World != nil {
		public = rootEndpoints(r.planet.World, r.identity.Identity)
	}
	own := cmp.Or(r.port, defaultPort)
	switch {
	case len(public) == 0 || slices.ContainsFunc(public, func(e netip.AddrPort) bool { return e.Port() == own }):
		return []uint16{own}
	case r.port == 0:
		return []uint16{public[0].Port()}
	}
	return []uint16{own, public[0].Port()}
}
