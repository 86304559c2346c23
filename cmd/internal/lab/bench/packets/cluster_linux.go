package packets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/swarm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Against a cluster, a device must choose between paths, follow redirects, and pass its NAT. So the mix is played by the model of a client,
// and not by the fleet. One member alone gets the same load, for comparison.

const (
	startsPerSecond = 2000
	// calmWithin limits the wait for steering and standbys. A cluster that is still busy then is measured as it is.
	calmWithin = 5 * time.Minute

	killLargest, killLeader = "largest", "leader"
)

// clusterResult has the figures that only a cluster has.
type clusterResult struct {
	Members int `json:"members"`
	// The following are for one device, and are sums over all members.
	CPUToAlone    float64 `json:"cpu_to_alone"` // ratio to the figure of a single member
	MemoryToAlone float64 `json:"memory_to_alone"`
	LinkDatagrams float64 `json:"link_datagrams_per_minute"`
	Sessions      float64 `json:"sessions"` // 2 if each device has a standby
	Subscriptions float64 `json:"subscriptions"`

	Recovery *swarm.Recovery `json:"recovery,omitempty"` // with -kill
	Resets   uint64          `json:"resets,omitempty"`   // that the devices have obeyed meanwhile
	// EndedEpochs is how often a survivor has given up its devices meanwhile.
	EndedEpochs int `json:"ended_epochs,omitempty"`
}

// crowdRun is the turn of one cluster, or of the single member that it is compared with.
type crowdRun struct {
	*mixRun
	swarm *swarm.Swarm
}

func (r *mixRun) playCrowd(ctx context.Context, m mix, p *population, id *vl1.SecretIdentity) (err error) {
	crowd := swarm.Crowd{Partners: m.partners, NATs: r.c.nats, Mesh: r.c.mesh}
	crowd.Planet, err = r.planetOfAll(ctx)
	if err != nil {
		return err
	}
	if r.c.atFirst {
		crowd.OwnPlanet, err = r.keepAtFirst(ctx, *crowd.Planet)
		if err != nil {
			return err
		}
	}
	for _, public := range p.identities {
		secret := *id
		secret.Identity = public
		crowd.Identities = append(crowd.Identities, &secret)
	}
	period, earliest := tickEvery, time.Now()
	if m.network {
		period, earliest = minuteTicks*tickEvery, earliest.Add(rollCallFor)
		crowd.NetworkOf = func(device int) vl2.NetworkID {
			network, _ := p.placeOf(device)
			return network
		}
	}
	// A ramp of whole periods spreads what the devices repeat evenly over time.
	crowd.Ramp = (time.Duration(len(p.identities)) * time.Second / startsPerSecond).Truncate(period) + period
	if a := r.result.Arrival; a != nil {
		crowd.Ramp = time.Duration(len(p.identities)) * time.Second / time.Duration(a.Starts)
	}
	run := crowdRun{mixRun: r}
	run.swarm, err = swarm.Start(ctx, crowd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, run.swarm.Stop()) }()
	if r.result.Arrival != nil {
		return run.measureArrival(ctx)
	}
	if err := run.attach(ctx); err != nil {
		return err
	}
	if err := run.settle(ctx, earliest); err != nil {
		return err
	}
	if err := run.measure(ctx); err != nil {
		return err
	}
	if r.c.mesh != 0 {
		if err := run.measureMesh(ctx); err != nil {
			return err
		}
	}
	if r.c.kill == "" || len(r.members) == 1 {
		return nil
	}
	return run.kill(ctx)
}

// keepAtFirst turns steering off, and returns an older planet that has only the first member.
func (l *lab) keepAtFirst(ctx context.Context, planet vl1.World) (*vl1.World, error) {
	planet.Timestamp--
	planet.Roots = []vl1.Root{{Identity: planet.Roots[0].Identity, Endpoints: []netip.AddrPort{l.root.UDP}}}
	a := admin.NewClient(l.root.Socket())
	defer a.Close()
	_, err := a.SetSetting(ctx, "steering", "off")
	return &planet, err
}

// planetOfAll waits until the planet has an endpoint of each member.
func (l *lab) planetOfAll(ctx context.Context) (planet *vl1.World, err error) {
	ctx, cancel := context.WithTimeout(ctx, stalledAfter)
	defer cancel()
	if !wait.Until(ctx, 100*time.Millisecond, func() bool {
		planet, err = l.planet()
		return err == nil && len(planet.Roots[0].Endpoints) == len(l.members)
	}) {
		return nil, fmt.Errorf("the planet does not list all members: %w\n%s", cmp.Or(err, ctx.Err()), l.root.Process().Output())
	}
	return planet, nil
}

// attach waits until all devices are served, and have their configurations.
func (r crowdRun) attach(ctx context.Context) error {
	began := time.Now()
	fewest, advanced := r.result.Devices, began
	for wait.For(ctx, tickEvery) {
		s := r.swarm.Status()
		waiting := max(s.Unserved, s.Unconfigured)
		if waiting < fewest {
			fewest, advanced = waiting, time.Now()
		}
		switch {
		case s.Lag > maxLag:
			return errors.New(swarm.Overload(s.Lag, s.Overflowed))
		case waiting == 0:
			r.report("all devices are served after %.0f s", time.Since(began).Seconds())
			return nil
		case time.Since(advanced) > stalledAfter:
			return fmt.Errorf("%d devices get no answer: use fewer clients%s", waiting, r.server().output())
		}
		r.report("%d devices wait, and the load lags by %.2f s", waiting, s.Lag.Seconds())
	}
	return ctx.Err()
}

// settle waits until no device is moved, and none gets a standby, but at least until a time.
func (r crowdRun) settle(ctx context.Context, earliest time.Time) error {
	var before sample
	for began := time.Now(); time.Since(began) < calmWithin; {
		now, err := r.sample(ctx)
		if err != nil {
			return err
		}
		few := max(float64(r.result.Devices)/1000, 3)
		if now.sessions-before.sessions <= few && float64(now.Redirects-before.Redirects) <= few && now.at.After(earliest) {
			return nil
		}
		r.report("settling: %.0f sessions, %d redirects so far", now.sessions, now.Redirects)
		before = now
		if !wait.For(ctx, settleFor) {
			return ctx.Err()
		}
	}
	r.report("the cluster still moves devices or makes standbys after %v; the figures include that work", calmWithin)
	return nil
}

// sample is the state of the devices, and sums over all members.
type sample struct {
	swarm.Status
	at                            time.Time
	cpu                           time.Duration
	memory                        int64
	link, sessions, subscriptions float64
}

func (r crowdRun) sample(ctx context.Context) (sample, error) {
	s := sample{Status: r.swarm.Status(), at: time.Now()}
	for _, m := range r.members {
		cpu, errCPU := procs.CPU(m.Process().PID())
		memory, errMemory := resident(m.Process().PID())
		metrics, errMetrics := m.Metrics(ctx)
		if err := errors.Join(errCPU, errMemory, errMetrics); err != nil {
			return s, fmt.Errorf("%w\n%s", err, m.Process().Output())
		}
		s.cpu += cpu
		s.memory += memory
		sums := map[string]*float64{"rootd_sessions": &s.sessions, "rootd_multicast_subscriptions": &s.subscriptions}
		if len(r.members) > 1 {
			sums[`rootd_link_datagrams_total{what="sent"}`] = &s.link
		}
		for name, sum := range sums {
			value, err := metrics.Value(name)
			if err != nil {
				return s, err
			}
			*sum += value
		}
	}
	return s, nil
}

func (r crowdRun) measure(ctx context.Context) error {
	before, err := r.sample(ctx)
	if err != nil {
		return err
	}
	if !wait.For(ctx, r.c.mix) {
		return ctx.Err()
	}
	after, err := r.sample(ctx)
	if err != nil {
		return err
	}
	result, d, devices := r.result, after.at.Sub(before.at), float64(r.result.Devices)
	between := func(from, to swarm.Traffic) traffic {
		return traffic{packets: int(to.Packets - from.Packets), bytes: int(to.Bytes - from.Bytes)}
	}
	r.fill(d, after.cpu-before.cpu, after.memory, between(before.ToRoots, after.ToRoots), between(before.FromRoots, after.FromRoots))
	result.Unserved, result.Lag = after.Unserved, after.Lag.Seconds()
	result.Overload = swarm.Overload(after.Lag, after.Overflowed-before.Overflowed)
	if len(r.members) > 1 {
		result.Cluster = &clusterResult{
			Members: len(r.members), LinkDatagrams: (after.link - before.link) / devices / d.Minutes(),
			Sessions: after.sessions / devices, Subscriptions: after.subscriptions / devices,
		}
	}
	return nil
}

// kill kills a member, and watches until all devices are served again.
func (r crowdRun) kill(ctx context.Context) error {
	before := r.swarm.Status()
	victim, err := r.victim(ctx, before.Clients)
	if err != nil {
		return err
	}
	epochsBefore, err := r.epochsOfSurvivors(ctx, victim)
	if err != nil {
		return err
	}
	r.report("killing the member at %v, which has %d devices", victim.UDP, before.Clients[victim.UDP])
	if err := r.swarm.Fail([]netip.AddrPort{victim.UDP}, func() error { victim.Kill(); return nil }); err != nil {
		return err
	}
	recovery, after, err := r.watchRecovery(ctx)
	if err != nil {
		return err
	}
	r.result.Cluster.Recovery, r.result.Unserved = recovery, after.Unserved
	r.result.Cluster.Resets = after.Resets - before.Resets
	r.result.Overload = cmp.Or(r.result.Overload, swarm.Overload(after.Lag, after.Overflowed-before.Overflowed))
	epochs, err := r.epochsOfSurvivors(ctx, victim)
	r.result.Cluster.EndedEpochs = epochs - epochsBefore
	return errors.Join(err, r.refuseLateMesh())
}

// watchRecovery waits until every device has a live path, or until -watch has passed. The status has the longest lag of that time.
func (r crowdRun) watchRecovery(ctx context.Context) (*swarm.Recovery, swarm.Status, error) {
	var lag time.Duration
	for second := 1; wait.For(ctx, time.Second); second++ {
		recovery := r.swarm.Recovery()
		if second%reportEvery == 0 {
			r.report("%d devices wait after %.0f s", recovery.Waiting, recovery.Watched)
		}
		// The survivors may lose their own devices. That shows only when their paths have been silent for long enough.
		mayBeOver := recovery.Waiting == 0 && recovery.Watched > (pathAlive+tickEvery).Seconds()
		isTimeUp := recovery.Watched >= r.c.watch.Seconds()
		if !mayBeOver && !isTimeUp {
			continue
		}
		status := r.swarm.Status()
		lag = max(lag, status.Lag)
		if status.Unserved == 0 || isTimeUp {
			status.Lag = lag
			return recovery, status, nil
		}
		r.report("%d devices have no live path after %.0f s", status.Unserved, recovery.Watched)
	}
	return nil, swarm.Status{}, ctx.Err()
}

// judgeFailovers returns an error if the first cluster among the subjects has left devices out after a kill. That is this build.
func judgeFailovers(results []*mixResult, subjects []subject) error {
	own := slices.IndexFunc(subjects, func(s subject) bool { return s.members > 1 })
	var errs []error
	for _, r := range results {
		if r.Cluster == nil || r.Cluster.Recovery == nil || r.Server != subjects[own].name {
			continue
		}
		if out := max(r.Cluster.Recovery.Waiting, r.Unserved); out > 0 {
			errs = append(errs, fmt.Errorf("%s: %d devices were not served %.0f s after the kill", r.Mix, out, r.Cluster.Recovery.Watched))
		}
	}
	return errors.Join(errs...)
}

// epochsOfSurvivors returns the sum of the epochs of all members but one.
func (r crowdRun) epochsOfSurvivors(ctx context.Context, victim *procs.Member) (sum int, err error) {
	survivor := r.members[slices.IndexFunc(r.members, func(m *procs.Member) bool { return m != victim })]
	a := admin.NewClient(survivor.Socket())
	defer a.Close()
	list, err := a.Members(ctx)
	if err != nil {
		return 0, fmt.Errorf("read the epochs of the members: %w", err)
	}
	for _, m := range list.Members {
		if !slices.Contains(m.Endpoints, victim.UDP) {
			sum += int(m.Epoch)
		}
	}
	return sum, nil
}

func (r crowdRun) victim(ctx context.Context, devices map[netip.AddrPort]int) (*procs.Member, error) {
	if r.c.kill == killLargest {
		return slices.MaxFunc(r.members, func(a, b *procs.Member) int { return cmp.Compare(devices[a.UDP], devices[b.UDP]) }), nil
	}
	a := admin.NewClient(r.root.Socket())
	defer a.Close()
	list, err := a.Members(ctx)
	if err != nil {
		return nil, err
	}
	for _, listed := range list.Members {
		for _, m := range r.members {
			if listed.Role == admin.RoleLeader && slices.Contains(listed.Endpoints, m.UDP) {
				return m, nil
			}
		}
	}
	return nil, errors.New("the cluster has no leader to kill: use fewer clients, or an idle machine")
}

// compare fills in the ratios to a single member.
func (r *mixResult) compare(alone *mixResult) {
	r.Cluster.CPUToAlone = r.Cores / alone.Cores
	r.Cluster.MemoryToAlone = float64(r.MemoryOfDevice) / float64(max(alone.MemoryOfDevice, 1))
}

func printClusters(stdout io.Writer, results []*mixResult) error {
	results = slices.DeleteFunc(slices.Clone(results), func(r *mixResult) bool { return r.Cluster == nil })
	if len(results) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nMIX\tSERVER\tCPU ÷ ALONE\tMEMORY ÷ ALONE\tDATAGRAMS A MINUTE BETWEEN MEMBERS\tSESSIONS\tSUBSCRIPTIONS")
	for _, r := range results {
		c := r.Cluster
		ratios := "-\t-"
		if c.CPUToAlone != 0 {
			ratios = fmt.Sprintf("%.2f\t%.2f", c.CPUToAlone, c.MemoryToAlone)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%.2f\t%.2f\t%.1f\n", r.Mix, r.Server, ratios, c.LinkDatagrams, c.Sessions, c.Subscriptions)
	}
	fmt.Fprintln(w, "\nThe figures are those of one device, at all members together. With a standby, a device has two sessions.")
	for _, r := range results {
		if r.Cluster.Recovery != nil {
			fmt.Fprintf(w, "%s, %s, after the kill: %v; %d resets; the survivors ended %d epochs\n",
				r.Mix, r.Server, r.Cluster.Recovery, r.Cluster.Resets, r.Cluster.EndedEpochs)
		}
	}
	return w.Flush()
}
