package world

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/wait"
)

// crowd is the many devices of a trial that only do what idle clients do.
type crowd struct {
	homes   []*homes.Home
	machine faults.Machine // of all: no fault happens to them
	outage  outage
}

// addCrowd spreads the crowd over the map.
func (tr *trial) addCrowd() {
	s := &tr.scenario
	if s.Crowd == 0 {
		return
	}
	c := &crowd{}
	random := rand.New(rand.NewPCG(s.Seed, 8))
	tr.fleet.planCrowd(s, func(number int, o homes.HomeOptions) {
		place := labnet.Place{X: -5 + 50*random.Float64(), Y: -5 + 25*random.Float64(), Line: 6}
		c.homes = append(c.homes, tr.addHome(fmt.Sprint("crowd", number+1), site{machine: &c.machine, places: [2]labnet.Place{place}}, o))
	})
	tr.crowd = c
}

// startCrowd returns when all of the crowd is served. From then on, the rules judge it.
func (tr *trial) startCrowd() {
	const patience, tick = 10 * time.Minute, 5 * time.Second
	c := tr.crowd
	if c == nil {
		return
	}
	ramp := tr.fleet.startGradually(c.homes)
	if !(testenv.Waiter{Limit: ramp + patience, Pause: tick}).Poll(func() bool { return tr.census() == 0 }) {
		tr.fleet.Fatalf("after %v, %d devices of the crowd are not served", ramp+patience, tr.census())
	}
	probe := tr.AddCrowdProbe(censusEvery)
	tr.fleet.ending.Go(func() {
		for wait.For(tr.ctx, censusEvery) {
			if tr.census() == 0 {
				tr.Change(func() { probe.Answer(time.Now()) })
			}
		}
	})
}

// census returns how many devices of the crowd are out, and prints how an outage goes.
func (tr *trial) census() (out int) {
	const mostNamed = 20
	c, working := tr.crowd, tr.workingMembers()
	var named []string // the last few are those whose story is needed
	for i, h := range c.homes {
		h.Inspect(func(device *client.Client, now int64) {
			if !working.serve(device, now) {
				out++
				if out <= mostNamed {
					named = append(named, fmt.Sprint("crowd", i+1))
				}
			}
		})
	}
	if text := c.outage.note(out); text != "" {
		if out > 0 && out <= mostNamed {
			text += ": " + strings.Join(named, ", ")
		}
		tr.printf("crowd: %s;%s", text, tr.loads())
	}
	return out
}

// workingMembers returns the members that serve now.
func (tr *trial) workingMembers() (working workingMembers) {
	tr.Lock()
	defer tr.Unlock()
	for _, s := range tr.servers {
		// A member that is stopping counts as down, but it serves until it has handed its devices over.
		serves := !s.State.Down || s.isStopping
		if serves && !s.State.Closed4 {
			working = append(working, workingMember{s.host, s.started.UnixMilli()})
		}
	}
	return working
}

// loads returns the sessions of each member, and the datagrams that its full sockets have dropped.
func (tr *trial) loads() string {
	var text strings.Builder
	for _, s := range tr.servers {
		l := s.host.running()
		if l == nil {
			continue
		}
		stats, dropped := l.Root.Stats(), uint64(0)
		for _, socket := range stats.Sockets {
			dropped += socket.Overflowed
		}
		fmt.Fprintf(&text, " %s:%d", s.Name, stats.Sessions)
		if dropped > 0 {
			fmt.Fprintf(&text, " (dropped %d)", dropped)
		}
	}
	return text.String()
}
