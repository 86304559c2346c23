package world

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

var worldOutages = flag.Int("world.outages", 12, "faults in TestNoDeviceIsLeftBehind")

// outageLimit is the longest time that two devices may be without each other.
const outageLimit = 10 * time.Second

// withCouples runs f with three members of Alice, two of a Bob who is far away, and couples of homes near Alice.
func withCouples(t *testing.T, seed uint64, v6 bool, f func(*twoRoots, []couple)) {
	t.Helper()
	if testing.Short() {
		t.Skip("long")
	}
	const couples = 6
	inFleet(t, seed, []int{0, 0, 0}, []int{1, 1}, 2*couples+1, func(fleet *twoRoots) {
		f(fleet, fleet.addCouples(couples, v6))
	})
}

// expectPings waits, and then fails if a couple was without answers for longer than limit since the last check.
func (w *world) expectPings(after string, all []couple, limit time.Duration) {
	w.Helper()
	time.Sleep(limit + 2*time.Second)
	var outages []time.Duration
	for _, c := range all {
		outage, _ := c.pinger.outage()
		outages = append(outages, outage)
		if outage > limit {
			w.Errorf("after %s: %s had no answer for %v, want at most %v\nmover: %s\npartner: %s", after, c.name, outage, limit,
				c.mover.describe(), c.partner.describe())
		}
	}
	w.logEvent("after %s: %s", after, quantiles(outages))
}

// expectRoot fails unless all homes relay through the root of w.
func (w *world) expectRoot(when string, all []couple) {
	w.Helper()
	for _, c := range all {
		for _, h := range []*home{c.mover, c.partner} {
			if root := h.root(); root != w.root().Address {
				w.Errorf("%s: home %d relays through %v, want %v", when, h.number, root, w.root().Address)
			}
		}
	}
}

func (w *world) counted(c packetpath.Counter) (n uint64) {
	for _, h := range w.hosts {
		if m := h.running(); m != nil {
			n += m.Root.Stats().Counters[c]
		}
	}
	return n
}

func (w *world) expectNotice(text string) {
	w.Helper()
	if !slices.ContainsFunc(w.hosts, func(h *host) bool { return strings.Contains(h.notices(), text) }) {
		w.Errorf("no status says %q; the first says %q", text, w.hosts[0].notices())
	}
}

// Alice is away for so long that all NATs close.
func TestBobTakesOverAndGivesBack(t *testing.T) {
	withCouples(t, 1, false, func(f *twoRoots, all []couple) {
		f.expectRoot("at first", all)
		for _, h := range f.hosts {
			h.kill()
		}
		f.expectPings("the death of Alice", all, 5*time.Second)
		f.bob.expectRoot("without Alice", all)
		f.bob.expectNotice("answers at none of its addresses")
		time.Sleep(time.Minute)
		f.startAll()
		f.settle()
		f.expectPings("her return", all, 2*time.Second)
		time.Sleep(10 * time.Second)
		f.expectRoot("after her return", all)
	})
}

// startAll starts the members at the same time, because each waits for a quorum.
func (w *world) startAll() {
	started := make(chan error)
	for _, h := range w.hosts {
		go func() { started <- h.tryStart(time.Minute) }()
	}
	for range w.hosts {
		if err := <-started; err != nil {
			w.Error(err)
		}
	}
}

// A filter in front of Alice admits only the packets that are addressed to her.
func TestBobTakesOverFromARootThatDoesNotRelay(t *testing.T) {
	withCouples(t, 1, false, func(f *twoRoots, all []couple) {
		f.setFilter(func(to netip.AddrPort, b []byte) bool {
			return f.owner(to) != nil && len(b) >= vl1.HeaderLen && vl1.Packet(b).Dest() != f.root().Address
		})
		f.expectPings("the filter", all, 6*time.Second)
		f.bob.expectNotice("does not relay")
		f.expectNotice("cannot relay")
		time.Sleep(5 * time.Minute) // each client sends a HELLO to Alice meanwhile
		f.expectPings("five minutes", all, time.Second)
		f.setFilter(nil)
		f.expectPings("the repair", all, time.Second)
		f.until("each status is clean", 5*time.Second, func() bool { return f.hosts[0].notices()+f.bob.hosts[0].notices() == "" })
	})
}

// The clusters do not hear each other, so each takes the other for dead.
func TestWrongVerdictMovesNobody(t *testing.T) {
	withCouples(t, 1, false, func(f *twoRoots, all []couple) {
		f.setFirewall(func(from, to netip.AddrPort, betweenMembers bool) bool {
			return betweenMembers && (f.owner(to) != nil || f.bob.owner(to) != nil) && (f.owner(from) != nil || f.bob.owner(from) != nil) &&
				(f.owner(to) == nil) != (f.owner(from) == nil)
		})
		f.expectPings("the cut", all, 1500*time.Millisecond)
		if f.counted(packetpath.Sweeps) == 0 || f.bob.counted(packetpath.Sweeps) == 0 {
			t.Error("a cluster has not noticed the cut")
		}
		f.expectRoot("after the cut", all)
	})
}

func TestCalmClientsAreLeftAlone(t *testing.T) {
	withCouples(t, 1, false, func(f *twoRoots, all []couple) {
		disturbances := func() (counts [4]uint64) {
			for i, c := range [...]packetpath.Counter{packetpath.PathResets, packetpath.PathChecks, packetpath.Reopenings, packetpath.Detours} {
				counts[i] = f.counted(c) + f.bob.counted(c)
			}
			return counts
		}
		before := disturbances()
		time.Sleep(5 * time.Minute)
		f.expectRoot("in calm times", all)
		if after := disturbances(); after != before {
			t.Errorf("resets, checks, invitations and detours went from %v to %v", before, after)
		}
	})
}

// One of two members dies, so the log cannot declare it down.
func TestFailoverWithoutAQuorum(t *testing.T) {
	inWorld(t, 1, 2, nil, func(w *world) {
		all := w.addCouples(6, false)
		w.leader().host.kill()
		w.expectPings("the death of the leader", all, 7*time.Second)
	})
}

func TestOneFamilyBreaks(t *testing.T) {
	for name, breakFamily := range map[string]func(*world, *home){
		"IPv4 changes": func(_ *world, h *home) { h.renumberIPv4() },
		"IPv6 breaks":  func(_ *world, h *home) { h.breakIPv6() },
	} {
		t.Run(name, func(t *testing.T) {
			withCouples(t, 1, true, func(f *twoRoots, all []couple) {
				for _, c := range all {
					breakFamily(f.world, c.mover)
				}
				f.expectPings(name, all, outageLimit)
			})
		})
	}
}

// A partner may have its direct path to a port that the restarted client no longer has.
func TestClientsRestart(t *testing.T) {
	withCouples(t, 1, false, func(f *twoRoots, all []couple) {
		for range 6 {
			for _, c := range all {
				c.mover.restartClient()
			}
			f.expectPings("a restart", all, outageLimit)
			time.Sleep(30 * time.Second)
		}
	})
}

// Bob gets no pulse, so only the packets that he relays can make him doubt a path.
func TestBobTestsThePathsThatHeRelaysOn(t *testing.T) {
	withCouples(t, 1, false, func(f *twoRoots, all []couple) {
		sender := f.addHomeIn(1, 2*len(all), "1.14", sim.Symmetric, false)
		c := couple{mover: all[1].mover, partner: sender, pinger: sender, name: "the home near Bob"}
		sender.ping(c.mover)
		time.Sleep(45 * time.Second)
		if sender.root() != f.bob.root().Address {
			f.Fatal("the home near Bob relays through Alice")
		}
		sender.outage()
		for range 3 {
			c.mover.forgetRoot(f.bob)
			f.expectPings("the NAT has closed for Bob", []couple{c}, outageLimit)
		}
		if f.bob.counted(packetpath.Reopenings) == 0 {
			f.Error("Bob has not asked the home to open its NAT")
		}
	})
}

// The report of a member may reach the log after that member has become the standby, and has dropped its paths to the client.
// Bob gets no pulse that would correct the log.
func TestStandbyFindsAClientThatTheLogGivesIt(t *testing.T) {
	const clients = 6
	inFleet(t, 1, []int{0}, []int{1, 1}, clients, func(f *twoRoots) {
		f.addClients(clients, []string{"1.14"}, 1, func(int) bool { return true })
		time.Sleep(2 * time.Minute) // the standbys drop the paths from the start of the clients
		members := map[table.MemberID]*packetpath.Root{}
		var reports fsm.Changes
		for _, h := range f.bob.hosts {
			m := h.running()
			members[m.Cluster.ID()] = m.Root
			for _, g := range f.clients {
				if rec := g.record(f.bob); rec.V4Member != m.Cluster.ID() {
					reports = append(reports, fsm.Change{
						Address: rec.Address, Key: rec.Key, V4: rec.V4, Member: m.Cluster.ID(), Epoch: m.Cluster.Epoch(),
					})
				}
			}
		}
		for _, report := range reports {
			if _, err := f.bob.leader().Cluster.Propose(f.Context(), fsm.Changes{report}); err != nil {
				f.Fatal(err)
			}
		}

		allAreReached := func() bool {
			return !slices.ContainsFunc(f.clients, func(g *simClient) bool {
				peer, _ := members[g.attached(f.bob)].Peer(g.record(f.bob).Address)
				return !peer.Reachable
			})
		}
		if allAreReached() {
			f.Fatal("no client is at a member that has no path to it")
		}
		f.until("the member in the log reaches each client", outageLimit, allAreReached)
	})
}

// Two members do not hear each other, and there is no other root.
func TestDetourThroughAThirdMember(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		all := w.addCouples(6, false)
		apart := slices.IndexFunc(all, func(c couple) bool { return !c.direct && c.mover.member() != c.partner.member() })
		if apart < 0 {
			w.Fatal("no relayed couple is at two members")
		}
		a, b := all[apart].mover.member(), all[apart].partner.member()
		w.cut(a, b, true)
		w.cut(b, a, true)
		w.expectPings("the cut", all, outageLimit)
	})
}

// A member is cut off from everybody, and is back before anybody could move its devices.
func TestMemberThatReturnsServesAgain(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		all := w.addCouples(6, false)
		h := w.busiest(all)
		w.setFirewall(func(_, to netip.AddrPort, betweenMembers bool) bool { return !betweenMembers && w.owner(to) == nil })
		w.isolate(h, true)
		time.Sleep(20 * time.Second)
		w.isolate(h, false)
		w.setFirewall(nil)
		for _, c := range all {
			c.pinger.outage()
		}
		w.expectPings("the return", all, outageLimit)
	})
}

// Faults follow each other faster than clients accept redirects.
func TestNoDeviceIsLeftBehind(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	t.Run("with Bob", func(t *testing.T) {
		withCouples(t, *worldSeed, false, func(f *twoRoots, all []couple) { f.dealFaults(all) })
	})
	t.Run("alone", func(t *testing.T) {
		inWorld(t, *worldSeed, 3, nil, func(w *world) { w.dealFaults(w.addCouples(6, false)) })
	})
}

func (w *world) dealFaults(all []couple) {
	random := rand.New(rand.NewPCG(w.seed, 52))
	faults := []struct {
		name string
		set  func(h *host, broken bool)
	}{
		{"the death", func(h *host, broken bool) {
			if broken {
				h.kill()
			} else {
				h.start()
			}
		}},
		{"the isolation", w.isolate},
		{"the closed port", func(h *host, broken bool) {
			w.setFirewall(func(_, to netip.AddrPort, _ bool) bool { return broken && w.owner(to) == h })
		}},
	}
	for number := range *worldOutages {
		fault, h := faults[random.IntN(len(faults))], w.busiest(all)
		what := fmt.Sprintf("%s of %s (fault %d)", fault.name, h.name, number+1)
		fault.set(h, true)
		w.expectPings(what, all, outageLimit)
		fault.set(h, false)
		w.settle()
		w.expectPings("the end of "+what, all, outageLimit)
	}
}
