package world

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// twoRoots is two clusters of complete members in one planet, Alice and Bob, with simulated clients that use both.
type twoRoots struct {
	*world   // Alice
	bob      *world
	planet   *vl1.World
	foreign  *vl1.World // the planet of the upstream; nil: none
	clients  []*simClient
	expected int // number of clients to preload into the logs
}

// far is the round trip between continents, and near the round trip within one. Continents are plain numbers here.
const (
	far  = 300 * time.Millisecond
	near = 20 * time.Millisecond
)

// inFleet runs f in a synctest bubble with two clusters. alice and bob list the continent of each member.
func inFleet(t *testing.T, seed uint64, alice, bob []int, clients int, f func(*twoRoots)) {
	t.Helper()
	inFleetOn(t, func(*earth) {}, seed, alice, bob, clients, f)
}

// inFleetOn is like inFleet, but first applies change to the earth.
func inFleetOn(t *testing.T, change func(*earth), seed uint64, alice, bob []int, clients int, f func(*twoRoots)) {
	t.Helper()
	onContinents := func(e *earth) {
		change(e)
		e.rtt = func(a, b int) time.Duration {
			if a == b {
				return near
			}
			return far
		}
	}
	withTwoRoots(t, seed, onContinents, func(fl *twoRoots) {
		fl.expected = clients
		fl.settleIn(alice, bob)
		f(fl)
	})
}

// withTwoRoots runs f in a synctest bubble with two clusters that have no members yet. It first applies change to the earth.
func withTwoRoots(t *testing.T, seed uint64, change func(*earth), f func(*twoRoots)) {
	t.Helper()
	onEarth(t, seed, func(t *testing.T, e *earth) {
		change(e)
		fl := &twoRoots{world: newWorld(t, e, "alice", 0), bob: newWorld(t, e, "bob", 1)}
		defer fl.bob.stopAll()
		defer fl.stopAll()
		defer e.homes.Stop() // or the members would hand the clients over as they stop
		f(fl)
	})
}

// clusters returns those that have members.
func (f *twoRoots) clusters() []*world {
	if len(f.bob.hosts) == 0 {
		return []*world{f.world}
	}
	return []*world{f.world, f.bob}
}

// settleAsGuest starts one member behind a home router, and a foreign root with another planet as its upstream. Clients have that planet.
func (f *twoRoots) settleAsGuest() {
	f.Helper()
	for _, w := range []*world{f.bob, f.world} {
		w.addMember(0)
		w.settle()
	}
	f.planet = f.bob.leader().Cluster.View().State().Planet.World
	f.hosts[0].putBehindRouter()
	f.setUpstream()
}

// settleBesideForeignRoot starts Alice, and a foreign root in place of Bob as her upstream.
func (f *twoRoots) settleBesideForeignRoot(alice []int) {
	f.Helper()
	f.settleIn(alice, nil)
	f.bob.addMember(0)
	f.bob.settle()
	f.setUpstream()
}

func (f *twoRoots) setUpstream() {
	f.Helper()
	f.foreign = f.bob.leader().Cluster.View().State().Planet.World
	_, err := f.leader().Upstream.SetUpstream(f.Context(), &admin.UpstreamChange{Planet: f.foreign.AppendBinary(nil)})
	f.must(err)
	f.until("the upstream answers", time.Minute, func() bool { return f.leader().Upstream.Status().Answering() > 0 })
}

// settleIn starts the members. Clients begin with a planet that lists all of them. Bob may have none.
func (f *twoRoots) settleIn(alice, bob []int) {
	f.Helper()
	signs, err := vl1.GenerateSigningKey()
	if err != nil {
		f.Fatal(err)
	}
	first := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: uint64(time.Now().UnixMilli()), UpdateKey: signs.Public()}
	clusters := []*world{f.world, f.bob}
	if len(bob) == 0 {
		clusters = clusters[:1]
	}
	for _, w := range clusters {
		first.Roots = append(first.Roots, vl1.Root{Identity: w.root(), Endpoints: w.hostAt(1).endpoints()})
	}
	first.Sign(signs)
	for _, w := range slices.Backward(clusters) {
		w.planet, w.signs = first.AppendBinary(nil), signs
		for _, city := range map[bool][]int{true: alice, false: bob}[w == f.world] {
			w.addMember(city)
		}
		w.settle()
		f.preloadClients(w)
	}
	want := 2 * len(f.ports) * (len(alice) + len(bob))
	f.until("both clusters hand out all endpoints", 10*time.Minute, func() bool {
		for _, w := range clusters {
			n := 0
			f.planet = w.leader().Cluster.View().State().Planet.World
			for _, r := range f.planet.Roots {
				n += len(r.Endpoints)
			}
			if n != want {
				return false
			}
		}
		return true
	})
	time.Sleep(time.Minute) // members measure round trips, adapt the Raft timeouts, and probe the other roots
	f.settle()
}

// set changes a setting of Alice.
func (f *twoRoots) set(key, value string) {
	f.Helper()
	if _, err := f.leader().Cluster.SetSetting(f.Context(), key, value); err != nil {
		f.Fatal(err)
	}
}

// addClients starts n clients one after the other, and waits until all are attached.
func (f *twoRoots) addClients(n int, families []string, cities int, nat func(i int) bool) {
	f.Helper()
	began := time.Now()
	for i := range n {
		f.simClient(families[i%len(families)], i/len(families)%cities, nat(i))
		time.Sleep(50 * time.Millisecond)
	}
	f.until("all are served and attached", 5*time.Minute, func() bool {
		for _, g := range f.clients {
			if g.attached(f.world) == 0 || !g.served(f.world, began) {
				return false
			}
		}
		return true
	})
	time.Sleep(time.Minute)
}

// loss tracks the clients of lost members.
type loss struct {
	f       *twoRoots
	at      time.Time
	clients []*simClient // clients that used the lost members
	others  []*simClient
	lost    []table.MemberID
	back    map[*simClient]time.Duration
	fell    map[*simClient]time.Duration // longest continuous use of a dead member after the client was back
	since   map[*simClient]time.Time     // when the client began to use a dead member again
}

// lose records which clients use the hosts, and then calls happens for each host.
func (f *twoRoots) lose(happens func(*host), hosts ...*host) *loss {
	l := &loss{f: f, back: map[*simClient]time.Duration{}, fell: map[*simClient]time.Duration{}, since: map[*simClient]time.Time{}}
	for _, h := range hosts {
		l.lost = append(l.lost, h.running().Cluster.ID())
	}
	for _, g := range f.clients {
		if h, _ := g.uses(f.world); slices.Contains(hosts, h) {
			l.clients = append(l.clients, g)
		} else if !l.wasTakenLast(g) {
			l.others = append(l.others, g)
		}
	}
	l.at = time.Now()
	for _, h := range hosts {
		happens(h)
	}
	return l
}

// wasTakenLast reports whether the log has a client at a lost member. An old client speaks to all members, so one may have taken it with
// an entry that was still on its way at the loss.
func (l *loss) wasTakenLast(g *simClient) bool { return slices.Contains(l.lost, g.attached(l.f.world)) }

// dropTakenLast no longer counts such clients as those of other members, because the failover pushes them.
func (l *loss) dropTakenLast() {
	l.others = slices.DeleteFunc(l.others, func(g *simClient) bool {
		if !l.wasTakenLast(g) {
			return false
		}
		l.f.logEvent("%v after the loss, the log gives %v (%v) to a lost member", time.Since(l.at), g.Address(), g.family)
		return true
	})
}

// watch polls the clients for d. If all is set, it returns as soon as all clients are back.
func (l *loss) watch(d time.Duration, all bool) {
	for end := time.Now().Add(d); time.Now().Before(end) && !(all && len(l.back) == len(l.clients)); time.Sleep(50 * time.Millisecond) {
		l.dropTakenLast()
		for _, g := range l.clients {
			_, was := l.back[g]
			switch is := g.served(l.f.world, l.at); {
			case is && !was:
				l.back[g] = time.Since(l.at)
			case is:
				delete(l.since, g)
			case was:
				if h, _ := g.uses(l.f.world); h == nil || h.running() != nil {
					delete(l.since, g)
					continue
				}
				if l.since[g].IsZero() {
					l.since[g] = time.Now()
				}
				l.fell[g] = max(l.fell[g], time.Since(l.since[g]))
			}
		}
	}
}

// pushes returns the most pushes that one client got within 30 s, the total of refused pushes, and how many clients got a push.
func (l *loss) pushes(of []*simClient) (most, refused, pushed int) {
	for _, g := range of {
		all := g.pushed(l.f.world, l.at)
		if len(all) > 0 {
			pushed++
		}
		for i, p := range all {
			if p.refused {
				refused++
			}
			n := 0
			for _, o := range all[i:] {
				if o.at.Sub(p.at) <= 30*time.Second {
					n++
				}
			}
			most = max(most, n)
		}
	}
	return most, refused, pushed
}

// times formats how long the clients were without service, by version family.
func (l *loss) times() string {
	by := map[string][]time.Duration{}
	for _, g := range l.clients {
		d, ok := l.back[g]
		if !ok {
			d = 1 << 62
		}
		name := g.family.Name
		by[name], by["all"] = append(by[name], d), append(by["all"], d)
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(by)) {
		parts = append(parts, fmt.Sprintf("%s: %s", name, quantiles(by[name])))
	}
	return strings.Join(parts, "; ")
}

func quantiles(all []time.Duration) string {
	slices.Sort(all)
	back := len(all)
	for back > 0 && all[back-1] == 1<<62 {
		back--
	}
	at := func(q float64) string {
		d := all[int(q*float64(len(all)-1))]
		if d == 1<<62 {
			return "not back"
		}
		return d.Round(10 * time.Millisecond).String()
	}
	return fmt.Sprintf("%d of %d, p50 %s, p99 %s, max %s", back, len(all), at(0.5), at(0.99), at(1))
}
