package upstream

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// config is what follows from the settings, the own planet and the identities of the cluster. It is immutable.
type config struct {
	*settings
	ownPlanet  *fsm.Planet
	identities []*vl1.SecretIdentity // the root's is the first

	planet    *vl1.World // nil: there are only foreign roots in the own planet
	roots     []*foreignRoot
	moon      packetpath.Moon // lists the foreign roots
	relayMoon *vl1.World      // lists the cluster; nil without a foreign planet
}

// foreignRoot is a root that is somebody else's.
type foreignRoot struct {
	vl1.Root
	upstream bool                     // the foreign planet lists it
	own      bool                     // the cluster's own planet lists it
	keys     map[vl1.Address]*vl1.Key // by identity of the cluster
}

func newConfig(s *settings, ownPlanet *fsm.Planet, identities []*vl1.SecretIdentity) *config {
	c := &config{settings: s, ownPlanet: ownPlanet, identities: identities, planet: s.World(), roots: foreignRoots(s, ownPlanet)}
	if c.planet != nil {
		c.moon, c.relayMoon = moonOf(s, identities[0]), relayMoonOf(identities[0])
	}
	for _, r := range c.roots {
		r.keys = map[vl1.Address]*vl1.Key{}
		for _, id := range identities {
			if key, err := id.Agree(&r.Identity.Key); err == nil {
				r.keys[id.Address] = &key
			}
		}
	}
	return c
}

// foreignRoots returns the roots of the foreign planet, and then the foreign ones of the own planet, without keys.
func foreignRoots(s *settings, ownPlanet *fsm.Planet) (all []*foreignRoot) {
	if planet := s.World(); planet != nil {
		for _, r := range planet.Roots {
			all = append(all, &foreignRoot{Root: r, upstream: true})
		}
	}
	if ownPlanet == nil {
		return all
	}
	for _, r := range ownPlanet.World.Roots {
		if i := slices.IndexFunc(all, func(f *foreignRoot) bool { return f.Identity == r.Identity }); i >= 0 {
			all[i].own = true
		} else if _, foreign := s.Foreign[r.Identity.Address]; foreign {
			all = append(all, &foreignRoot{Root: r, own: true})
		}
	}
	return all
}

// root returns the foreign root with an address, or nil.
func (c *config) root(a vl1.Address) *foreignRoot {
	for _, r := range c.roots {
		if r.Identity.Address == a {
			return r
		}
	}
	return nil
}

// rootAt returns the foreign root that sends from an endpoint, or nil, and the listed endpoint at which it is answered. A root may send
// from another port than the listed one.
func (c *config) rootAt(from netip.AddrPort) (found *foreignRoot, listed netip.AddrPort) {
	for _, r := range c.roots {
		for _, e := range r.Endpoints {
			if e == from {
				return r, e
			}
			if found == nil && e.Addr() == from.Addr() {
				found, listed = r, e
			}
		}
	}
	return found, listed
}

// identity returns the identity of the cluster with an address, or nil.
func (c *config) identity(a vl1.Address) *vl1.SecretIdentity {
	for _, id := range c.identities {
		if id.Address == a {
			return id
		}
	}
	return nil
}

// IsRoot implements [packetpath.Upstream].
func (n *Node) IsRoot(a vl1.Address) bool { return n.config.Load().root(a) != nil }

// Relays implements [packetpath.Upstream].
func (n *Node) Relays(ip netip.Addr) bool {
	r, _ := n.config.Load().rootAt(netip.AddrPortFrom(ip, 0))
	return r != nil
}
