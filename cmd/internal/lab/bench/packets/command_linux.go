package packets

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/mesh"
)

// Name is the first argument of bench that selects these benchmarks.
const Name = "packets"

type config struct {
	bin      string
	cc       string
	args     []string // more flags for rootd
	rounds   int
	length   time.Duration
	clients  int
	peers    int
	members  int    // size of rootd's cluster
	file     string // file with client identities; "": synthetic ones
	other    string // command of another root server, or ""
	zeroTier bool   // other is a zerotier-one
	than     string // directory with another build of rootd, or ""
	only     *regexp.Regexp
	json     bool
	cores    [2]int // of the servers and of the load; -1: any
	wire     bool   // the load comes from another network namespace

	mix          time.Duration // for which each server is measured under the real mix; 0: the scenarios run instead
	otherClients int           // of the other root, under the mix
	restart      bool          // rootd is restarted in the middle of the mix
	nats         string        // in front of the devices of a cluster
	atFirst      bool          // all devices are at the first member
	mesh         time.Duration // between two requests of a device to a stranger; 0: there are none
	arrivals     []int         // devices that start in a second. If there are any, only their arrival is measured
	kill         string        // which member is killed after the mix, or ""
	watch        time.Duration // for how long its devices are watched at most
}

// Run runs the benchmarks with the arguments that follow their name.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find rootd beside bench: %w", err)
	}
	c := config{only: regexp.MustCompile("")}
	flags := flag.NewFlagSet("bench "+Name, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&c.bin, "bin", filepath.Dir(self), "`directory` of rootd")
	flags.StringVar(&c.cc, "cc", "cc", "C compiler")
	flags.Func("rootd", "more `flags` for rootd, as in -rootd '-udp-offload=false'", func(s string) error { c.args = strings.Fields(s); return nil })
	flags.IntVar(&c.rounds, "rounds", 5, "number of rounds")
	flags.DurationVar(&c.length, "length", time.Second, "duration of one run")
	flags.IntVar(&c.clients, "clients", 20_000, "number of clients that send to the servers")
	flags.IntVar(&c.peers, "peers", 100_000, "peers that rootd knows, the clients included")
	flags.IntVar(&c.members, "members", 1, "members of rootd's cluster; with more than one, the measured member looks up the\n"+
		"receiver of every packet. With -mix, all members serve devices, share -server-core, and are compared with a single one.\n"+
		"Needs rootctl beside rootd")
	flags.StringVar(&c.file, "identities", "", "`file` of secret identities for the clients, one per line, for servers that check them")
	flags.StringVar(&c.other, "other", "", "shell `command` of another root server to compare with, as in -other 'exec rival -p {port} {identity}'; {port} becomes\nits UDP port, {dir} a directory of its own, {identity} the file of the root's secret identity in it")
	flags.Func("zerotier-one", "`program` to compare with, as root and as controller. Needs root; without -mix also -identities", func(path string) error {
		c.other, c.zeroTier = "exec "+path+" -U -p{port} {dir}", true
		return nil
	})
	flags.StringVar(&c.than, "than", "", "`directory` of another build of rootd to compare with")
	flags.Func("only", "scenarios whose names match the `regexp`", func(s string) (err error) { c.only, err = regexp.Compile(s); return err })
	flags.BoolVar(&c.json, "json", false, "print JSON")
	flags.IntVar(&c.cores[0], "server-core", 0, "core of the servers; -1: all cores")
	flags.IntVar(&c.cores[1], "load-core", 1, "core of the load")
	flags.BoolVar(&c.wire, "wire", false, "compare relays in the driver (relay.express) with those through sockets, and with the virtual card alone. The CPU time includes\nthat of the kernel for arriving packets. Needs root")
	flags.DurationVar(&c.mix, "mix", 0, "play what real devices send, in real time, and measure each server for this `duration`.\n"+
		"-only selects among: "+strings.Join(mixNames(), ", "))
	flags.IntVar(&c.otherClients, "other-clients", 50_000, "with -mix: the most clients for a root that is not rootd")
	flags.BoolVar(&c.restart, "restart", false, "with -mix: restart rootd after half of the time")
	flags.StringVar(&c.nats, "nat", "port-restricted", "with -mix and -members: the NATs in front of the devices, as for rootswarm")
	flags.DurationVar(&c.mesh, "mesh", 0, "with -mix and -members: then let each device of the mix network send a request to a stranger\n"+
		"once in this `time`, such as 15s, and measure again. The requests go on during -kill")
	flags.Func("arrivals", "with -mix and -members: measure only how fast a cluster takes devices that start at these `rates`,\n"+
		"such as 2000,16000 a second. Fails if more starts lower that", func(s string) (err error) {
		c.arrivals, err = parseRates(s)
		return err
	})
	flags.StringVar(&c.kill, "kill", "", "with -mix and -members: kill the `largest` member or the leader at the end, and time the failover")
	flags.BoolVar(&c.atFirst, "at-first", false, "with -mix and -members: all devices stay at the first member, and no single one is measured")
	flags.DurationVar(&c.watch, "watch", 2*time.Minute, "with -kill or -arrivals: the longest wait for the devices")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if (c.wire || c.zeroTier) && os.Getenv(wiredEnv) == "" {
		return rerunInNamespace(ctx, args, stdout, stderr)
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case c.rounds < 1 || c.length < turnLength:
		return fmt.Errorf("need at least one round of at least %v", turnLength)
	case min(c.clients, c.otherClients) < 100 || c.clients >= maxClients:
		return fmt.Errorf("need 100 clients at least, and fewer than %d", maxClients)
	case c.mix == 0 && c.peers < c.clients:
		return fmt.Errorf("-clients %d, -peers %d: need no fewer peers than clients", c.clients, c.peers)
	case c.mix != 0 && (c.mix < tickEvery || c.wire || c.file != ""):
		return fmt.Errorf("-mix: give %v at least, and omit -wire and -identities", tickEvery)
	case c.restart && (c.mix == 0 || c.other != ""):
		return errors.New("-restart: give -mix, and no other root")
	case c.mix != 0 && c.members > 1 && (c.restart || c.other != ""):
		return errors.New("-mix with -members: omit -restart and the other root")
	case c.mesh != 0 && (c.mix == 0 || c.members < 2):
		return errors.New("-mesh: give -mix, and -members 2 or more")
	case c.mesh < 0 || c.mesh%mesh.TickEvery != 0:
		return fmt.Errorf("-mesh %v: give whole seconds, such as 15s", c.mesh)
	case c.arrivals != nil && (c.mix == 0 || c.members < 2 || c.mesh != 0 || c.kill != ""):
		return errors.New("-arrivals: give -mix and -members 2 or more, and omit -mesh and -kill")
	case c.kill != "" && (c.mix == 0 || c.members < 3):
		return errors.New("-kill: give -mix, and -members 3 or more, so that a quorum remains")
	case c.kill != "" && c.kill != killLargest && c.kill != killLeader:
		return fmt.Errorf("-kill %s: give %s or %s", c.kill, killLargest, killLeader)
	case c.members < 1 || c.members > 5:
		return fmt.Errorf("-members %d: 1 to 5", c.members)
	case c.cores[0] == c.cores[1], c.wire && min(c.cores[0], c.cores[1]) < 0:
		return errors.New("the servers and the load need a core each")
	case c.zeroTier && (c.wire || c.mix == 0 && c.file == ""):
		return errors.New("-zerotier-one: omit -wire, and give -mix or -identities, because it refuses a synthetic identity in a HELLO")
	case c.other == "":
	case c.than != "" && c.mix == 0:
		return errors.New("compare with another build or with another root: omit -than or -other")
	case !strings.Contains(c.other, "{port}"):
		return errors.New("-other: the command must contain {port}")
	case !strings.Contains(c.other, "exec "):
		return errors.New("-other: start the command with exec, so that the server can be measured and stopped")
	}
	if c.zeroTier {
		if err := makeAddressesLocal(); err != nil {
			return err
		}
	}
	if c.mix != 0 {
		return c.runMix(ctx, stdout, stderr)
	}
	return c.run(ctx, stdout, stderr)
}

// result has the figures of a scenario, by server and round.
type result struct {
	Name  string      `json:"name"`
	Asked float64     `json:"asked,omitempty"` // the greatest acceptable ratio of rootd's time to the reflector's
	NS    [][]float64 `json:"ns"`              // CPU time per returned packet
	Back  [][]float64 `json:"returned"`        // packets
	Lost  []int       `json:"lost"`            // of all rounds
	P50   [][]float64 `json:"p50_us"`          // latency, only for scenarios that measure it
	P99   [][]float64 `json:"p99_us"`

	scenario scenario
}

// The first servers, in the order of their turns.
const (
	reflector = iota
	rootd
)

func (c *config) run(ctx context.Context, stdout, stderr io.Writer) error {
	l, err := newLab(ctx, c, stderr)
	if err != nil {
		return err
	}
	defer l.close()
	var results []*result
	scenarios := loopbackScenarios()
	if c.wire {
		scenarios = wireScenarios()
	}
	for _, s := range scenarios {
		if c.only.MatchString(s.name) {
			n := len(l.servers)
			lists := func() [][]float64 { return make([][]float64, n) }
			results = append(results, &result{Name: s.name, Asked: s.asked, NS: lists(), Back: lists(), Lost: make([]int, n), P50: lists(), P99: lists(), scenario: s})
		}
	}
	for _, now := range []stage{unpaired, paired, restarting} {
		if now == paired {
			if err := l.pair(ctx, stderr); err != nil {
				return err
			}
		}
		due := slices.DeleteFunc(slices.Clone(results), func(r *result) bool { return r.scenario.stage != now })
		if err := l.rounds(ctx, due, stderr); err != nil {
			return err
		}
	}
	if c.json {
		e := json.NewEncoder(stdout)
		e.SetIndent("", "  ")
		return e.Encode(results)
	}
	return c.print(stdout, l, results)
}

// rounds runs scenarios in turns.
func (l *lab) rounds(ctx context.Context, results []*result, stderr io.Writer) error {
	if len(results) == 0 {
		return nil
	}
	for round := range l.c.rounds {
		for _, r := range results {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := l.round(r); err != nil {
				return fmt.Errorf("round %d, %s: %w", round+1, r.Name, err)
			}
		}
		fmt.Fprintf(stderr, "%s: round %d of %d done\n", results[0].scenario.stage, round+1, l.c.rounds)
	}
	return nil
}

func (c *config) print(stdout io.Writer, l *lab, results []*result) error {
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	for k, s := range l.servers {
		if k == rootd {
			continue
		}
		fmt.Fprintf(w, "SCENARIO\t%s, ns\tROOTD, ns\tRATIO\tRANGE\tASKED\tLOST BY BOTH\t%[1]s, p50, p99\tROOTD, p50, p99\n", strings.ToUpper(s.name))
		for _, r := range results {
			ratios := make([]float64, len(r.NS[k]))
			for i, ns := range r.NS[k] {
				ratios[i] = r.NS[rootd][i] / ns
			}
			asked := ""
			if r.Asked > 0 && k == reflector {
				asked = fmt.Sprintf("%.2f", r.Asked)
			}
			fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.3f\t%.2f-%.2f\t%s\t%d, %d\t%s\t%s\n", r.Name, median(r.NS[k]), median(r.NS[rootd]), median(ratios),
				slices.Min(ratios), slices.Max(ratios), asked, r.Lost[k], r.Lost[rootd], r.latency(k), r.latency(rootd))
		}
		fmt.Fprintln(w)
	}
	if c.wire {
		fmt.Fprintln(w, "SCENARIO\tSERVER\tPACKETS/S")
		for _, r := range results {
			for k, s := range l.servers {
				fmt.Fprintf(w, "%s\t%s\t%.0f\n", r.Name, s.name, median(r.Back[k])/c.length.Seconds())
			}
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "rootd holds %.1f MB for 100,000 peers in its log; %.1f MB without any\n\n", float64(l.servers[rootd].memory[0]-l.empty)/float64(c.peers)/10, float64(l.empty)/1e6)
	fmt.Fprintln(w, "MEMORY\tBEFORE THE CLIENTS\tWITH THEM\tA CLIENT\tAT THE END")
	for _, s := range l.servers[rootd:] {
		if s.proc == nil {
			continue
		}
		end, _ := resident(s.proc.PID())
		fmt.Fprintf(w, "%s\t%.1f MB\t%.1f MB\t%.0f bytes\t%.1f MB\n", s.name, float64(s.memory[0])/1e6, float64(s.memory[1])/1e6,
			float64(s.memory[1]-s.memory[0])/float64(len(l.load.clients)), float64(end)/1e6)
	}
	return w.Flush()
}

// latency returns the median latencies of all rounds, where they were measured.
func (r *result) latency(server int) string {
	if len(r.P50[server]) == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f µs, %.0f µs", median(r.P50[server]), median(r.P99[server]))
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}
