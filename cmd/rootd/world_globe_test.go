package main

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
)

// globe is Alice and Bob as ZeroTier ran them: two clusters of six members in twelve cities, with measured round trips. Its devices
// are in all cities of the table.
type globe struct {
	*twoRoots
	random *rand.Rand // of the devices
}

// inGlobe runs f in a synctest bubble, once both clusters have settled. The globe has no devices yet.
func inGlobe(t *testing.T, seed uint64, f func(*globe)) {
	t.Helper()
	// A client believes a report of its own address only from a root in the same scope, so members need public addresses as devices do.
	public := func(e *earth) { e.firstOctet = 60 }
	withTwoRoots(t, seed, public, func(fleet *twoRoots) {
		fleet.settleIn(fleet.cities.Of("alice"), fleet.cities.Of("bob"))
		f(&globe{twoRoots: fleet, random: rand.New(rand.NewPCG(seed, 2))})
	})
}

// clusters returns Alice and Bob.
func (g *globe) clusters() []*world { return []*world{g.world, g.bob} }

// hostIn returns the member in one of the twelve cities. Its field w is its cluster.
func (g *globe) hostIn(city int) *host {
	all := slices.Concat(g.hosts, g.bob.hosts)
	return all[slices.IndexFunc(all, func(h *host) bool { return h.city == city })]
}

// addDevices starts n clients of version 1.14 within the given time, and returns them. Each is behind a strict NAT, and has a last
// mile of 5 to 40 ms.
func (g *globe) addDevices(n int, within time.Duration) []*simClient {
	g.Helper()
	ids, err := client.Synthetics(g.random, n)
	if err != nil {
		g.Fatal(err)
	}
	for _, w := range g.clusters() {
		w.preload(ids)
	}
	first := len(g.clients)
	for i, id := range ids {
		addr := deviceAddress(first + i)
		lastMile := time.Duration(5+g.random.IntN(36)) * time.Millisecond
		at := g.addPlace(place{city: g.deviceCity(first + i), lastMile: lastMile}, addr)
		g.startClient("1.14", id, addr, at, true)
		time.Sleep(within / time.Duration(n))
	}
	return g.clients[first:]
}

// deviceCity returns the city of the n-th device. The table is sorted by country, so a stride spreads even a few devices widely.
func (g *globe) deviceCity(n int) int {
	const stride = 101 // a prime, so that every city has its turn
	return n * stride % len(g.cities)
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

func TestGlobeServesAllDevices(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inGlobe(t, 1, func(g *globe) {
		began := time.Now()
		devices := g.addDevices(50, time.Second)
		g.until("both clusters serve all devices", time.Minute, func() bool {
			return !slices.ContainsFunc(devices, func(d *simClient) bool { return !d.served(g.world, began) || !d.served(g.bob, began) })
		})
		g.logEvent("all devices are served")
	})
}
