package world

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/daemon"
	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
)

// trial is a world for the faults of package faults.
type trial struct {
	*faults.Trial
	plan  *scenario.Plan
	fleet *twoRoots
	ctx   context.Context
	out   io.Writer

	servers []*server
	nodes   []*node
	crowd   *crowd // nil: none
	trace   *trace // nil: none

	// The lock of the trial guards these.
	sites  []*site           // of the homes, by their numbers
	inLANs map[lanPort]*site // which of the homes behind one router has a port
}

// lanPort is a port of a router that several homes share.
type lanPort struct {
	firstHome int
	port      uint16
}

// site is where a machine is, for each address family.
type site struct {
	machine *faults.Machine
	places  [2]labnet.Place
	server  *server // nil for a device
	node    *node   // nil for a server, and in the crowd
}

// server is a member of a trial.
type server struct {
	*faults.Member
	root       int // as in world.hostAt
	number     int
	site       site
	host       *host
	firstEpoch uint16 // before any device has started
	resets     resetCount

	// The lock of the trial guards these.
	isFrozen bool
}

const relayPort = 443

// inTrial runs f when all devices reach each other. The steps are printed to out.
func inTrial(t *testing.T, s scenario.Scenario, out io.Writer, f func(*trial)) {
	t.Helper()
	plan, err := s.Plan()
	if err != nil {
		t.Fatal(err)
	}
	tr := &trial{plan: plan, out: out, inLANs: map[lanPort]*site{}}
	tr.Trial = faults.New(faults.Options{Seed: s.Seed, Machines: machines{tr}, Wait: plan.Wait, Log: out, Diary: out, Changed: tr.noteChange})
	withTwoRoots(t, s.Seed, tr.connect, func(fleet *twoRoots) {
		ctx, cancel := context.WithCancel(fleet.Context())
		defer cancel()
		tr.fleet, tr.ctx = fleet, ctx
		defer fleet.homes.Stop()
		tr.startServers()
		tr.startDevices()
		f(tr)
		for _, w := range fleet.clusters() {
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
	e.tcp.SetObserver(func(from, to netip.AddrPort, segment []byte) {
		e.digest.addPacket(from, to, segment)
		tr.observeSegment(from, to, segment)
	})
}

// configure gives a member what a server with the cores of the scenario has by default.
func (tr *trial) configure(h *host, cfg *daemon.Config) {
	const memoryOfACore = 2 << 30
	processors := int(math.Ceil(tr.plan.Cores))
	if h.cores == nil {
		h.cores, h.memory = cores.New(tr.plan.Cores), uint64(processors)*memoryOfACore
	}
	cfg.UDP.Workers, cfg.Limits.ValidationWorkers = processors, max(1, processors/2)
	if h.router != nil { // it stands in front of one socket
		cfg.UDP.Workers = 1
	}
	cfg.TCP.Listen = []netip.AddrPort{netip.AddrPortFrom(h.v4, relayPort)}
}

// startServers starts the clusters. The first one controls the network: Alice, or the server at home.
func (tr *trial) startServers() {
	fleet := tr.fleet
	var cities [2][]int
	for _, plan := range tr.plan.Members {
		w := fleet.world
		if plan.Cluster == faults.Bob || plan.Cluster == faults.Foreign {
			w = fleet.bob
		}
		w.name, w.initial, w.predicts, w.hidesLogs = plan.Cluster, plan.Cluster[:1], true, true
		cities[w.number] = append(cities[w.number], 0)
		s := &server{Member: tr.AddMember(plan), root: w.number, number: len(cities[w.number])}
		s.site = site{machine: &s.Machine, places: [2]labnet.Place{plan.Place, plan.Place}, server: s}
		tr.servers = append(tr.servers, s)
	}
	switch {
	case fleet.name == faults.Home:
		fleet.settleAsGuest()
	case fleet.bob.name == faults.Foreign:
		fleet.settleBesideForeignRoot(cities[0])
	default:
		fleet.settleIn(cities[0], cities[1])
	}
	for _, s := range tr.servers {
		h := fleet.clusters()[s.root].hosts[s.number-1]
		s.firstEpoch = h.running().Cluster.Epoch()
		tr.Change(func() { s.host, s.State.Down = h, false })
	}
	for _, w := range fleet.clusters() {
		w.ending.Go(func() { w.watch(tr.ctx) })
	}
}

func (tr *trial) startDevices() {
	const patience, warmUp = 90 * time.Second, 15 * time.Second // the first HELLOs of a new client would hide a fault
	tr.addNodes()
	tr.addCrowd()
	if tr.plan.Device != "" && tr.trace == nil {
		tr.fleet.Fatalf("there is no device %q: name one of the list above, or crowd1 to crowd%d", tr.plan.Device, tr.plan.Crowd)
	}
	tr.startNodes()
	tr.startCrowd()
	if err := tr.RecoverDevices(tr.ctx, patience); err != nil {
		tr.fleet.Fatal(err)
	}
	time.Sleep(warmUp)
	tr.NoteUsualReports(tr.ctx)
}

// run tells the story, or deals the faults of the seed.
func (tr *trial) run() {
	if tr.plan.Story != "" {
		tr.tellStory()
		return
	}
	history, err := tr.plan.History()
	tr.fleet.must(err)
	for _, f := range history {
		tr.fleet.must(tr.Deal(tr.ctx, f))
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

func (tr *trial) printf(format string, args ...any) {
	fmt.Fprintf(tr.out, "%s %s\n", time.Now().Format(faults.ClockFormat), fmt.Sprintf(format, args...))
}
