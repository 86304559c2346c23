package world

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
)

// Members listen on two ports, and the networks of all clients block the first one. Clients find the second one, and stay on it when
// their member drains, dies or restarts. The test fails if a redirect, or the HELLO of a restarted member, uses the first port.
func TestClientsStayOnTheirPort(t *testing.T) {
	const second = 443
	inFleetOn(t, func(e *earth) { e.ports, e.shut = []uint16{clientPort, second}, clientPort }, 1, []int{0, 0, 0}, []int{0}, 6, func(f *twoRoots) {
		f.set("steering", "off")
		f.addClients(6, []string{"1.14", "1.10.2"}, 1, everyOther)
		at := func(h *host) (n int) {
			for _, g := range f.clients {
				if g.attached(f.world) == h.running().Cluster.ID() {
					n++
				}
			}
			return n
		}

		drained := f.busiest()
		began := time.Now()
		drain := &fsm.MemberSet{ID: drained.running().Cluster.ID(), SetDrain: true, Drain: fsm.DrainOperator}
		if _, err := f.leader().Cluster.Propose(f.Context(), drain); err != nil {
			t.Fatal(err)
		}
		moved := at(drained)
		f.until("all have left the member that drains", time.Minute, func() bool { return at(drained) == 0 })
		f.logEvent("%d clients moved in %v", moved, time.Since(began))
		if n := drained.running().Root.Stats().Counters[packetpath.HandoffsRolledBack]; n > 0 {
			t.Errorf("%d clients moved, %d were taken back", moved, n)
		}

		drain.Drain = fsm.DrainNone
		if _, err := f.leader().Cluster.Propose(f.Context(), drain); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // clients accept pushes again
		dead := f.busiest()
		l := f.lose((*host).kill, dead)
		l.watch(time.Minute, true)
		f.logEvent("%s died: %s", dead.name, l.times())
		l.verify(untilSilent)

		dead.start()
		f.settle()
		restarts := f.busiest()
		restarts.kill()
		restarts.start()
		began = time.Now()
		f.until("the clients of a member that restarts are served again", 30*time.Second, func() bool {
			return !slices.ContainsFunc(f.clients, func(g *simClient) bool {
				h, _ := g.uses(f.world)
				return h == restarts && !g.served(f.world, began)
			})
		})
	})
}

// busiest returns the member of Alice that most clients use.
func (f *twoRoots) busiest() *host {
	users := map[*host]int{}
	for _, g := range f.clients {
		h, _ := g.uses(f.world)
		users[h]++
	}
	return slices.MaxFunc(f.hosts, func(a, b *host) int { return users[a] - users[b] })
}
