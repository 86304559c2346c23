package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/challenge"
	"github.com/rootd/rootd/cmd/internal/changes"
	"github.com/rootd/rootd/cmd/internal/enroll"
	"github.com/rootd/rootd/cmd/internal/geodb"
	"github.com/rootd/rootd/cmd/internal/histories"
	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/cmd/internal/host/heap"
	"github.com/rootd/rootd/cmd/internal/host/webport"
	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/cmd/internal/portal"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/support"
	"github.com/rootd/rootd/cmd/internal/upgrade"
	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/cmd/internal/upstream"
	"github.com/rootd/rootd/cmd/internal/webhook"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/packetpath/steering"
	"github.com/rootd/rootd/packetpath/tcprelay"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/console"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1/probe"
	"github.com/rootd/rootd/transport/wait"
)

// member is a running rootd: all packages, connected according to the configuration.
type member struct {
	cfg       *Config
	platform  *cluster.Platform
	log       *slog.Logger
	started   time.Time
	notify    *notifier
	spare     *spare // nil in tests, where members share a process
	prober    *probe.Prober
	outgoing  http.RoundTripper  // of webhooks; nil: the usual one
	publicDNS challenge.Resolver // nil: that of the system

	process     *handover.Process       // nil in tests, where members share one
	succession  Succession              // nil: no process can take over
	predecessor *handover.Channel       // to the process that this one replaces; nil: none
	serves      chan struct{}           // closed when this process reads from the sockets
	release     context.CancelCauseFunc // ends [member.serve]
	replacement *replacement            // set before release, if another process takes over

	otherProcess abilities // of the predecessor, and later of the successor

	addresses *ownAddresses // nil in tests, where members share a machine
	sockets   *packetpath.Sockets
	further   []netip.AddrPort // addresses of sockets in addition to those in listen
	dropped   droppedPorts
	http      net.Listener   // nil: none
	ports     *cluster.Ports // nil: none
	admin     net.Listener
	web       net.Listener    // of the web console; nil: none
	proxy     net.Listener    // for a web server in front of the public pages; nil: none
	links     *links          // nil: none
	frontends []net.Listener  // of the HTTP API for front ends
	tcp       *tcprelay.Relay // nil: none
	dir       *datadir.Dir

	webServer  *webport.Note // nil: rootd does not leave port 443 to one
	tcpFailure error         // why addresses of tcp.listen are missing

	cluster  *cluster.Cluster
	root     *packetpath.Root
	reporter *steering.Reporter
	steering *steering.Steering
	backups  *agent.Server
	copies   *backup.Service
	fleet    *partner.Fleet
	geo      *geodb.Keeper
	restores *restore.Live
	express  *express.Lane // nil: none
	networks *controller.Controller
	services *services.Services
	forwards *forward.Forwarder
	names    *names.Names
	upstream *upstream.Node
	hasMoons bool
	webhooks *webhook.Service
	returns  *enroll.Returns
	logins   *console.Logins
	rates    packetpath.Rates
	upgrades *upgrade.Agent // nil: this process cannot be replaced

	challenges *challenge.Service
	histories  *histories.Service
	support    *support.Collector // set before the admin API is served
	recent     *support.Log

	portal atomic.Pointer[portal.Portal] // the relay and the console accept connections before it is there

	unreadable     records.Checker
	startProblems  []problem.Problem        // of the configuration and the machine, as they were at the start
	stagedProblems func() []problem.Problem // nil except in tests: problems whose cause a test cannot make

	draining chan<- struct{} // gets a value while a stop hands off devices; may be nil

	listenBriefly udp.ListenFunc // opens sockets that a successor does not inherit
	relayPorts    relayPorts

	notExpress atomic.Pointer[string] // why relay.express does not work; nil: it does, or is off
}

// run runs the member until ctx ends. A member that must repair itself starts again in this process, so it needs no service manager.
func run(ctx context.Context, process *handover.Process, cfg *Config, stderr io.Writer, draining chan<- struct{}) error {
	log, processors := newLogger(cfg.Log, stderr), runtime.GOMAXPROCS(0)
	for {
		m := newMember(cfg, cluster.ThisMachine(), log)
		heap.Limit(m.platform.Memory)
		m.process, m.succession, m.predecessor = process, thisProcess{process}, process.Predecessor
		shareSockets(m.platform, &process.Sockets)
		m.draining = draining
		m.spare = newSpare(cfg.ValidationWorkers())
		m.addresses = &ownAddresses{m: m}
		err := m.run(ctx, stderr)
		if !errors.Is(err, cluster.ErrRestart) || !m.hasServed() {
			return err
		}
		log.Error("member restarts", "error", err)
		if !wait.For(ctx, restartPause) {
			return nil
		}
		process.Predecessor = nil
		runtime.GOMAXPROCS(processors)
	}
}

// restartPause keeps a fault that returns at once from using a whole processor.
const restartPause = time.Second

// hasServed reports whether the sockets belong to this process, and no longer to one that it replaces.
func (m *member) hasServed() bool {
	select {
	case <-m.serves:
		return true
	default:
		return false
	}
}

// run is the life cycle of a member. It first opens everything that can fail, sockets before files, so that a failed start does not
// change the disk. Then it serves until ctx ends.
func (m *member) run(ctx context.Context, stderr io.Writer) (err error) {
	defer func() { err = errors.Join(err, m.close()) }()
	if err := m.open(ctx, stderr); err != nil {
		return err
	}
	return m.serve(ctx)
}

func newMember(cfg *Config, p *cluster.Platform, log *slog.Logger) *member {
	recent := new(support.Log)
	return &member{
		cfg: cfg, platform: p, started: time.Now(), prober: probe.New(p.DialUDP), serves: make(chan struct{}),
		listenBriefly: p.ListenUDP, log: keepingLines(log, cfg.Log.Level, recent), recent: recent,
	}
}

func (m *member) open(ctx context.Context, stderr io.Writer) error {
	cfg := m.cfg
	cfg.UDP.Workers, cfg.Limits.ValidationWorkers = cfg.Workers(), cfg.ValidationWorkers() // before spare raises GOMAXPROCS
	var err error
	if m.notify, err = newNotifier(m.process); err != nil {
		return err
	}
	before := m.predecessor
	if before == nil {
		close(m.serves)
	} else if err := m.meetPredecessor(before); err != nil {
		return err
	}
	if err := m.listen(ctx); err != nil {
		return err
	}
	o := cluster.Options{
		Platform: m.platform, Logger: m.log, Table: table.Options{HugePages: cfg.Peers.HugePages}, Ports: m.ports,
		Name: cfg.Name, Address: cfg.Cluster.Address, Peers: splitList(cfg.Cluster.Peers),
		Listen: m.sockets.Addrs(), Prober: m.prober, Waiting: m.notify.waiting, DescribeDelta: changes.Describe,
		Places: cluster.LocatorOptions{
			Position: cfg.Position, Overrides: cfg.Geo.Overrides, Database: cfg.Geo.Database, Shared: filepath.Join(cfg.DataDir, datadir.FileGeo),
		},
	}
	if before != nil {
		if o.Predecessor, err = m.inheritLog(before, &o); err != nil {
			return err
		}
	}
	if err := m.openDir(stderr); err != nil {
		return err
	}
	var feed *fsm.Feed
	o.Dir, o.Endpoints, o.Follow = m.dir, m.startEndpoints(), func(f *fsm.Feed) { feed = f }
	o.BackedUp = backup.Reached(ctx, m.dir)
	if m.cluster, err = cluster.Open(ctx, o); err != nil {
		return err
	}
	m.listenFurther()
	m.listenDropped()
	if m.admin, err = m.platform.ListenAdmin(cfg.AdminSocket()); err != nil {
		return err
	}
	if err := m.openBackups(feed); err != nil {
		return err
	}
	m.geo = geodb.New(m.cluster, m.dir.Identity, m.log)
	m.webhooks = webhook.New(webhook.Options{
		Cluster: m.cluster, Identity: m.dir.Identity, Backups: m.copies.Health, Transport: m.outgoing, Logger: m.log,
		Problems: m.listProblems,
		Gateways: func() []netadmin.GatewayOf { return m.networks.Admin().Gateways() },
	})
	m.returns = enroll.NewReturns(m.cluster, cfg.Join, m.log)
	m.startProblems = slices.Concat(cfg.risks(), cfg.portClashes())
	if m.spare != nil { // nil in tests, where members share a machine
		m.startProblems = append(m.startProblems, cfg.machineProblems()...)
	}
	m.listenConsole(ctx)
	m.listenLinks(ctx)
	m.listenForProxy(ctx)
	m.listenFrontends(ctx) // after the others, which may be configured with its default port
	m.listenTCP(ctx)       // last, for the same reason
	return m.wire()
}

// listen opens the sockets.
func (m *member) listen(ctx context.Context) (err error) {
	cfg := m.cfg
	listen, _ := served(cfg.Listen)
	if m.sockets, err = m.listenUDP(listen); err != nil {
		return inUse(err, "stop what uses the port (another rootd, zerotier-one), or choose another one with -listen")
	}
	if cfg.HTTP.Listen.IsValid() {
		if m.http, err = m.platform.ListenTCP(ctx, cfg.HTTP.Listen.String()); err != nil {
			return inUse(err, "choose another address with -http-listen, or \"off\"")
		}
	}
	if cfg.Cluster.Listen.IsValid() {
		if m.ports, err = cluster.Listen(ctx, m.platform, cfg.Cluster.Listen); err != nil {
			return inUse(err, "choose another address with -cluster-listen, or \"off\" if this root will never have a second server")
		}
	}
	return nil
}

func (m *member) listenUDP(addrs []netip.AddrPort) (*packetpath.Sockets, error) {
	c := &m.cfg.UDP
	s, err := packetpath.Listen(addrs, m.cfg.Workers(), m.listenForClients, udp.Options{
		RecvBuffer: int(c.ReceiveBuffer), SendBuffer: int(c.SendBuffer),
		Coalesce: c.Offload, Alone: !c.Offload, Blocking: m.spare != nil, BatchWait: c.BatchWait,
	})
	if err == nil && m.spare != nil {
		m.spare.readers(s.Readers())
	}
	return s, err
}

// listenFurther opens the additional ports in the endpoints of this member. It skips ports that are in use.
func (m *member) listenFurther() {
	further, _ := served(m.cfg.further(m.cluster.Endpoints()))
	for _, addr := range further {
		s, err := m.listenUDP([]netip.AddrPort{addr})
		if err != nil {
			m.log.Warn("cannot open an additional UDP port for devices: stop what uses it, or remove it from endpoints", "error", err)
			continue
		}
		m.sockets.Add(s)
		m.further = append(m.further, addr)
	}
}

// inUse adds a hint to the error for a port that another process uses.
func inUse(err error, hint string) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		return &cluster.Hinted{Err: err, Text: hint}
	}
	return err
}

// openDir opens the data directory, or creates it and prints what it created.
func (m *member) openDir(stderr io.Writer) (err error) {
	o := datadir.Options{Name: m.cfg.MemberName(), Endpoints: m.cfg.Endpoints, WorldID: m.cfg.Planet.WorldID, Now: time.Now()}
	var warnings []string
	if len(o.Endpoints) == 0 {
		machine, err := datadir.ReadInterfaces()
		if err != nil {
			return err
		}
		o.Endpoints, warnings = datadir.GuessEndpoints(m.sockets.Addrs(), machine.Lasting)
	}
	repair, err := datadir.RepairFiles(m.cfg.DataDir, o.Now)
	if err != nil {
		return err
	}
	if repair != nil {
		m.log.Error("a damaged file was repaired; check the disk", "reason", repair.Why, "path", filepath.Join(m.cfg.DataDir, repair.Kept))
	}
	if m.dir, err = datadir.OpenOrCreate(m.cfg.DataDir, o); err != nil {
		return backup.WithRestoreHint(err, m.cfg.DataDir)
	}
	if m.dir.Created {
		m.dir.Warnings = append(warnings, m.dir.Warnings...)
		if _, err := backup.TurnOn(m.dir); err != nil {
			return err
		}
		welcome(stderr, m.dir)
		return m.dir.RecordEndpoints(o.Endpoints, len(m.cfg.Endpoints) == 0)
	}
	return nil
}

// welcome prints what the first start created and how clients use it.
func welcome(w io.Writer, d *datadir.Dir) {
	var endpoints []string
	for _, r := range d.Planet.Roots {
		endpoints = append(endpoints, config.Texts(r.Endpoints)...)
	}
	fmt.Fprintf(w, `rootd made a new root in %[1]s:
  root       %[2]v at %[3]s
  planet     %[1]s/planet (world %016[4]x)
  keep safe  %[1]s/recovery.key, which opens the backups: move it off this server; see rootctl backup status
To use it, paste the output of this command into a terminal of each device: rootctl planet install --for linux --data-dir %[1]s
(or for macos, windows)
`, d.Path, d.Identity.Address, strings.Join(endpoints, ", "), d.Planet.ID)
	for _, s := range d.Warnings {
		fmt.Fprintln(w, "warning:", s)
	}
}

// wire connects the packet path with the cluster.
func (m *member) wire() error {
	cfg, c := m.cfg, m.cluster
	moons, err := m.dir.Moons()
	if err != nil {
		return &cluster.Hinted{Err: err, Text: "look at it with rootctl planet inspect, or move it away"}
	}
	m.hasMoons = len(moons) > 0
	m.reporter = steering.NewReporter(c.Log, c.ID(), c.Epoch, m.log)
	o := packetpath.Options{
		Member: c.ID(), Sockets: m.sockets, Identity: m.dir.Identity, View: c.View(), Sink: c.Incarnation, RoundTrips: m.reporter.OfferRoundTrips,
		Groups: packetpath.NewGroupTable(packetpath.GroupLimits{
			PerPeer: cfg.Multicast.GroupsPerPeer, Total: maxSubscriptions(m.platform.Memory),
		}),
		Limits: packetpath.Limits{
			NewcomerRate: cfg.Limits.NewIdentityRate, NewcomerBurst: cfg.Limits.NewIdentityBurst,
			RekeyRate: cfg.Limits.RekeyRate, RekeyBurst: cfg.Limits.RekeyBurst,
			ValidationWorkers: cfg.ValidationWorkers(), ValidationQueue: cfg.Limits.ValidationQueue,
			HelloRate: cfg.Limits.HelloRate, HelloBurst: cfg.Limits.HelloBurst,
			WhoisRate: cfg.Limits.WhoisRate, WhoisBurst: cfg.Limits.WhoisBurst,
			EchoRate: cfg.Limits.EchoRate, EchoBurst: cfg.Limits.EchoBurst,
			GatherRate: cfg.Multicast.GatherRate, GatherBurst: cfg.Multicast.GatherBurst, GatherMax: cfg.Multicast.GatherMax,
			PlanetInterval: cfg.Limits.PlanetInterval,
			RelayFrom:      byteRate(cfg.Relay.SourceRate), RelayTo: byteRate(cfg.Relay.DestinationRate),
			IntroductionInterval: cfg.Relay.IntroductionInterval, IntroductionRate: cfg.Relay.IntroductionRate,
			IntroductionBurst: cfg.Relay.IntroductionBurst,
			MaxSessions:       cfg.MaxSessions(m.platform.Memory),
		},
		Version: parseSoftwareVersion(build.Current().Version), KeepWarm: cfg.Peers.KeepWarm, AES: cfg.Crypto.AES, Start: m.serves,
	}
	for _, v := range moons {
		o.Moons = append(o.Moons, packetpath.Moon(v))
	}
	if c.Network != nil {
		o.Handoffs = m.reporter
		o.Silence, o.Hearing = c.Network.Link.Silence, c.Network.Link
		o.Link = func() packetpath.LinkSender { return c.Network.Link.NewSender() }
	}
	if m.spare != nil {
		o.Hashing = m.spare.want
	}
	if m.tcp != nil {
		o.TCP = m.tcp
	}
	o.Lane = m.openExpress()
	o.Prediction = m.prediction()
	m.root = packetpath.New(o)
	m.steering = steering.New(m.root, c, m.dir, m.log)
	m.networks = controller.New(m.dir.Identity, c, m.log)
	m.networks.SetMemory(m.platform.Memory)
	m.networks.Admin().SetFileTables(records.FileTables())
	m.networks.Admin().SetHolders(admission.Holders{})
	m.root.SetController(m.networks)
	m.upstream = upstream.New(c, m.root, m.prober, m.log)
	m.networks.SetForeignDevices(m.upstream.Device)
	m.networks.SetPairJoiner(m.upstream.Join)
	m.portal.Store(m.newPortal())
	m.forwards = forward.New(uint16(c.ID()), c.View(), m.log)
	m.names = names.New(c.View(), m.log)
	m.networks.SetNames(m.names)
	m.networks.SetForwards(m.forwards, uint16(c.ID()))
	m.challenges = m.newChallenges()
	m.names.SetChallenges(m.challenges)
	m.services = services.New(services.Options{
		Member: c.ID(), Self: m.dir.Identity.Identity, View: c.View(), Controller: m.networks, Web: m.challenges,
		Names: m.names, Forwarder: m.forwards, Log: m.log,
	})
	m.forwards.SetStacks(m.services.Stacks())
	m.names.SetResolvers(m.forwards.Resolvers())
	if m.process != nil { // in tests, members share a process and have no real network
		m.names.UseSystemResolvers("/etc/resolv.conf")
	}
	m.names.SetPortal(func() string { return m.portal.Load().Host() })
	m.root.SetServices(m.services)
	m.networks.SetFrames(m.services)
	c.Attach(m.root, m.root.NewReceiver())
	callSessions.Handle(c.Calls, m.handleSessions)
	callRelayTraffic.Handle(c.Calls, m.handleRelayTraffic)
	return nil
}

// byteRate converts a limit for the packet path. The bytes of one second are also its burst, which must fit into an int.
func byteRate(perSecond config.Bytes) float64 { return float64(min(perSecond, math.MaxInt)) }

// close releases what open has opened.
func (m *member) close() error {
	var errs []error
	if m.sockets != nil {
		_ = m.sockets.Close()
	}
	for _, l := range append([]net.Listener{m.http, m.web, m.proxy, m.admin}, m.frontends...) {
		if l != nil {
			_ = l.Close()
		}
	}
	if p := m.portal.Load(); p != nil {
		p.Close()
	}
	if m.tcp != nil {
		_ = m.tcp.Close()
	}
	if m.links != nil {
		_ = m.links.listener.Close()
	}
	if m.ports != nil {
		m.ports.Close()
	}
	if m.cluster != nil {
		errs = append(errs, m.cluster.Close())
	}
	if m.dir != nil {
		errs = append(errs, m.dir.Close())
	}
	return errors.Join(errs...)
}
