package world

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
)

var (
	worldWeather = flag.Duration("world.weather", 10*time.Minute, "virtual time of bad weather in TestWeatherIsNotFailure")
	worldSeeds   = flag.Int("world.seeds", 1, "number of seeds in TestWeatherIsNotFailure")
)

// withGlobeCouples runs f on the globe, with couples of homes in cities all over the world. Steering has placed them.
func withGlobeCouples(t *testing.T, seed uint64, f func(*globe, []couple)) {
	t.Helper()
	if testing.Short() {
		t.Skip("long")
	}
	const couples = 12
	inGlobe(t, seed, func(g *globe) {
		g.bob.preload(identities(t, identityOfClients, 2*couples))
		all := g.addCouplesIn(func(home int) int { return g.deviceCity(int(seed) + home) }, couples, false)
		time.Sleep(90 * time.Second)
		for _, c := range all {
			c.pinger.outage()
		}
		f(g, all)
	})
}

// upheavals counts what a cluster does only if it believes that something has failed.
type upheavals struct {
	Epochs, Term      uint64 // a failover ends an epoch, and an election begins a term
	Sweeps, Failovers uint64
}

func (w *world) upheavals() upheavals {
	leader := w.leader().Cluster
	u := upheavals{Term: leader.Replica.Stats().Term, Sweeps: w.counted(packetpath.Sweeps), Failovers: w.counted(packetpath.RescuesBegun)}
	for _, m := range leader.View().State().Members {
		u.Epochs += uint64(m.Epoch)
	}
	return u
}

// calm remembers the upheavals of both clusters, and the resets of single devices.
type calm struct {
	*twoRoots
	before [2]upheavals
	resets uint64
}

func (f *twoRoots) watchCalm() *calm {
	return &calm{f, [2]upheavals{f.upheavals(), f.bob.upheavals()}, f.allResets()}
}

func (f *twoRoots) allResets() uint64 {
	return f.counted(packetpath.PathResets) + f.bob.counted(packetpath.PathResets)
}

// check fails if a cluster has had an upheaval since the last check, and returns the number of resets since then.
func (c *calm) check(after string) (resets uint64) {
	c.Helper()
	now := c.watchCalm()
	for i, w := range []*world{c.world, c.bob} {
		if now.before[i] != c.before[i] {
			c.Errorf("after %s: %s went from %+v to %+v", after, w.name, c.before[i], now.before[i])
		}
	}
	resets = now.resets - c.resets
	*c = *now
	return resets
}

// spell is one kind of bad weather at one place.
type spell struct {
	name string
	set  func(bad bool)
}

func (e *earth) spellOn(name string, w weather, links ...[2]place) spell {
	return spell{name, func(bad bool) {
		for _, link := range links {
			if bad {
				e.setWeather(link[0], link[1], w)
			} else {
				e.setWeather(link[0], link[1], weather{})
			}
		}
	}}
}

// linksBetween returns both directions of the links from one host to others.
func linksBetween(h *host, others ...*host) (links [][2]place) {
	for _, o := range others {
		links = append(links, [2]place{h.place, o.place}, [2]place{o.place, h.place})
	}
	return links
}

// randomSpell chooses bad weather. The leaders get a third of it.
func (g *globe) randomSpell(random *rand.Rand) spell {
	all := slices.Concat(g.hosts, g.bob.hosts)
	a := all[random.IntN(len(all))]
	if random.IntN(3) == 0 {
		a = a.w.leader().host
	}
	others := slices.DeleteFunc(all, func(h *host) bool { return h == a })
	b := others[random.IntN(len(others))]
	percent := []int{5, 15, 30, 30}[random.IntN(4)]
	lossy := weather{loss: float64(percent) / 100}
	queued := weather{queue: time.Duration(100+random.IntN(1900)) * time.Millisecond}
	switch random.IntN(7) {
	case 0:
		return g.spellOn(fmt.Sprintf("%d %% loss between %s and %s", percent, a.name, b.name), lossy, linksBetween(a, b)...)
	case 1:
		return g.spellOn(fmt.Sprintf("%d %% loss from %s to everywhere", percent, a.name), lossy, [2]place{a.place, anywhere})
	case 2:
		return g.spellOn(fmt.Sprintf("%d %% loss between %s and all members", percent, a.name), lossy, linksBetween(a, others...)...)
	case 3:
		uplink := [][2]place{{a.place, anywhere}, {anywhere, a.place}}
		return g.spellOn(fmt.Sprintf("%d %% loss between %s and everywhere", percent, a.name), lossy, uplink...)
	case 4:
		return g.spellOn(fmt.Sprintf("a queue of %v from %s to %s", queued.queue, a.name, b.name), queued, [2]place{a.place, b.place})
	case 5:
		queued.queue /= 5
		return g.spellOn(fmt.Sprintf("a queue of %v from %s to everywhere", queued.queue, a.name), queued, [2]place{a.place, anywhere})
	}
	return g.linkDown(a, b)
}

func (w *world) linkDown(a, b *host) spell {
	return spell{fmt.Sprintf("no link between %s and %s", a.name, b.name), func(bad bool) {
		w.cut(a, b, bad)
		w.cut(b, a, bad)
	}}
}

// expectDirect fails if a couple that can have a direct path has missed a ping, or is relayed.
func (w *world) expectDirect(after string, all []couple) {
	w.Helper()
	for _, c := range all {
		if outage, relayed := c.pinger.outage(); c.direct && (relayed || outage > 3*pingEvery) {
			w.Errorf("after %s: %s had no answer for %v; relayed: %v", after, c.name, outage, relayed)
		}
	}
}

func TestWeatherIsNotFailure(t *testing.T) {
	for seed := *worldSeed; seed < *worldSeed+uint64(*worldSeeds); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withGlobeCouples(t, seed, func(g *globe, all []couple) {
				random, calm := rand.New(rand.NewPCG(seed, 68)), g.watchCalm()
				for end := time.Now().Add(*worldWeather); time.Now().Before(end); {
					s := g.randomSpell(random)
					s.set(true)
					time.Sleep(time.Duration(20+random.IntN(100)) * time.Second)
					s.set(false)
					time.Sleep(5 * time.Second)
					g.logEvent("%s: %d resets of single devices", s.name, calm.check(s.name))
					g.expectDirect(s.name, all)
				}
			})
		})
	}
}

// This test has the worst of each kind of weather, on a smaller world.
func TestShortBadWeather(t *testing.T) {
	const couples = 3
	inFleet(t, 1, []int{0, 0, 1}, []int{1, 2}, 2*couples, func(f *twoRoots) {
		all, calm := f.addCouples(couples, false), f.watchCalm()
		leader := f.leader().host
		follower := f.hosts[(slices.Index(f.hosts, leader)+1)%len(f.hosts)]
		for _, s := range []spell{
			f.spellOn("loss between Bob and Alice", weather{loss: 0.3}, linksBetween(f.bob.hosts[0], f.hosts...)...),
			f.spellOn("loss at the leader", weather{loss: 0.3}, linksBetween(leader, f.hosts...)...),
			f.spellOn("a queue", weather{queue: 2 * time.Second}, [2]place{leader.place, follower.place}),
			f.linkDown(leader, follower),
			f.linkDown(follower, f.bob.hosts[0]),
		} {
			s.set(true)
			time.Sleep(45 * time.Second)
			s.set(false)
			time.Sleep(5 * time.Second)
			calm.check(s.name)
			f.expectDirect(s.name, all)
		}
	})
}

func TestLossToTheOtherClusterResetsNobody(t *testing.T) {
	withGlobeCouples(t, 1, func(g *globe, all []couple) {
		calm := g.watchCalm()
		s := g.spellOn("the loss", weather{loss: 0.3}, linksBetween(g.world.busiest(all), g.bob.hosts...)...)
		s.set(true)
		time.Sleep(2 * time.Minute)
		s.set(false)
		time.Sleep(10 * time.Second)
		if resets := calm.check(s.name); resets != 0 {
			t.Errorf("%d devices were reset, want none", resets)
		}
	})
}

// failureLimit is what a real failure may cost a couple. The gap between two answers includes one pause between pings.
const failureLimit = 4*time.Second + pingEvery

// relayOf returns a voter through which a couple without a direct path sends its pings.
func (g *globe) relayOf(all []couple) *host {
	g.Helper()
	for _, c := range all {
		for _, w := range g.clusters() {
			if c.direct || c.pinger.root() != w.root().Address {
				continue
			}
			h := c.pinger.memberOf(w)
			isVoter := func(s fsm.Server) bool { return s.Voter && fsm.ServerMember(s.ID) == h.running().Cluster.ID() }
			if slices.ContainsFunc(w.leader().Cluster.View().State().Voters.Servers, isVoter) {
				return h
			}
		}
	}
	g.Fatal("no couple relays through a voter")
	return nil
}

// leadingRelay makes that member the leader, and returns it.
func (g *globe) leadingRelay(all []couple) *host {
	g.Helper()
	h := g.relayOf(all)
	g.until(h.name+" leads", time.Minute, func() bool {
		if leader := h.w.leader(); leader.host != h {
			_, _ = leader.Cluster.Replica.TransferLeadership(g.Context(), fmt.Sprint(h.running().Cluster.ID())) // tried again
		}
		return h.w.leader().host == h
	})
	time.Sleep(10 * time.Second)
	return h
}

func TestDeadMemberResetsOnlyItsDevices(t *testing.T) {
	for name, choose := range map[string]func(*globe, []couple) *host{
		"a relay":    (*globe).relayOf,
		"the leader": (*globe).leadingRelay,
	} {
		t.Run(name, func(t *testing.T) {
			withGlobeCouples(t, 1, func(g *globe, all []couple) {
				dead := choose(g, all)
				other := map[*world]*world{g.world: g.bob, g.bob: g.world}[dead.w]
				sweeps := other.counted(packetpath.Sweeps)
				untouched := map[*home]uint64{}
				for _, c := range all {
					if c.mover.memberOf(dead.w) != dead && c.partner.memberOf(dead.w) != dead {
						untouched[c.mover], untouched[c.partner] = c.mover.timesReset(), c.partner.timesReset()
					}
				}
				dead.kill()
				g.expectPings("the death", all, failureLimit)
				time.Sleep(30 * time.Second)
				for h, before := range untouched {
					if h.timesReset() != before {
						t.Errorf("home %d was reset, although neither it nor its partner used %s", h.number, dead.name)
					}
				}
				dead.start()
				dead.w.settle()
				g.expectPings("the return", all, failureLimit)
				if n := other.counted(packetpath.Sweeps) - sweeps; n != 0 {
					t.Errorf("members of %s have reset all their devices %d times", other.name, n)
				}
			})
		})
	}
}

func TestDeadClusterOnTheGlobe(t *testing.T) {
	withGlobeCouples(t, 1, func(g *globe, all []couple) {
		for _, h := range g.hosts {
			h.kill()
		}
		g.expectPings("the death of Alice", all, failureLimit)
		g.bob.expectRoot("without Alice", all)
	})
}

// South America has one member of Alice, and no link to other members. Devices still reach it.
func TestContinentIsCutOff(t *testing.T) {
	withGlobeCouples(t, 1, func(g *globe, all []couple) {
		apart := g.hostIn(saoPaulo)
		for _, bad := range []bool{true, false} {
			for _, h := range slices.Concat(g.hosts, g.bob.hosts) {
				if h != apart {
					g.linkDown(apart, h).set(bad)
				}
			}
			g.expectPings(fmt.Sprint("the cut is ", bad), all, outageLimit)
			time.Sleep(time.Minute)
		}
		if n := g.bob.counted(packetpath.Sweeps); n != 0 {
			t.Errorf("members of Bob have reset all their devices %d times", n)
		}
	})
}
