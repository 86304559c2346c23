package world

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
)

// globe is Alice and Bob as ZeroTier ran them: two clusters of six members in twelve cities, with measured round trips. Its devices
// are in all cities of the table.
type globe struct {
	*twoRoots

	// Of the devices that are added next:
	random    *rand.Rand
	family    string
	addressOf func(n int) netip.Addr

	arrival time.Time // when addDevices last started its first device
}

// inGlobe runs f in a synctest bubble, once both clusters have settled. The globe has no devices yet.
func inGlobe(t *testing.T, seed uint64, f func(*globe)) {
	t.Helper()
	inGlobeOn(t, func(*earth) {}, seed, nil, nil, f)
}

// inGlobeOn is like inGlobe, but first applies change to the earth. alice and bob are the cities of the members; nil: ZeroTier's.
func inGlobeOn(t *testing.T, change func(*earth), seed uint64, alice, bob []int, f func(*globe)) {
	t.Helper()
	prepare := func(e *earth) {
		// A client believes a report of its own address only from a root in the same scope, so members need public addresses, too.
		e.firstOctet = 60
		change(e)
	}
	withTwoRoots(t, seed, prepare, func(fleet *twoRoots) {
		if alice == nil {
			alice, bob = fleet.cities.Of("alice"), fleet.cities.Of("bob")
		}
		fleet.settleIn(alice, bob)
		f(&globe{twoRoots: fleet, random: rand.New(rand.NewPCG(seed, 2)), family: "1.14", addressOf: deviceAddress})
	})
}

// clusters returns Alice and Bob.
func (g *globe) clusters() []*world { return []*world{g.world, g.bob} }

// hostIn returns the member in one of the twelve cities. Its field w is its cluster.
func (g *globe) hostIn(city int) *host {
	all := slices.Concat(g.hosts, g.bob.hosts)
	return all[slices.IndexFunc(all, func(h *host) bool { return h.city == city })]
}

// addDevices starts n clients in all cities within the given time, and returns them.
func (g *globe) addDevices(n int, within time.Duration) []*simClient {
	g.Helper()
	first := len(g.clients)
	ids := g.knownIdentities(n)
	g.arrival = time.Now()
	for i, id := range ids {
		g.startDevice(id, g.addressOf(first+i), g.deviceCity(first+i))
		time.Sleep(within / time.Duration(n))
	}
	return g.clients[first:]
}

// addDevice starts one client at an address in a city.
func (g *globe) addDevice(addr netip.Addr, city int) *simClient {
	g.Helper()
	return g.startDevice(g.knownIdentities(1)[0], addr, city)
}

// knownIdentities returns new identities that both clusters have in their logs.
func (g *globe) knownIdentities(n int) []*vl1.SecretIdentity {
	g.Helper()
	ids, err := client.Synthetics(g.random, n)
	if err != nil {
		g.Fatal(err)
	}
	for _, w := range g.clusters() {
		w.preload(ids)
	}
	time.Sleep(time.Second) // until the followers have them, too
	return ids
}

// startDevice starts a client behind a strict NAT, with a last mile of 5 to 40 ms.
func (g *globe) startDevice(id *vl1.SecretIdentity, addr netip.Addr, city int) *simClient {
	g.Helper()
	lastMile := time.Duration(5+g.random.IntN(36)) * time.Millisecond
	return g.startClient(g.family, id, addr, g.addPlace(place{city: city, lastMile: lastMile}, addr), true)
}

// deviceCity returns the city of the n-th device. The table is sorted by country, so a stride spreads even a few devices widely.
func (e *earth) deviceCity(n int) int {
	const stride = 101 // a prime, so that every city has its turn
	return n * stride % len(e.cities)
}

// deviceAddress returns the address of the n-th device, for up to 9,216 devices. Each has a /16 of its own, so none profits from the
// measurements of another.
func deviceAddress(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{byte(64 + n>>8), byte(n), 0, 1})
}

// roundTrip returns the true round trip between a device and a member.
func (g *globe) roundTrip(device *simClient, h *host) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.oneWay(device.place, h.place) + g.oneWay(h.place, device.place)
}
