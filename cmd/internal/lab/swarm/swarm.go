package swarm

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Swarm is all clients of a run on real sockets.
type Swarm struct {
	cfg     *config
	shards  []*shard
	traffic traffic
	trace   *trace // nil: none

	running errgroup.Group
	cancel  context.CancelFunc
}

// newSwarm opens the sockets and creates the clients. Nothing is sent before run.
func newSwarm(cfg *config, ids []*vl1.SecretIdentity) (s *Swarm, err error) {
	s = &Swarm{cfg: cfg}
	defer func() {
		if err != nil {
			s.close()
			_ = s.trace.close()
		}
	}()
	s.traffic = traffic{
		configs: cfg.configs, join: cfg.join, rejoin: cfg.joinEvery.Milliseconds(), renews: cfg.renews,
		isMesh: cfg.mesh != 0, fresh: uint32(cfg.fresh), size: max(cfg.frameSize, bulkSize), start: time.Now(),
	}
	for _, r := range cfg.planet.Roots {
		s.traffic.roots = append(s.traffic.roots, r.Identity.Address)
	}
	if s.trace, err = newTrace(cfg.trace); err != nil {
		return s, err
	}
	if err := s.open(); err != nil {
		return s, err
	}
	agreed, err := cfg.agree(ids)
	if err != nil {
		return s, err
	}
	sockets := [2]int{cfg.perNode, 0}
	if cfg.v6() {
		sockets = [2]int{0, cfg.perNode}
	}
	r := rand.New(rand.NewPCG(cfg.seed, 1))
	members := make([]*member, 0, cfg.clients)
	run := uint64(time.Now().UnixMilli()) // packet IDs of an earlier run would be replays to the root
	meshes := meshNetworks{}
	for i := range cfg.clients {
		network := vl2.NetworkID(cfg.network)
		if cfg.networkOf != nil {
			network = cfg.networkOf(i)
		}
		o := client.Options{
			Family: cfg.mix[i%len(cfg.mix)], Identity: ids[i], Planet: cmp.Or(cfg.ownPlanet, cfg.planet), Seed: cfg.seed ^ run, Sockets: sockets,
			Networks: []uint64{uint64(network)}, Subscribes: cfg.join, AllowLoopback: cfg.loopback, Jitter: 60,
			Repeats: cfg.fresh > 1, Agreed: agreed[i],
		}
		if cfg.mesh != 0 {
			o.Repeats = false
			o = mesh.Options(o)
		}
		c, err := client.New(o)
		if err != nil {
			return s, err
		}
		sh := s.shards[i%len(s.shards)]
		m := &member{c: c, opts: o, network: network, nat: sh.newNAT(cfg.nats[i%len(cfg.nats)], cfg.natTimeout)}
		m.flow = cfg.flowOf(i, ids)
		if cfg.mesh != 0 {
			m.host = meshes.of(network, cfg.mesh).Add(c.Address(), i, cfg.seed)
		}
		members = append(members, m)
	}
	now := time.Now().UnixMilli() // making many clients takes seconds, which must not shorten the ramp
	for i, m := range members {
		s.shards[i%len(s.shards)].add(m, now+r.Int64N(max(cfg.ramp.Milliseconds(), 1)))
	}
	return s, nil
}

// flowOf returns what a client sends.
func (c *config) flowOf(i int, ids []*vl1.SecretIdentity) flow {
	to, isActive := ids[partner(i, c.clients)].Address, c.active == 0 || i < c.active
	switch {
	case c.mesh != 0:
		return flow{every: mesh.TickEvery, isPassive: !isActive}
	case i < c.bulk:
		return flow{to: to, every: time.Duration(float64(time.Second) / c.bulkRate), size: bulkSize}
	case c.frameEvery > 0 && isActive && to != ids[i].Address:
		return flow{to: to, every: c.frameEvery, size: c.frameSize}
	}
	return flow{}
}

// agree returns for each client the keys of the roots, and of those with which it exchanges frames. Real devices have a processor each.
// In a swarm, their key agreements would delay all packets, and that would look like the fault of the root.
func (c *config) agree(ids []*vl1.SecretIdentity) ([][]client.AgreedKey, error) {
	agreed := make([][]client.AgreedKey, c.clients)
	for _, root := range c.planet.Roots {
		var last lastAgreement
		for i := range agreed {
			key, err := last.agree(ids[i], &root.Identity)
			if err != nil {
				return nil, err
			}
			agreed[i] = append(agreed[i], client.AgreedKey{Peer: root.Identity.Address, Key: key})
		}
	}
	if c.configs || c.frameEvery == 0 || c.mesh != 0 {
		return agreed, nil
	}
	var last lastAgreement
	for from := range cmp.Or(c.active, c.clients) {
		to := partner(from, c.clients)
		key, err := last.agree(ids[from], &ids[to].Identity)
		if err != nil {
			return nil, err
		}
		agreed[from] = append(agreed[from], client.AgreedKey{Peer: ids[to].Address, Key: key})
		agreed[to] = append(agreed[to], client.AgreedKey{Peer: ids[from].Address, Key: key})
	}
	return agreed, nil
}

// lastAgreement saves the work for clients that share one key pair, as those of a benchmark do.
type lastAgreement struct {
	between [2]vl1.PublicKey
	key     vl1.Key
}

func (l *lastAgreement) agree(own *vl1.SecretIdentity, other *vl1.Identity) (_ vl1.Key, err error) {
	if between := [2]vl1.PublicKey{own.Key, other.Key}; between != l.between {
		l.between = between
		l.key, err = own.Agree(&other.Key)
	}
	return l.key, err
}

// partner returns the client that client i of n sends to. The stride puts partners into different shards.
func partner(i, n int) int { return (i + n/2 + 1) % n }

func (s *Swarm) open() error {
	var roots []netip.Addr
	for _, r := range s.cfg.planet.Roots {
		for _, e := range r.Endpoints {
			roots = append(roots, e.Addr())
		}
	}
	var sources []*source
	for _, p := range s.cfg.source {
		sources = append(sources, &source{prefix: p})
	}
	for range s.cfg.shards {
		conns, err := openPorts(s.cfg.ports/s.cfg.shards, s.cfg.v6())
		if err != nil {
			return err
		}
		sh := newShard(conns, time.Now())
		sh.roots, sh.relay, sh.sources = roots, s.cfg.relay, sources
		sh.traffic, sh.trace = &s.traffic, s.trace
		sh.frame = make([]byte, s.traffic.size)
		s.shards = append(s.shards, sh)
	}
	return nil
}

func (s *Swarm) close() {
	for _, sh := range s.shards {
		closeAll(sh.conns)
	}
}

// start starts the shards. They run until Stop, which ends the returned context.
func (s *Swarm) start(ctx context.Context) (live context.Context) {
	live, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	for _, sh := range s.shards {
		s.running.Go(func() error { return sh.run(live, s.cfg.poll) })
	}
	return live
}

// Stop ends the clients, and returns the first error of the run.
func (s *Swarm) Stop() error {
	s.cancel()
	s.close()
	return errors.Join(s.running.Wait(), s.trace.close())
}

// run runs the ramp and the warm-up, then the measured time, then waits for packets in flight. The end of ctx ends the measured time early.
func (s *Swarm) run(ctx context.Context, each func(now time.Duration, c *counters)) (*Report, error) {
	live := s.start(ctx)
	begin := time.Now()
	s.wait(ctx, max(s.cfg.ramp+s.cfg.warmup, time.Millisecond), begin, each)
	s.Measure()
	measured := time.Now()
	stopProfile, err := startProfile(s.cfg.profile)
	if err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	cpu := startMeter(s.cfg.pid)
	for _, a := range s.cfg.script {
		s.running.Go(func() error { return s.later(live, a) })
	}
	s.wait(ctx, s.cfg.duration, begin, each)
	seconds := time.Since(measured).Seconds()
	swarmCPU, rootCPU := cpu()
	stopProfile()
	s.phase(func(t *traffic) { t.stop = true })
	wait.For(live, s.traffic.inFlight())
	status, recovery := s.Status(), s.Recovery()
	err = s.Stop()

	r := &Report{Clients: s.cfg.clients, Seconds: seconds, SwarmCPU: swarmCPU, RootCPU: rootCPU, Families: make(map[string]int), NATs: make(map[string]int)}
	var stats []client.Stats
	now := time.Now().UnixMilli()
	for _, sh := range s.shards {
		stats = append(stats, sh.retired...)
		for _, m := range sh.members {
			stats = append(stats, m.c.Stats(now))
			r.Families[m.c.Family().Name]++
			if m.nat != nil {
				r.NATs[m.nat.Kind.String()]++
			}
			if m.online {
				r.Online++
			}
		}
	}
	r.Unserved, r.Overflowed, r.Recovery = status.Unserved, status.Overflowed, recovery
	r.fill(s.totals(), stats)
	if s.traffic.isMesh && r.Overload != "" {
		return nil, errors.Join(err, errors.New(r.Overload))
	}
	return r, err
}

// Measure begins to count frames, or the requests of a mesh.
func (s *Swarm) Measure() {
	s.phase(func(t *traffic) {
		t.measure, t.isHeld = true, false
		t.measureMs, t.measureEndMs = time.Now().UnixMilli()+1, math.MaxInt64
	})
}

func (s *Swarm) totals() *counters {
	var all counters
	s.eachShard(func(sh *shard) { all.merge(&sh.count) })
	return &all
}

// eachShard calls f for one shard after the other, with its lock held and its clock set.
func (s *Swarm) eachShard(f func(*shard)) {
	for _, sh := range s.shards {
		sh.mu.Lock()
		sh.now()
		f(sh)
		sh.mu.Unlock()
	}
}

// phase changes what all shards do, with all of their locks held.
func (s *Swarm) phase(change func(*traffic)) {
	for _, sh := range s.shards {
		sh.mu.Lock()
		defer sh.mu.Unlock()
	}
	change(&s.traffic)
}

// wait calls each once a second for the duration d, or until ctx ends if d is 0.
func (s *Swarm) wait(ctx context.Context, d time.Duration, begin time.Time, each func(time.Duration, *counters)) {
	var end <-chan time.Time
	if d > 0 {
		end = time.After(d)
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-end:
			return
		case <-tick.C:
			each(time.Since(begin), s.totals())
		}
	}
}
