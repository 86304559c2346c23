package world

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// startPredicting restarts all members with the prediction of ports. Other worlds lack it, because they need relayed pairs, and their
// symmetric NATs count.
func (w *world) startPredicting() {
	w.predicts = true
	for _, h := range w.hosts {
		h.kill()
		h.start()
	}
	w.settle()
	w.until("the planet lists all members", 10*time.Minute, func() bool {
		return len(w.leader().Cluster.View().State().Planet.World.Roots[0].Endpoints) == len(w.hosts)*len(w.hosts[0].endpoints())
	})
}

func (w *world) addHomeBehind(kind string, city, number int, family string) *home {
	w.Helper()
	id := identities(w, identityOfClients+number, 1)[0] // validating it would take real time
	if _, err := w.leader().Cluster.Propose(w.Context(), fsm.Changes{{Address: id.Address, Key: id.Key, HasKey: true}}); err != nil {
		w.Fatal(err)
	}
	if kind == admin.NATOrdinary {
		return w.addHomeIn(city, number, family, sim.PortRestricted, false)
	}
	h := w.addHomeIn(city, number, family, sim.Symmetric, false)
	w.ending.Go(h.shareNAT)
	h.ChangeRouter(func(r *homes.Router) {
		r[0].Ports = nil
		for port := range uint16(20_000) {
			r[0].Ports = append(r[0].Ports, 41_000+port)
		}
		if ports := r[0].Ports; kind == admin.NATRandom {
			rand.New(rand.NewPCG(1, uint64(number))).Shuffle(len(ports), func(i, j int) { ports[i], ports[j] = ports[j], ports[i] })
		}
	})
	return h
}

// shareNAT lets other machines take ten ports a second.
func (h *home) shareNAT() {
	for wait.For(h.ctx, 100*time.Millisecond) {
		h.ChangeRouter(func(r *homes.Router) { r[0].First++ })
	}
}

// shownNAT returns the kind of NAT and the outcomes, as the first member shows them.
func (h *home) shownNAT() (kind string, outcomes []string) {
	peer, err := h.w.hosts[0].running().API().Peer(h.w.Context(), h.Address())
	if err != nil || peer.NAT == nil {
		return "", nil
	}
	n := peer.NAT
	for _, p := range n.Predictions {
		outcomes = append(outcomes, p.Outcome)
	}
	return n.Kind, outcomes
}

func TestPortsArePredicted(t *testing.T) {
	const ordinary, counting, random = admin.NATOrdinary, admin.NATCounting, admin.NATRandom
	rows := []struct {
		kinds  [2]string
		cities [2]int
		direct bool
		shown  string // for the first device
	}{
		{[2]string{ordinary, ordinary}, [2]int{0, 1}, true, "[]"},
		{[2]string{counting, counting}, [2]int{0, 0}, true, "[direct]"},
		{[2]string{counting, counting}, [2]int{0, 1}, true, "[direct]"},
		{[2]string{counting, ordinary}, [2]int{1, 1}, true, "[direct]"},
		{[2]string{ordinary, counting}, [2]int{1, 0}, true, "[direct]"},
		{[2]string{counting, random}, [2]int{0, 1}, false, "[hopeless]"},
		{[2]string{random, ordinary}, [2]int{1, 0}, false, "[hopeless]"},
	}
	inWorld(t, 1, 2, []int{0, 1}, func(w *world) {
		w.startPredicting()
		pairs := make([][2]*home, len(rows))
		for i, row := range rows {
			for side, family := range []string{"1.14", "1.10.6"} {
				pairs[i][side] = w.addHomeBehind(row.kinds[side], row.cities[side], 2*i+side, family)
			}
		}
		time.Sleep(2 * time.Minute) // for the handoffs
		apart := 0
		for _, p := range pairs {
			p[0].ping(p[1])
			if p[0].member() != p[1].member() {
				apart++
			}
		}
		if apart < 2 {
			w.Fatalf("%d pairs are at two members, want several", apart)
		}
		check := func(after string, longestOutage time.Duration) {
			for i, row := range rows {
				name := fmt.Sprintf("after %s: pair %d %v", after, i, row.kinds)
				if outage, relayed := pairs[i][0].outage(); relayed == row.direct || outage > longestOutage {
					w.Errorf("%s: relayed is %v, and no answer came for %v", name, relayed, outage)
				}
				if kind, outcomes := pairs[i][0].shownNAT(); kind != row.kinds[0] || fmt.Sprint(outcomes) != row.shown {
					w.Errorf("%s: shown as %q with %v, want %s; %s", name, kind, outcomes, row.shown, pairs[i][0].describe())
				}
			}
		}
		time.Sleep(45 * time.Second)
		check("the start", 5*time.Second)
		time.Sleep(5 * time.Minute)
		check("five minutes", 2*time.Second)
		for _, p := range pairs {
			p[0].renumber()
		}
		time.Sleep(2 * time.Minute)
		check("a new address", 2*roamLimit)
	})
}
