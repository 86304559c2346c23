package world

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/homes"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/wait"
)

// crowd is the many devices of a trial that only do what idle clients do.
type crowd struct {
	homes   []*homes.Home
	service *serviceWatch
	outage  outage
}

// addCrowd spreads the crowd over the map.
func (tr *trial) addCrowd() {
	s := &tr.plan.Scenario
	if s.Crowd == 0 {
		return
	}
	c := &crowd{}
	random := rand.New(rand.NewPCG(s.Seed, 8))
	tr.fleet.planCrowd(s, func(number int, o homes.HomeOptions) {
		place := labnet.Place{X: -5 + 50*random.Float64(), Y: -5 + 25*random.Float64(), Line: 6}
		at := &site{machine: &tr.Crowd, places: [2]labnet.Place{place}}
		c.homes = append(c.homes, tr.addHome(fmt.Sprint("crowd", number+1), trialFamily, at, o))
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
	ramp := tr.fleet.startGradually(c.homes, oneClientTick)
	c.service = watchService(tr.ctx, tr.fleet.world, c.homes)
	if !(testenv.Waiter{Limit: ramp + patience, Pause: tick}).Poll(func() bool { return tr.census() == 0 }) {
		tr.fleet.Fatalf("after %v, %d devices of the crowd are not served", ramp+patience, tr.census())
	}
	probe := tr.AddCrowdProbe(censusEvery)
	tr.fleet.ending.Go(func() {
		for wait.For(tr.ctx, censusEvery) {
			if tr.census() == 0 {
				tr.Lock()
				probe.Answer(time.Now())
				tr.Unlock()
			}
		}
	})
}

// census returns how many devices of the crowd are out, and prints how an outage goes.
func (tr *trial) census() int {
	const mostNamed = 20 // the last few are those whose trace is needed
	out := tr.crowd.service.out()
	if text := tr.crowd.outage.note(len(out)); text != "" {
		if len(out) <= mostNamed {
			for _, number := range out {
				text += fmt.Sprint(" crowd", number+1)
			}
		}
		tr.printf("crowd: %s;%s", text, tr.loads())
	}
	return len(out)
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

// outage follows a time in which devices of the crowd are out.
type outage struct {
	began, told     time.Time
	most            int           // that were out at once; 0: there is no outage
	half, nearlyAll time.Duration // until so many of them were served again; 0: not yet
}

// note takes the result of a census, and returns what is to be told, or "".
func (o *outage) note(out int) string {
	const tellEvery = 5 * time.Second
	if o.most == 0 {
		*o = outage{began: time.Now()}
	}
	if out > o.most {
		o.most, o.half, o.nearlyAll = out, 0, 0
	}
	elapsed := time.Since(o.began)
	if o.half == 0 && 2*out <= o.most {
		o.half = elapsed
	}
	if o.nearlyAll == 0 && 100*out <= o.most {
		o.nearlyAll = elapsed
	}
	switch {
	case out == 0 && o.most > 0:
		text := fmt.Sprintf("%d were out; 50 %% were served after %v, 99 %% after %v, all after %v", o.most, o.half, o.nearlyAll, elapsed)
		o.most = 0
		return text
	case out > 0 && time.Since(o.told) >= tellEvery:
		o.told = time.Now()
		return fmt.Sprintf("%d are out", out)
	}
	return ""
}
