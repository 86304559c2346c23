package world

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/daemon"
	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
)

// scaleRun is Alice and Bob in the cities in which ZeroTier ran them, with a crowd in all cities of the table. It needs no lock, because
// the goroutines of a replay take turns.
type scaleRun struct {
	*twoRoots
	scenario scenario.Scenario
	out      io.Writer
	internet *scaleInternet
	verdicts *verdictWatch
	last     scaleCensus
	crowd    []*homes.Home
	service  *serviceWatch
	mesh     *scaleMesh          // nil: the crowd is idle
	ramp     time.Duration       // in which the clients start; 0 afterwards
	cores    float64             // of each member
	started  map[*host]time.Time // the last start that was not an upgrade
}

func (r *scaleRun) connect(e *earth) {
	e.firstOctet, e.firstHextet = 45, 0x2a00
	e.configure = r.configure
	r.internet = newScaleInternet(e, r.scenario.Crowd)
}

// configure gives a member the memory of four cores, also if it has fewer: a part of a core stands for a larger crowd, and the limits that
// follow the memory must not hide what the lack of CPU time does.
func (r *scaleRun) configure(h *host, cfg *daemon.Config) {
	const memoryOfACore, leastMemory = 2 << 30, 8 << 30
	processors := int(math.Ceil(r.scenario.Cores))
	if h.cores == nil {
		h.cores, h.memory = cores.New(r.cores), max(leastMemory, uint64(processors)*memoryOfACore)
	}
	cfg.UDP.Workers, cfg.Limits.ValidationWorkers = processors, max(1, processors/2)
	r.internet.addMember(h)
}

// setCores resizes all members. A part of a core stands for a whole one with a larger crowd, so the rates of the jobs and the receive
// buffers shrink with it. Otherwise a full buffer would hold the work of many seconds.
func (r *scaleRun) setCores(count float64) {
	const leastBuffer = 256 << 10 // two batches of a reader
	r.cores = count
	for _, h := range r.allHosts() {
		h.cores.Resize(count)
	}
	if count < 1 {
		replayOnly.scalePace(count)
		r.udp.LimitBuffers(max(leastBuffer, int(count*float64(daemon.DefaultConfig().UDP.ReceiveBuffer))))
	}
}

func (r *scaleRun) allHosts() []*host { return slices.Concat(r.hosts, r.bob.hosts) }

func (r *scaleRun) startMembers() {
	for _, w := range []*world{r.world, r.bob} {
		w.initial, w.hidesLogs = w.name[:1], true
	}
	r.settleIn(r.cities.Of(faults.Alice), r.cities.Of(faults.Bob))
	r.verdicts = watchVerdicts(r.world, r.printf)
	for _, h := range r.allHosts() {
		r.verdicts.add(h)
	}
}

// startCrowd prints how the crowd arrives, and what it costs when it is idle.
func (r *scaleRun) startCrowd() {
	const nearGoal, calmAfter = 95, 40 * time.Second // a member watches a device for 30 s after a handoff
	family, err := client.FamilyByName(trialFamily)
	if err != nil {
		r.Fatal(err)
	}
	if r.scenario.Mesh != 0 {
		r.mesh = newScaleMesh(r)
	}
	r.planCrowd(&r.scenario, func(number int, o homes.HomeOptions) {
		o.Client.Family, o.Client.Planet, o.Client.Jitter = family, r.planet, trialJitter
		if r.mesh != nil {
			r.mesh.add(number, &o)
		}
		r.crowd = append(r.crowd, r.homes.Add(o))
	})
	withoutDevices, _ := r.measureMinute()

	inNetworks, _ := networksOfCrowd(&r.scenario)
	r.printf("%d devices, %.0f %% of them in networks; %g cores for each member", len(r.crowd), 100*inNetworks, r.cores)
	shortestRamp := oneClientTick
	if r.scenario.HalfCores { // it stands for a crowd that the members would take minutes to admit
		shortestRamp = allClientTimers
	}
	r.ramp = r.startGradually(r.crowd, shortestRamp)
	lastStart := time.Now().Add(r.ramp)
	ctx, cancel := context.WithCancel(r.Context())
	r.closers = append(r.closers, cancel)
	r.service = watchService(ctx, r.world, r.crowd)
	r.printf("%s", scaleHeading)
	r.observe("start", func() {})
	r.ramp = 0
	time.Sleep(time.Until(lastStart.Add(time.Minute)))
	for {
		near := r.percentNear()
		r.printf("%.0f s after the last start, %.1f %% are within %v of their best member in both clusters",
			time.Since(lastStart).Seconds(), near, nearEnough)
		if near >= nearGoal || time.Since(lastStart) >= r.scenario.Wait/4 {
			break
		}
		time.Sleep(30 * time.Second)
	}
	time.Sleep(calmAfter)

	datagrams, busiest := r.measureMinute()
	r.printf("idle: %.2f datagrams between members for each device and minute; the busiest member uses %.4f cores",
		float64(datagrams-withoutDevices)/float64(len(r.crowd)), busiest)
	r.printf("devices:%s", r.devicesOfMembers())
	if r.mesh != nil {
		busiest = r.mesh.start(ctx, datagrams)
	}
	if r.scenario.HalfCores {
		r.halveCores(busiest)
	}
}

// halveCores leaves each member the cores that the busiest one uses. docs/scaling.md asks for twice as many. The members then count as
// large ones, whose devices have other successors. So the standbys follow first: a cluster of that size would have had them all along.
func (r *scaleRun) halveCores(busiest float64) {
	const standbysFollowIn = 4 * time.Minute
	replayOnly.scalePace(min(1, busiest))
	time.Sleep(standbysFollowIn)
	_, busiest = r.measureMinute()
	r.setCores(busiest)
	r.printf("from now on, each member has %.4f cores", r.cores)
}

// measureMinute returns the datagrams between members, and the cores that the busiest member has used.
func (r *scaleRun) measureMinute() (datagrams int64, busiest float64) {
	before, busyBefore := r.internet.betweenMembers.Load(), map[*host]time.Duration{}
	for _, h := range r.allHosts() {
		busyBefore[h] = h.cores.Busy()
	}
	time.Sleep(time.Minute)
	for _, h := range r.allHosts() {
		busiest = max(busiest, r.cores*(h.cores.Busy()-busyBefore[h]).Minutes())
	}
	return r.internet.betweenMembers.Load() - before, busiest
}

// percentNear returns the share of the devices that are near enough to their best member in both clusters.
func (r *scaleRun) percentNear() float64 {
	near := 0
	for number, members := range r.census().members {
		isNear := true
		for _, h := range members {
			isNear = isNear && h != nil && !slices.ContainsFunc(h.w.hosts, func(other *host) bool {
				return r.internet.roundTrip(number, other)+nearEnough < r.internet.roundTrip(number, h)
			})
		}
		if isNear {
			near++
		}
	}
	return 100 * float64(near) / float64(r.scenario.Crowd)
}

func (r *scaleRun) devicesOfMembers() (text string) {
	devices := r.census().devicesOf()
	for _, h := range r.allHosts() {
		text += fmt.Sprintf(" %s:%d", h.name, devices[h])
	}
	return text
}

func (r *scaleRun) printf(format string, args ...any) {
	fmt.Fprintf(r.out, "%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// nearEnough is how much longer than to its best member the round trip of a device may be.
const nearEnough = 10 * time.Millisecond
