package world

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/daemon"
	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// trial is a world for the faults of package faults.
type trial struct {
	*faults.Trial
	scenario scenario.Scenario
	fleet    *twoRoots
	ctx      context.Context
	out      io.Writer

	servers []*server
	sites   []site // of the homes, by their numbers
	nodes   []*node
	crowd   *crowd // nil: none
	story   *story // nil: none
}

// site is where a machine is, for each address family.
type site struct {
	machine *faults.Machine
	places  [2]labnet.Place
	server  *server // nil for a device
}

// server is a member of a trial.
type server struct {
	*faults.Member
	site       site
	host       *host
	firstEpoch uint16 // before any device has started

	// The lock of the trial guards these.
	started    time.Time
	isFrozen   bool
	isStopping bool
}

const relayPort = 443

// inTrial runs f when all devices reach each other. The steps are printed to out.
func inTrial(t *testing.T, s scenario.Scenario, out io.Writer, f func(*trial)) {
	t.Helper()
	tr := &trial{scenario: s, out: out}
	withTwoRoots(t, s.Seed, tr.connect, func(fleet *twoRoots) {
		ctx, cancel := context.WithCancel(fleet.Context())
		defer cancel()
		tr.fleet, tr.ctx = fleet, ctx
		tr.Trial = faults.New(faults.Options{Seed: s.Seed, Machines: machines{tr}, Wait: s.Wait, Log: out, Diary: out, Changed: tr.cutStreams})
		defer fleet.homes.Stop()
		tr.startServers()
		tr.startDevices()
		f(tr)
		for _, w := range []*world{fleet.world, fleet.bob} {
			w.checker.mu.Lock()
			for _, text := range w.checker.wrong {
				w.Error(text)
			}
			w.checker.mu.Unlock()
		}
	})
}

// connect lets the trial decide about all packets. Its addresses are global ones, which clients treat otherwise than private ones.
func (tr *trial) connect(e *earth) {
	e.firstOctet, e.firstHextet = 45, 0x2a00
	e.configure = tr.configure
	e.setFate(tr.fate)
	e.tcp.SetDelay(tr.segmentDelay)
}

// configure gives a member what a server with the cores of the scenario has by default.
func (tr *trial) configure(h *host, cfg *daemon.Config) {
	const memoryOfACore = 2 << 30
	processors := int(math.Ceil(tr.scenario.Cores))
	if h.cores == nil {
		h.cores, h.memory = cores.New(tr.scenario.Cores), uint64(processors)*memoryOfACore
	}
	cfg.UDP.Workers, cfg.Limits.ValidationWorkers = processors, max(1, processors/2)
	cfg.TCP.Listen = []netip.AddrPort{netip.AddrPortFrom(h.v4, relayPort)}
}

func (tr *trial) startServers() {
	fleet := tr.fleet
	worlds := map[string]*world{faults.Alice: fleet.world, faults.Bob: fleet.bob}
	cities := map[string][]int{}
	for _, plan := range faults.MemberPlans() {
		if w := worlds[plan.Cluster]; w != nil {
			w.initial, w.predicts, w.hidesLogs = plan.Cluster[:1], true, true
			cities[plan.Cluster] = append(cities[plan.Cluster], 0)
			s := &server{Member: tr.AddMember(plan)}
			s.site = site{machine: &s.Machine, places: [2]labnet.Place{plan.Place, plan.Place}, server: s}
			tr.servers = append(tr.servers, s)
		}
	}
	fleet.settleIn(cities[faults.Alice], cities[faults.Bob])
	for i, h := range slices.Concat(fleet.hosts, fleet.bob.hosts) {
		tr.servers[i].firstEpoch = h.running().Cluster.Epoch()
		tr.Change(func() { tr.servers[i].host, tr.servers[i].State.Down = h, false })
	}
	for _, w := range worlds {
		w.ending.Go(func() { w.watch(tr.ctx) })
	}
}

func (tr *trial) startDevices() {
	const patience, warmUp = 90 * time.Second, 15 * time.Second // the first HELLOs of a new client would hide a fault
	tr.addNodes()
	tr.addCrowd()
	if tr.scenario.Device != "" && tr.story == nil {
		tr.fleet.Fatalf("there is no device %q: name one of the list above, or crowd1 to crowd%d", tr.scenario.Device, tr.scenario.Crowd)
	}
	tr.startNodes()
	tr.startCrowd()
	if err := tr.RecoverDevices(tr.ctx, patience); err != nil {
		tr.fleet.Fatal(err)
	}
	time.Sleep(warmUp)
	tr.NoteUsualReports(tr.ctx)
}

func (tr *trial) dealAll() {
	history, err := tr.scenario.History()
	if err != nil {
		tr.fleet.Fatal(err)
	}
	for _, f := range history {
		if err := tr.Deal(tr.ctx, f); err != nil {
			tr.fleet.Fatal(err)
		}
	}
}

func (tr *trial) writeSteps(file string) {
	steps, err := json.Marshal(tr.Steps)
	if err == nil {
		err = os.WriteFile(file, steps, 0o600)
	}
	if err != nil {
		tr.fleet.Error(err)
	}
}

// siteOf returns the site that has an address, or nil. It computes, because a crowd asks twice for each packet. The caller holds the lock.
func (tr *trial) siteOf(a netip.Addr) *site {
	if number, isHome := homes.Number(a); isHome {
		if number >= len(tr.sites) {
			return nil
		}
		return &tr.sites[number]
	}
	b := a.As16() // see world.hostAt
	root, n := int(b[12]), int(b[13])
	if a.Is4() {
		root, n = int(b[13])/100, int(b[14])
	}
	if i := root*len(tr.servers)/2 + n - 1; n > 0 && i < len(tr.servers) {
		return &tr.servers[i].site
	}
	return nil
}

// delayTo is in whole milliseconds, so that a reader gets a batch and not each datagram of a crowd on its own.
func (s *site) delayTo(to *site, family netip.Addr) time.Duration {
	i := 0
	if family.Is6() {
		i = 1
	}
	return s.places[i].Delay(to.places[i]).Round(time.Millisecond)
}

func (tr *trial) fate(from, to netip.AddrPort, datagram []byte) udptest.Fate {
	tr.Lock()
	defer tr.Unlock()
	a, b := tr.siteOf(from.Addr()), tr.siteOf(to.Addr())
	if a == nil || b == nil {
		return udptest.Fate{Drop: true}
	}
	if b.server != nil {
		tr.noteRelay(from.Addr(), b.server, datagram)
	}
	queued, arrives := tr.Pass(&faults.Packet{From: a.machine, To: b.machine, Source: from, Destination: to, UDP: true})
	return udptest.Fate{Drop: !arrives, Delay: a.delayTo(b, to.Addr()) + queued}
}

func (tr *trial) segmentDelay(from, to netip.Addr) time.Duration {
	e := tr.fleet.earth
	tr.Lock()
	a, b := tr.siteOf(from), tr.siteOf(to)
	loss, queued := tr.Weather(a.machine, b.machine)
	tr.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.withRetransmissions(a.delayTo(b, to)+queued, loss)
}

// cutStreams applies the faults to TCP.
func (tr *trial) cutStreams() {
	type end struct {
		address netip.Addr
		machine *faults.Machine
		isDown  bool
	}
	var servers, devices []end
	for _, n := range tr.nodes {
		if n.Relay != "" {
			devices = append(devices, end{address: n.home.PublicIPv4(), machine: &n.Machine})
		}
	}
	tr.Lock()
	for _, s := range tr.servers {
		if s.host != nil {
			servers = append(servers, end{s.host.v4, &s.Machine, s.isFrozen})
		}
	}
	var cuts, heals [][2]netip.Addr
	for _, a := range servers {
		for _, b := range slices.Concat(servers, devices) {
			// A real connection outlasts the sleep of a device, and one in memory would end after 15 s.
			isAsleep := slices.ContainsFunc(tr.nodes, func(n *node) bool { return &n.Machine == b.machine && n.isAsleep })
			if a.isDown || b.isDown || (!tr.Connected(a.machine, b.machine) && !isAsleep) {
				cuts = append(cuts, [2]netip.Addr{a.address, b.address}, [2]netip.Addr{b.address, a.address})
			} else {
				heals = append(heals, [2]netip.Addr{a.address, b.address}, [2]netip.Addr{b.address, a.address})
			}
		}
	}
	tr.Unlock()
	for _, link := range cuts {
		tr.fleet.tcp.Cut(link[0], link[1])
	}
	for _, link := range heals {
		tr.fleet.tcp.Heal(link[0], link[1])
	}
}

func (tr *trial) printf(format string, args ...any) {
	fmt.Fprintf(tr.out, "%s %s\n", time.Now().Format(faults.ClockFormat), fmt.Sprintf(format, args...))
}
