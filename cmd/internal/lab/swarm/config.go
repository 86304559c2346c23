package swarm

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const usage = `rootswarm: many simulated ZeroTier clients in one process

usage: rootswarm -planet FILE [flags]       real sockets, a real root
       rootswarm flood -planet FILE [flags] forged HELLOs beside a swarm, see rootswarm flood -h

Each client is a model of a real one of a given release: it sends HELLO and WHOIS, keeps its paths open, and follows
redirects and rendezvous. Pairs of clients send each other frames through the root. A table line is printed each
second, a summary at the end; the exit code is 1 if a limit was exceeded, 2 if it could not run.

example: 2,000 clients, half of them old, 100 ms between frames, all relayed, against a root on this machine:

	rootswarm -planet planet -loopback -clients 2000 -mix 1.14=1,1.4=1 -frame-every 100ms -relay \
	          -duration 60s -max-loss 0.001 -max-p99 20ms

example: 5,000 idle clients behind NATs in a network; how soon are they served again after a member is killed?

	rootswarm -planet planet -loopback -clients 5000 -nat port-restricted -frame-every 0 -join -join-every 1m \
	          -network ID -warmup 1m -duration 1m -at "0s fail 127.0.0.2:9993 kill -9 PID" -max-lag 500ms

example: 10,000 devices of a network, each with a new peer every 15 s. They must be authorized, and get addresses:

	rootswarm -planet planet -loopback -clients 10000 -nat port-restricted -network ID -mesh 15s \
	          -ramp 1m -warmup 30s -duration 1m -max-loss 0.001

flags:
`

const (
	defaultSource     = "127.64.0.0/10"
	defaultNATTimeout = 30 * time.Second
)

type config struct {
	planet     *vl1.World
	ownPlanet  *vl1.World // see [Crowd]
	clients    int
	identities string
	synthetic  bool
	listOnly   bool
	mix        []*client.Family // the clients take these in turn
	seed       uint64

	source []netip.Prefix
	ports  int
	shards int
	poll   time.Duration
	nats   []sim.NATKind // the clients take these in turn

	natTimeout time.Duration
	perNode    int
	loopback   bool
	relay      bool

	frameEvery time.Duration
	frameSize  int
	fresh      int
	active     int
	network    uint64
	configs    bool
	mesh       time.Duration // between two requests of a client to a stranger; 0: there are none
	join       bool
	joinEvery  time.Duration
	networkOf  func(client int) vl2.NetworkID // nil: network
	renews     bool                           // see renewEvery

	warmup, duration, ramp time.Duration
	script                 []action
	bulk                   int
	bulkRate               float64
	maxLoss                float64
	maxP99, maxOutage      time.Duration
	maxLag                 time.Duration
	minOnline              float64
	json                   bool
	quiet                  bool
	pid                    int
	profile                string
	trace                  string
}

func parseFlags(args []string, stderr io.Writer) (*config, error) {
	var c config
	var planet, endpoints, mix, source, network, nats string
	fs := flag.NewFlagSet("rootswarm", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.Usage = func() { fmt.Fprint(stderr, usage); fs.PrintDefaults() }
	fs.StringVar(&planet, "planet", "", "planet `file` that the clients start with (required)")
	fs.StringVar(&endpoints, "endpoints", "", "replace the stable endpoints of the planet's root: `ip:port,...` (only for planets with one root)")
	fs.IntVar(&c.clients, "clients", 100, "number of clients")
	fs.StringVar(&c.identities, "identities", "", "`file` with secret identities, one per line; default: a cache that is filled as needed")
	fs.BoolVar(&c.synthetic, "synthetic", false, "use identities without proof of work; import them first: rootswarm -synthetic -list | rootctl device import - --unchecked --yes")
	fs.BoolVar(&c.listOnly, "list", false, "only print the public identities of the clients, for rootctl device import")
	fs.StringVar(&mix, "mix", "1.14", "client families and their weights: `name=n,...`; names: "+familyNames())
	fs.Uint64Var(&c.seed, "seed", 1, "seed for all random choices of the clients")
	fs.StringVar(&source, "source", defaultSource, "local `prefix,...` for the addresses of the clients, used in turn. Each must be local to this machine. A single address is shared. The root locates clients by these addresses")
	fs.IntVar(&c.ports, "ports", 0, "number of local UDP ports, shared by the clients; 0: as many as they need")
	fs.StringVar(&nats, "nat", "none", "kinds of NATs in front of the clients and their weights: `kind=n,...`; none, full-cone, address-restricted, port-restricted, symmetric")
	fs.DurationVar(&c.natTimeout, "nat-timeout", defaultNATTimeout, "silence after which a NAT forgets a mapping")
	fs.DurationVar(&c.poll, "poll", time.Millisecond, "polling interval; latencies are rounded up to it")
	fs.IntVar(&c.shards, "shards", 1, "number of independent parts that the clients are split into; each needs a core under full load")
	fs.IntVar(&c.perNode, "client-sockets", 2, "sockets of one client")
	fs.BoolVar(&c.loopback, "loopback", false, "let clients use loopback endpoints, which real ones refuse")
	fs.BoolVar(&c.relay, "relay", false, "drop direct packets between clients, so that the roots relay all traffic")
	fs.DurationVar(&c.frameEvery, "frame-every", time.Second, "time between two frames of an active client; 0: no frames")
	fs.IntVar(&c.frameSize, "frame-size", 200, "payload of a frame, bytes")
	fs.IntVar(&c.fresh, "fresh", 8, "encrypt every n-th frame of a client, and repeat it in between to save CPU time. 1: encrypt all")
	fs.IntVar(&c.bulk, "bulk", 0, "number of clients that send full frames to their partner at -bulk-rate")
	fs.Float64Var(&c.bulkRate, "bulk-rate", 1000, "frames of 1,350 bytes per second from each bulk client")
	fs.Func("at", "apply an action to the clients: `\"TIME ACTION\"` after the warm-up, as in \"20s roam 0.3\"; may be repeated.\n"+
		"Actions: sleep SHARE DURATION, rebind SHARE, roam SHARE, storm SHARE,\n"+
		"fail IP:PORT,... COMMAND (runs a shell command that makes these endpoints fail, and times the recovery)", func(text string) error {
		a, err := parseAction(text)
		c.script = append(c.script, a)
		return err
	})
	fs.IntVar(&c.active, "active", 0, "number of clients that send frames; 0: all")
	fs.StringVar(&network, "network", "8056c2e21c000001", "network `ID` of the frames")
	fs.BoolVar(&c.join, "join", false,
		"join -network: ask its controller for the configuration, and subscribe to five multicast groups each minute")
	fs.DurationVar(&c.joinEvery, "join-every", 10*time.Second,
		"with -join: time between two requests for the configuration; real clients wait 1m")
	fs.BoolVar(&c.configs, "configs", false, "instead of sending frames, ask the controller of -network for its configuration; refusals count as answers")
	fs.DurationVar(&c.mesh, "mesh", 0, "instead of sending frames, each client joins -network, and once in this `time` asks for a stranger\n"+
		"by ARP and sends it a request. A request counts as a frame, and is received when its answer comes")
	fs.DurationVar(&c.ramp, "ramp", 2*time.Second, "time over which the starts of the clients are spread")
	fs.DurationVar(&c.warmup, "warmup", 5*time.Second, "time after the ramp before measuring starts")
	fs.DurationVar(&c.duration, "duration", 0, "measure for this long; 0: until interrupted")
	fs.Float64Var(&c.maxLoss, "max-loss", -1, "limit: largest `share` of lost frames; negative: none")
	fs.DurationVar(&c.maxP99, "max-p99", 0, "limit: largest 99th percentile of a frame's latency; 0: none")
	fs.DurationVar(&c.maxOutage, "max-outage", 0, "limit: longest time that any client waited for an answer of a root; 0: none")
	fs.DurationVar(&c.maxLag, "max-lag", 0,
		"limit: longest delay of the swarm itself, from a lack of CPU; 0: only a warning, from "+MaxLag.String())
	fs.Float64Var(&c.minOnline, "min-online", 0, "limit: smallest `share` of clients that a root answered")
	fs.BoolVar(&c.json, "json", false, "print the report as JSON on stdout; the table goes to stderr")
	fs.BoolVar(&c.quiet, "quiet", false, "do not print the table")
	fs.IntVar(&c.pid, "pid", 0, "also report the CPU time of this `process`, usually the root")
	fs.StringVar(&c.trace, "trace", "", "write the events between clients and roots to this `file`: answers, redirects, endpoints in use; cmd/internal/lab/swarm/trace.go has the format")
	fs.StringVar(&c.profile, "cpuprofile", "", "write a CPU profile of the measured part to this `file`")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	var badPlanet, badMix error
	if !c.listOnly {
		badPlanet = c.setPlanet(planet, endpoints)
	}
	c.mix, badMix = parseMix("-mix", mix, client.FamilyByName)
	err := errors.Join(badPlanet, badMix, c.setNATs(nats), c.setNumbers(source, network),
		check(fs.NArg() == 0, "unexpected argument %q", fs.Arg(0)),
	)
	if err != nil {
		return nil, err
	}
	return &c, nil
}

func check(ok bool, format string, a ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, a...)
}

func (c *config) setNumbers(source, network string) (err error) {
	var errs []error
	for text := range strings.SplitSeq(source, ",") {
		p, err := parseSource(strings.TrimSpace(text))
		if err != nil {
			errs = append(errs, fmt.Errorf("-source: %w", err))
			continue
		}
		errs = append(errs, check(len(c.source) == 0 || c.source[0].Addr().Is4() == p.Addr().Is4(), "-source: %v and %v mix IPv4 and IPv6", c.source, p))
		c.source = append(c.source, p)
	}
	if c.network, err = strconv.ParseUint(network, 16, 64); err != nil {
		errs = append(errs, fmt.Errorf("-network: %w", err))
	}
	if c.ports == 0 {
		c.ports = max(c.shards, 1) * c.portsOf()
	}
	return errors.Join(append(errs,
		check(c.clients > 0, "-clients %d: need at least one", c.clients),
		check(c.perNode > 0 && c.perNode <= 8, "-client-sockets %d: 1 to 8", c.perNode),
		check(c.shards > 0 && c.shards <= c.clients, "-shards %d: 1 to the number of clients", c.shards),
		check(c.ports >= c.shards*c.perNode && c.ports <= 250*c.shards,
			"-ports %d: need %d (shards times sockets of a client) to %d", c.ports, c.shards*c.perNode, 250*c.shards),
		check(c.poll >= 100*time.Microsecond && c.poll <= 20*time.Millisecond, "-poll %v: 100µs to 20ms", c.poll),
		check(c.joinEvery >= time.Second, "-join-every %v: 1s at least", c.joinEvery),
		check(c.mesh >= 0 && c.mesh%mesh.TickEvery == 0, "-mesh %v: give whole seconds, such as 15s", c.mesh),
		check(c.mesh == 0 || (!c.configs && !c.join && c.bulk == 0), "-mesh excludes -configs, -join and -bulk"),
		check(c.fresh >= 1, "-fresh %d: need at least 1", c.fresh),
		check(c.frameSize >= frameMin && c.frameSize <= client.MaxFrame, "-frame-size %d: %d to %d", c.frameSize, frameMin, client.MaxFrame),
		check(c.frameEvery >= 0 && c.warmup >= 0 && c.ramp >= 0 && c.duration >= 0, "-frame-every, -warmup, -ramp and -duration must not be negative"),
		check(c.bulk >= 0 && c.bulk <= c.clients && c.bulkRate > 0, "-bulk %d, -bulk-rate %v: need 0 to the number of clients, and a positive rate", c.bulk, c.bulkRate),
		check(c.active >= 0 && c.active <= c.clients, "-active %d: 0 to the number of clients", c.active),
	)...)
}

// parseSource parses a prefix or a single address.
func parseSource(text string) (netip.Prefix, error) {
	if !strings.Contains(text, "/") {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return netip.Prefix{}, err
		}
		return a.Unmap().Prefix(a.Unmap().BitLen())
	}
	p, err := netip.ParsePrefix(text)
	return p.Masked(), err
}

// v6 reports whether the clients use IPv6.
func (c *config) v6() bool { return c.source[0].Addr().Is6() }

func (c *config) setPlanet(file, endpoints string) error {
	if file == "" {
		return errors.New("-planet is required: the planet file that rootd wrote, or that a client has in its home directory")
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("-planet: %w", err)
	}
	w, n, err := vl1.DecodeWorld(b)
	if err != nil || n != len(b) {
		return fmt.Errorf("-planet %s: not a planet file: %w", file, errors.Join(err, check(n == len(b), "%d bytes too many", len(b)-n)))
	}
	c.planet = w
	if endpoints == "" {
		return nil
	}
	if len(w.Roots) != 1 {
		return fmt.Errorf("-endpoints: the planet has %d roots, not one", len(w.Roots))
	}
	w.Roots[0].Endpoints, err = parseEndpoints(endpoints)
	if err != nil {
		return fmt.Errorf("-endpoints: %w", err)
	}
	return nil
}

// parseEndpoints parses "ip:port,...".
func parseEndpoints(text string) (all []netip.AddrPort, err error) {
	for s := range strings.SplitSeq(text, ",") {
		ap, err := netip.ParseAddrPort(strings.TrimSpace(s))
		if err != nil {
			return nil, err
		}
		all = append(all, ap)
	}
	return all, nil
}

// parseMix parses "name=weight,...". It repeats each value according to its weight. Clients take the values in turn.
func parseMix[T any](flag, text string, parse func(string) (T, error)) (all []T, err error) {
	for part := range strings.SplitSeq(text, ",") {
		name, weight, given := strings.Cut(strings.TrimSpace(part), "=")
		v, err := parse(name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", flag, err)
		}
		n := 1
		if given {
			if n, err = strconv.Atoi(weight); err != nil || n < 0 || n > 1e6 {
				return nil, fmt.Errorf("%s: weight of %s is %q: want a whole number up to a million", flag, name, weight)
			}
		}
		all = append(all, slices.Repeat([]T{v}, n)...)
	}
	return all, check(len(all) > 0, "%s: all weights are 0", flag)
}

func familyNames() string {
	var names []string
	for _, f := range client.Families() {
		names = append(names, f.Name)
	}
	return strings.Join(names, " ")
}
