package world

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
)

// The stories in the folder phones have the faults. These tests have what a story cannot say.

// computer starts a client with the cluster's planet in the network.
func (g *guest) computer(city int) *stock {
	g.Helper()
	s := g.client("1.14", g.leader().Cluster.View().State().Planet.World, city)
	time.Sleep(10 * time.Second)
	return s.join(g.id)
}

// apart keeps two devices from finding a direct path.
func (g *guest) apart(a, b *stock) {
	g.part(a.place, b.place, true)
	g.part(b.place, a.place, true)
}

// joinPair stands in for the ARP request, which these clients lack.
func (g *guest) joinPair(phone, computer *stock) {
	g.anyMember().Upstream.Join(phone.id.Address, computer.id.Address)
	time.Sleep(2 * time.Second)
}

// relayedWhilePinging returns how many datagrams the members relay while two devices ping each other.
func (g *guest) relayedWhilePinging(a, b *stock) uint64 {
	relayed := func() (sum uint64) {
		for _, h := range g.hosts {
			sum += h.running().Root.Stats().Counters[packetpath.Relayed]
		}
		return sum
	}
	before := relayed()
	for range 10 {
		a.do(func() { _ = a.c.SendFrame(&a.env, uint64(g.id), b.id.Address, []byte("ping")) }) // it is in that network
		b.do(func() { _ = b.c.SendFrame(&b.env, uint64(g.id), a.id.Address, []byte("ping")) })
		time.Sleep(time.Second / 2)
	}
	return relayed() - before
}

// TestOnlyConnectedPairsAreRelayed has clients that take any frame, so only the members can end the traffic.
func TestOnlyConnectedPairsAreRelayed(t *testing.T) {
	withBothRoots(t, []int{amsterdam, newYork}, func(g *guest) {
		g.arrive(false)
		began := time.Now()
		phone, stranger, computer := g.stock(paris).join(g.id), g.stock(paris).join(g.adopted), g.computer(newYork)
		g.apart(phone, computer)
		g.joinPair(stranger, computer)
		if n := g.relayedWhilePinging(stranger, computer); n > 0 {
			g.Errorf("%d datagrams were relayed for a device of another network", n)
		}

		g.joinPair(phone, computer)
		for name, set := range map[string]func(isOut bool){
			"a blocked phone":    func(isOut bool) { g.authorize(phone, g.id, !isOut) },
			"a blocked computer": func(isOut bool) { g.authorize(computer, g.id, !isOut) },
			"a phone that the root refuses": func(isOut bool) {
				verdict := map[bool]fsm.AccessVerdict{true: fsm.AccessDeny, false: fsm.AccessAllow}[isOut]
				g.change(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: phone.id.Address, Verdict: verdict}}})
			},
		} {
			phone.pings(computer, 3*time.Second)
			computer.pings(phone, 3*time.Second)
			set(true)
			time.Sleep(time.Second)
			if n := g.relayedWhilePinging(phone, computer); n > 0 {
				g.Errorf("%d datagrams were relayed for %s", n, name)
			}
			set(false)
		}

		phone.block(true)
		g.relayedWhilePinging(phone, computer)
		time.Sleep(time.Minute)
		g.relayedWhilePinging(phone, computer)
		if slices.ContainsFunc(g.fromMembers(began), func(d received) bool { return d.source == computer.id.Address }) {
			g.Error("a foreign root has got a packet of the computer")
		}
	})
}

// TestComputerThatPrefersBob: Bob knows neither the phone nor the network.
func TestComputerThatPrefersBob(t *testing.T) {
	const here, there = 0, 1
	inFleet(t, 1, []int{here, here}, []int{there}, 0, func(fl *twoRoots) {
		g := newGuest(fl.world, zerotierOne)
		g.arrive(false)
		phone, computer := g.stock(here).join(g.id), g.computer(there)
		g.apart(phone, computer)
		g.until("the computer prefers Bob", 10*time.Minute, func() (does bool) {
			computer.do(func() { does = computer.c.Upstream(computer.env.Now) == fl.bob.root().Address })
			return does
		})
		g.joinPair(phone, computer)
		computer.pings(phone, 3*time.Second)
		phone.pings(computer, 3*time.Second)
	})
}
