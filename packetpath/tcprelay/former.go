package tcprelay

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// formerFor is how long an endpoint still gets packets after it has left the planet. A client may relay through it until it has the new
// planet, and a path over UDP would go on working as well.
const formerFor = time.Minute

// formerPlanets are the planets that a connection has used lately. One goroutine adds them, and any may read.
type formerPlanets struct {
	all atomic.Pointer[[]formerPlanet]
}

type formerPlanet struct {
	planet *vl1.World
	until  time.Time
}

func (f *formerPlanets) load() []formerPlanet {
	if all := f.all.Load(); all != nil {
		return *all
	}
	return nil
}

func (f *formerPlanets) add(planet *vl1.World, now time.Time) {
	recent := slices.DeleteFunc(slices.Clone(f.load()), func(p formerPlanet) bool { return now.After(p.until) })
	recent = append(recent, formerPlanet{planet, now.Add(formerFor)})
	f.all.Store(&recent)
}

// destinationOf is [destinationOf] for an endpoint that the present planet lacks.
func (f *formerPlanets) destinationOf(self vl1.Address, to netip.AddrPort) destination {
	for _, p := range f.load() {
		if d := destinationOf(p.planet, self, to); d != foreign && time.Now().Before(p.until) {
			return d
		}
	}
	return foreign
}
