package daemon

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// crowd is the many devices of a trial that only do what idle clients do. Those in networks come first.
type crowd struct {
	homes      []*homes.Home
	inNetworks int
	machine    faults.Machine // of all: no fault happens to them
	outage     outage
}

const (
	devicesOfANetwork = 250
	censusEvery       = time.Second
	// heardWithin is twice the time between two packets to an idle device from the member that gets its keepalives.
	heardWithin = 30 * time.Second
	// arrivalsEachSecond is the rate at which the crowd starts.
	arrivalsEachSecond = 10_000
)

// addCrowd spreads the crowd over the map. Half of its routers keep ports, and half take random ones and forget them after 30 s.
func (tr *trial) addCrowd() {
	s := &tr.scenario
	if s.Crowd == 0 {
		return
	}
	c := &crowd{inNetworks: int(float64(s.Crowd) * s.InNetworks)}
	random := rand.New(rand.NewPCG(s.Seed, 8))
	ids, agreed := tr.crowdIdentities(random)
	tr.fleet.preload(ids)
	tr.fleet.bob.preload(ids)
	for i, some := range slices.Collect(slices.Chunk(ids[:c.inNetworks], devicesOfANetwork)) {
		tr.createNetwork(1 + i)
		tr.admit(1+i, some)
	}
	for i, id := range ids {
		o := homes.HomeOptions{
			Client: client.Options{Identity: id, Sockets: [2]int{2, 0}, Agreed: agreed},
			Router: tr.fleet.homes.Linux([]labnet.NAT{labnet.Ordinary, labnet.Forgetful}[i%2]),
		}
		if i < c.inNetworks {
			o.Client.Networks, o.Client.Private, o.Client.Subscribes = []uint64{uint64(tr.network(1 + i/devicesOfANetwork))}, true, true
		}
		place := labnet.Place{X: -5 + 50*random.Float64(), Y: -5 + 25*random.Float64(), Line: 6}
		c.homes = append(c.homes, tr.addHome(fmt.Sprint("crowd", i+1), site{machine: &c.machine, places: [2]labnet.Place{place}}, o))
	}
	tr.crowd = c
}

// crowdIdentities returns identities that differ only in their addresses. So the clients need no key agreement, and the members cannot
// tell.
func (tr *trial) crowdIdentities(random rand.Source) (ids []*vl1.SecretIdentity, agreed []client.AgreedKey) {
	shared, err := client.Synthetic(random)
	if err != nil {
		tr.fleet.Fatal(err)
	}
	for _, root := range tr.fleet.planet.Roots {
		key, err := shared.Agree(&root.Identity.Key)
		if err != nil {
			tr.fleet.Fatal(err)
		}
		agreed = append(agreed, client.AgreedKey{Peer: root.Identity.Address, Key: key})
	}
	const odd, lowerHalf = 0x9e3779b97f, 1<<39 - 1 // an odd factor gives each number another address
	for number := range uint64(tr.scenario.Crowd) {
		id := *shared
		id.Address = vl1.Address((number + 1) * odd & lowerHalf)
		ids = append(ids, &id)
	}
	return ids, agreed
}

// startCrowd returns when all of the crowd is served. From then on, the rules judge it.
func (tr *trial) startCrowd() {
	const patience, tick = 10 * time.Minute, 5 * time.Second
	c := tr.crowd
	if c == nil {
		return
	}
	ramp := max(tick, time.Duration(len(c.homes))*time.Second/arrivalsEachSecond)
	random := rand.New(rand.NewPCG(tr.scenario.Seed, 9))
	for _, h := range c.homes {
		if err := h.Start(time.Duration(random.Int64N(int64(ramp)))); err != nil {
			tr.fleet.Fatal(err)
		}
	}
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
//
// A device is served if its path to the root that it relays through leads to a working member, which it has heard lately. One in a
// network also needs a configuration.
func (tr *trial) census() (out int) {
	const mostNamed = 20
	c, working := tr.crowd, tr.workingSince()
	var named []string // the last few are those whose story is needed
	for i, h := range c.homes {
		h.Inspect(func(device *client.Client, now int64) {
			at, heard := device.Route(device.Upstream(now), now)
			since, works := working(at)
			if !works || heard < max(since, now-heardWithin.Milliseconds()) || (i < c.inNetworks && !device.IsConfigured()) {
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

// workingSince returns a function that tells whether a member serves at an endpoint now, and since when it runs, in ms.
func (tr *trial) workingSince() func(netip.AddrPort) (since int64, works bool) {
	tr.Lock()
	defer tr.Unlock()
	var endpoints []netip.AddrPort
	var starts []int64
	for _, s := range tr.servers {
		// A member that is stopping counts as down, but it serves until it has handed its devices over.
		serves := !s.State.Down || s.isStopping
		if serves && !s.State.Closed4 {
			endpoints = append(endpoints, netip.AddrPortFrom(s.host.v4, clientPort), netip.AddrPortFrom(s.host.v4.Next(), clientPort))
			starts = append(starts, s.started.UnixMilli(), s.started.UnixMilli())
		}
	}
	return func(at netip.AddrPort) (int64, bool) {
		if i := slices.Index(endpoints, at); i >= 0 {
			return starts[i], true
		}
		return 0, false
	}
}

// loads returns the sessions of each member, and the datagrams that its full sockets have dropped.
func (tr *trial) loads() string {
	var text strings.Builder
	for _, s := range tr.servers {
		l := s.host.running()
		if l == nil {
			continue
		}
		stats, dropped := l.root.Stats(), uint64(0)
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
