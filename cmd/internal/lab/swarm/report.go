package swarm

import (
	"fmt"
	"io"
	"maps"
	"os"
	"runtime/pprof"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/client"
)

// counters belong to one shard. Its lock guards them.
type counters struct {
	sent, received, unsent, stray            uint64
	filtered                                 uint64 // the part of stray that NATs dropped
	framesSent, framesReceived, framesDirect uint64
	framesTwice                              uint64
	online                                   int
	notices                                  [32]uint64
	latency, lag                             hist
	toRoots, fromRoots                       Traffic
}

func (c *counters) merge(o *counters) {
	c.sent += o.sent
	c.received += o.received
	c.unsent += o.unsent
	c.stray += o.stray
	c.filtered += o.filtered
	c.framesSent += o.framesSent
	c.framesReceived += o.framesReceived
	c.framesDirect += o.framesDirect
	c.framesTwice += o.framesTwice
	c.online += o.online
	for i, n := range o.notices {
		c.notices[i] += n
	}
	c.latency.merge(&o.latency)
	c.lag.merge(&o.lag)
	c.toRoots.add(o.toRoots)
	c.fromRoots.add(o.fromRoots)
}

// Report is the result of a run, as printed with -json. The JSON names give the units.
type Report struct {
	Clients      int     `json:"clients"`
	Online       int     `json:"online"`
	Unserved     int     `json:"unserved"` // clients without a live path to their best root at the end
	Seconds      float64 `json:"seconds"`  // the measured part
	Sent         uint64  `json:"datagrams_sent"`
	Received     uint64  `json:"datagrams_received"`
	Unsent       uint64  `json:"datagrams_unsent"`   // refused by the local kernel
	Filtered     uint64  `json:"datagrams_filtered"` // by the clients' NATs
	FramesSent   uint64  `json:"frames_sent"`
	FramesGot    uint64  `json:"frames_received"`
	FramesDirect uint64  `json:"frames_direct"` // received without a relay
	FramesTwice  uint64  `json:"frames_twice"`  // copies; without -fresh 1, they count as received
	FramesLost   float64 `json:"frames_lost"`   // share, 0 to 1
	P50          int64   `json:"latency_p50_us"`
	P90          int64   `json:"latency_p90_us"`
	P99          int64   `json:"latency_p99_us"`
	P999         int64   `json:"latency_p999_us"`
	Max          int64   `json:"latency_max_us"`
	Outage       int64   `json:"longest_outage_ms"`     // longest wait of any client for an answer of a root
	OutageP50    int64   `json:"longest_outage_p50_ms"` // over clients
	OutageP99    int64   `json:"longest_outage_p99_ms"` // over clients
	Hellos       uint64  `json:"hellos"`
	Echoes       uint64  `json:"echoes"`
	Whoises      uint64  `json:"whoises"`
	Likes        uint64  `json:"multicast_likes"`
	OKs          uint64  `json:"oks"`
	Redirects    uint64  `json:"redirects"`
	Rendezvous   uint64  `json:"rendezvous"`
	Resets       uint64  `json:"resets"`
	Planets      uint64  `json:"planets_taken"`
	Configs      uint64  `json:"network_configs"` // network configurations received since the start
	Denied       uint64  `json:"network_denials"` // requests for a configuration that were refused since the start
	BadMAC       uint64  `json:"bad_mac"`
	SwarmCPU     float64 `json:"swarm_cpu_seconds"`
	RootCPU      float64 `json:"root_cpu_seconds,omitempty"` // of -pid

	Lag        int64     `json:"lag_ms"`               // longest delay of the swarm itself
	Overflowed uint64    `json:"datagrams_overflowed"` // dropped by the swarm's full sockets
	Overload   string    `json:"overload,omitempty"`   // a warning that the swarm has not kept up
	Recovery   *Recovery `json:"recovery,omitempty"`   // after the last action fail

	Families map[string]int `json:"families"`
	NATs     map[string]int `json:"nats"`
}

func (r *Report) fill(c *counters, clients []client.Stats) {
	r.Sent, r.Received, r.Unsent, r.Filtered = c.sent, c.received, c.unsent, c.filtered
	r.FramesSent, r.FramesGot, r.FramesDirect = c.framesSent, c.framesReceived, c.framesDirect
	r.FramesTwice = c.framesTwice
	if c.framesSent > 0 {
		r.FramesLost = 1 - min(float64(c.framesReceived)/float64(c.framesSent), 1)
	}
	r.Configs, r.Denied = c.notices[client.Configured], c.notices[client.Denied]
	us := func(q float64) int64 { return c.latency.quantile(q).Microseconds() }
	r.P50, r.P90, r.P99, r.P999, r.Max = us(0.5), us(0.9), us(0.99), us(0.999), c.latency.max.Microseconds()
	r.Lag, r.Overload = c.lag.max.Milliseconds(), Overload(c.lag.max, r.Overflowed)
	var outages hist
	for _, s := range clients {
		r.Hellos += s.Hellos
		r.Echoes += s.Echoes
		r.Whoises += s.Whoises
		r.Likes += s.Likes
		r.OKs += s.OKs
		r.Redirects += s.Redirects
		r.Rendezvous += s.Rendezvous
		r.Resets += s.Resets
		r.Planets += s.PlanetsTaken
		r.BadMAC += s.BadMAC
		outages.add(time.Duration(s.LongestSilence) * time.Millisecond)
	}
	r.Outage = outages.max.Milliseconds()
	r.OutageP50 = outages.quantile(0.5).Milliseconds()
	r.OutageP99 = outages.quantile(0.99).Milliseconds()
}

// startMeter returns a function that reports the CPU seconds of the swarm and of the root since now. Those of the root are 0 if its process
// is not visible.
func startMeter(pid int) func() (own, root float64) {
	ownBefore, rootBefore := cpuSeconds(os.Getpid()), cpuSeconds(pid)
	return func() (own, root float64) {
		if now := cpuSeconds(pid); now > 0 {
			root = now - rootBefore
		}
		return cpuSeconds(os.Getpid()) - ownBefore, root
	}
}

// cpuSeconds returns the CPU time of a process, or 0 if it is unknown.
func cpuSeconds(pid int) float64 {
	d, _ := procs.CPU(pid)
	return d.Seconds()
}

// startProfile starts a CPU profile if file is set, and returns the function that stops it.
func startProfile(file string) (stop func(), err error) {
	if file == "" {
		return func() {}, nil
	}
	f, err := os.Create(file)
	if err != nil {
		return nil, fmt.Errorf("-cpuprofile: %w", err)
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("-cpuprofile: %w", err)
	}
	return func() {
		pprof.StopCPUProfile()
		f.Close()
	}, nil
}

// table prints a line each second, with the rates of that second.
type table struct {
	w, warnings io.Writer
	hasWarned   bool
	lines       int
	last        counters
}

func (t *table) line(now time.Duration, c *counters) {
	if t.lines%20 == 0 {
		fmt.Fprintf(t.w, "%6s %8s %9s %9s %9s %9s %8s %8s %8s %8s\n",
			"time", "online", "tx/s", "rx/s", "frames/s", "direct/s", "p50", "p99", "max", "lag")
	}
	t.lines++
	second, lag := c.latency.since(&t.last.latency), c.lag.since(&t.last.lag).quantile(1)
	fmt.Fprintf(t.w, "%6s %8d %9d %9d %9d %9d %8s %8s %8s %8s\n", now.Round(time.Second), c.online,
		c.sent-t.last.sent, c.received-t.last.received, c.framesReceived-t.last.framesReceived,
		c.framesDirect-t.last.framesDirect, short(second.quantile(0.5)), short(second.quantile(0.99)), short(second.quantile(1)), short(lag))
	t.last = *c
	if lag >= MaxLag && !t.hasWarned {
		t.hasWarned = true
		fmt.Fprintf(t.warnings, "rootswarm: warning: the swarm is %s behind its schedule, and the root may reset its clients\n", short(lag))
	}
}

func short(d time.Duration) string {
	switch {
	case d == 0:
		return "-"
	case d < time.Millisecond:
		return fmt.Sprintf("%dµs", d.Microseconds())
	case d < time.Second:
		return fmt.Sprintf("%.1fms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%.2fs", d.Seconds())
}

func (r *Report) print(w io.Writer) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name, format string, a ...any) { fmt.Fprintf(tw, "%s\t%s\n", name, fmt.Sprintf(format, a...)) }
	var names []string
	for _, n := range slices.Sorted(maps.Keys(r.Families)) {
		names = append(names, fmt.Sprintf("%d of %s", r.Families[n], n))
	}
	us := func(v int64) string { return short(time.Duration(v) * time.Microsecond) }
	row("clients", "%d online of %d (%s), measured for %.1f s", r.Online, r.Clients, strings.Join(names, ", "), r.Seconds)
	row("frames", "%d sent, %d received (%d directly), %.4f %% lost", r.FramesSent, r.FramesGot, r.FramesDirect, 100*r.FramesLost)
	row("latency", "p50 %s, p90 %s, p99 %s, p99.9 %s, max %s", us(r.P50), us(r.P90), us(r.P99), us(r.P999), us(r.Max))
	silence := "outage"
	if r.FramesLost == 0 && r.Online == r.Clients { // a member that has handed a client off is silent on purpose
		silence = "unanswered"
	}
	row(silence, "longest %d ms, of clients p50 %d ms, p99 %d ms", r.Outage, r.OutageP50, r.OutageP99)
	if r.Recovery != nil {
		row("after fail", "%v", r.Recovery)
	}
	if r.Recovery != nil && r.Recovery.Pairs != nil {
		row("new pairs", "%v", r.Recovery.Pairs)
	}
	row("at the end", "%d clients have no live path to their root", r.Unserved)
	row("requests", "%d HELLO, %d ECHO, %d WHOIS, %d MULTICAST_LIKE; %d OK", r.Hellos, r.Echoes, r.Whoises, r.Likes, r.OKs)
	row("from roots", "%d RENDEZVOUS, %d redirects, %d resets, %d planets", r.Rendezvous, r.Redirects, r.Resets, r.Planets)
	if r.Configs+r.Denied > 0 {
		row("network", "%d configurations, %d refusals", r.Configs, r.Denied)
	}
	if len(r.NATs) > 0 {
		var kinds []string
		for n, k := range r.NATs {
			kinds = append(kinds, fmt.Sprintf("%d %s", k, n))
		}
		slices.Sort(kinds)
		row("NATs", "%s; %d datagrams filtered", strings.Join(kinds, ", "), r.Filtered)
	}
	row("datagrams", "%d sent, %d received, %d refused by the kernel, %d with a bad MAC", r.Sent, r.Received, r.Unsent, r.BadMAC)
	if r.Seconds > 0 {
		root := ""
		if r.RootCPU > 0 {
			root = fmt.Sprintf(", root %.1f %%", 100*r.RootCPU/r.Seconds)
		}
		row("CPU", "swarm %.1f %%%s of a core", 100*r.SwarmCPU/r.Seconds, root)
	}
	row("own lag", "%d ms at most, %d datagrams dropped by full sockets", r.Lag, r.Overflowed)
	tw.Flush()
}

// verdict returns one line per limit that was exceeded.
func (r *Report) verdict(c *config) []string {
	var bad []string
	fail := func(format string, a ...any) { bad = append(bad, fmt.Sprintf(format, a...)) }
	if c.maxLoss >= 0 && r.FramesLost > c.maxLoss {
		fail("lost %.6f of all frames, limit %.6f", r.FramesLost, c.maxLoss)
	}
	if c.maxLoss >= 0 && (c.frameEvery > 0 || c.mesh != 0) && r.FramesSent == 0 {
		fail("no frame was sent, so nothing is known about loss")
	}
	if p := time.Duration(r.P99) * time.Microsecond; c.maxP99 > 0 && (p > c.maxP99 || r.FramesGot == 0) {
		fail("p99 of the latency is %s over %d frames, limit %s", short(p), r.FramesGot, c.maxP99)
	}
	if o := time.Duration(r.Outage) * time.Millisecond; c.maxOutage > 0 && o > c.maxOutage {
		fail("a client waited %s for an answer of a root, limit %s", o, c.maxOutage)
	}
	if lag := time.Duration(r.Lag) * time.Millisecond; c.maxLag > 0 && lag > c.maxLag {
		fail("the swarm itself was %s late, limit %s", lag, c.maxLag)
	}
	if r.Recovery != nil && r.Recovery.Hit == 0 {
		fail("no client used the endpoints of the action fail, so nothing is known about the recovery")
	}
	if share := float64(r.Online) / float64(max(r.Clients, 1)); share < c.minOnline {
		fail("%.4f of all clients found a path to a root, limit %.4f", share, c.minOnline)
	}
	return bad
}
