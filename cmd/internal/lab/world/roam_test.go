package world

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/fsm"
)

// couple is two homes of which one pings the other. Only mover changes its address.
type couple struct {
	mover, partner, pinger *home
	direct                 bool // their NATs allow a direct path
	name                   string
}

// addCouples starts n couples, and waits until they have found their paths. They differ in their NATs, and in which home pings.
// With v6, the movers have IPv6, too.
func (w *world) addCouples(n int, v6 bool) []couple {
	w.Helper()
	return w.addCouplesIn(func(int) int { return 0 }, n, v6)
}

// addCouplesIn is addCouples with a city for each home.
func (w *world) addCouplesIn(cityOf func(home int) int, n int, v6 bool) (all []couple) {
	w.Helper()
	w.until("the planet lists all members", 10*time.Minute, func() bool {
		return len(w.leader().Cluster.View().State().Planet.World.Roots[0].Endpoints) == len(w.hosts)*len(w.hosts[0].endpoints())
	})
	var known fsm.Changes // validating an identity takes real time
	for _, id := range identities(w, identityOfClients, 2*n) {
		known = append(known, fsm.Change{Address: id.Address, Key: id.Key, HasKey: true})
	}
	if _, err := w.leader().Cluster.Propose(w.Context(), known); err != nil {
		w.Fatal(err)
	}
	nats := []struct {
		mover, partner sim.NATKind
		direct         bool
	}{
		{sim.PortRestricted, sim.PortRestricted, true},
		{sim.Symmetric, sim.Symmetric, false},
		{sim.Symmetric, sim.FullCone, true},
	}
	for i := range n {
		nat := nats[i%len(nats)]
		c := couple{
			mover:   w.addHomeIn(cityOf(2*i), 2*i, "1.14", nat.mover, v6),
			partner: w.addHomeIn(cityOf(2*i+1), 2*i+1, "1.14", nat.partner, false),
			direct:  nat.direct,
		}
		c.name = fmt.Sprintf("couple %d (%v and %v)", i, nat.mover, nat.partner)
		if c.pinger = c.mover; i%2 == 0 {
			c.mover.ping(c.partner)
		} else {
			c.pinger = c.partner
			c.partner.ping(c.mover)
		}
		all = append(all, c)
		time.Sleep(370 * time.Millisecond) // spreads the timers of the clients
	}
	time.Sleep(45 * time.Second)
	w.checkCouples("the start", all, 20*time.Second)
	return all
}

// checkCouples fails if a couple was without answers for longer than limit since the last check, or has lost its direct path.
func (w *world) checkCouples(after string, all []couple, limit time.Duration) {
	w.Helper()
	var outages []time.Duration
	for _, c := range all {
		outage, relayed := c.pinger.outage()
		outages = append(outages, outage)
		if outage > limit {
			w.Errorf("after %s: %s had no answer for %v, want at most %v", after, c.name, outage, limit)
		} else if c.direct && relayed {
			w.Errorf("after %s: %s is relayed, want a direct path", after, c.name)
		}
	}
	w.logEvent("after %s: %s", after, quantiles(outages))
}

// Clients send to the root every five seconds, and bind new sockets every thirty.
const (
	roamLimit = 6500 * time.Millisecond
	lanLimit  = 30*time.Second + roamLimit
)

// The homes of a couple are often at different members.
func TestDevicesRoam(t *testing.T) {
	inWorld(t, 1, 2, nil, func(w *world) {
		all := w.addCouples(6, false)
		for _, step := range []struct {
			name   string
			change func(*home)
			limit  time.Duration
		}{
			{"a new address", (*home).renumber, roamLimit},
			{"the old address again", (*home).renumberBack, roamLimit},
			{"new ports", (*home).restartRouter, roamLimit + 2500*time.Millisecond},
			{"another LAN", (*home).changeLAN, lanLimit},
			{"a new address in that LAN", (*home).renumber, roamLimit},
		} {
			for _, c := range all {
				step.change(c.mover)
			}
			time.Sleep(step.limit + 30*time.Second)
			w.checkCouples(step.name, all, step.limit)
		}
	})
}

// The member has lost its lists of partners. It finds a silent partner by the next announcement of the device that roamed.
func TestDevicesRoamAfterARestartOfTheRoot(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 1, nil, func(w *world) {
		all := w.addCouples(6, false)
		w.hosts[0].kill()
		w.hosts[0].start()
		time.Sleep(20 * time.Second)
		w.checkCouples("the restart", all, 10*time.Second)
		for _, c := range all {
			c.mover.renumber()
		}
		time.Sleep(90 * time.Second)
		w.checkCouples("a new address", all, time.Minute+roamLimit)
	})
}

// A client that reaches the root by IPv6 sends it nothing by IPv4 for minutes. Its partner has only IPv4.
func TestDevicesRoamInTheFamilyThatTheRootDoesNotHear(t *testing.T) {
	inWorld(t, 1, 1, nil, func(w *world) {
		all := w.addCouples(6, true)
		for _, c := range all {
			c.mover.renumberIPv4()
		}
		time.Sleep(80 * time.Second)
		w.checkCouples("a new IPv4 address", all, 40*time.Second)
	})
}

// Routers get new addresses, and a member is killed 1 to 120 s later, twice in a row. A device that sends nothing through the root needs up
// to five seconds to show its new address, so it gets that time.
func TestDevicesRoamBeforeAFailover(t *testing.T) {
	leadSeconds := []int{120, 60, 30, 15, 10, 8, 6}
	couples := 20
	if testing.Short() {
		leadSeconds, couples = leadSeconds[3:], 6
	}
	inWorld(t, 1, 3, nil, func(w *world) {
		all := w.addCouples(couples, false)
		for round := range 2 {
			killAt := time.Now().Add(time.Duration(leadSeconds[0]) * time.Second)
			for i, c := range all {
				lead := time.Duration(leadSeconds[(i+round)%len(leadSeconds)]) * time.Second
				if !c.direct && c.pinger == c.mover {
					lead = time.Second
				}
				time.AfterFunc(time.Until(killAt)-lead, c.mover.renumber)
			}
			time.Sleep(time.Until(killAt))
			dead := w.busiest(all)
			dead.kill()
			time.Sleep(15 * time.Second)
			w.checkCouples(fmt.Sprint("death ", round+1), all, 10*time.Second)
			for _, c := range all {
				for _, h := range []*home{c.mover, c.partner} {
					if h.member() == dead {
						t.Errorf("after death %d: home %d of %s still uses the dead member %s: %s", round+1, h.number, c.name, dead.name, h.describe())
					}
				}
			}
			dead.start()
			w.settle()
			time.Sleep(20 * time.Second) // clients follow the redirects of only one failover in 35 s
		}
	})
}

// busiest returns the member that most movers use.
func (w *world) busiest(all []couple) *host {
	users := map[*host]int{}
	for _, c := range all {
		users[c.mover.member()]++
	}
	return slices.MaxFunc(w.hosts, func(a, b *host) int { return users[a] - users[b] })
}
