package packets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/swarm"
	"github.com/rootd/rootd/transport/vl1"
)

// mix is a kind of devices.
type mix struct {
	name              string
	network, partners bool
}

var mixes = []mix{{"idle", false, false}, {"network", true, false}, {"partners", true, true}}

func mixNames() (names []string) {
	for _, m := range mixes {
		names = append(names, m.name)
	}
	return names
}

const (
	// rootd gets large networks, because it imports them faster. zerotier-one gets small ones, because it sorts the addresses of a whole
	// network for each request.
	networkSize, otherNetworkSize = 10_000, 100
	// settleFor is the time between the start of the last device and the measurement, in which the server writes them to its log.
	settleFor = 2 * tickEvery
	// rollCallFor is how long rootd searches a new network for devices that have not asked yet. That work is no part of the mix.
	rollCallFor = 70 * time.Second
	// stalledAfter is the time without a device that gets ready, after which a run fails.
	stalledAfter = time.Minute
	// maxLag is the delay of the load at which a run fails. The server would take all paths for broken.
	maxLag      = 3 * time.Second
	reportEvery = 10 // seconds between two lines of progress
	month       = 30 * 24 * time.Hour
)

// subject is a server to measure.
type subject struct {
	name, bin string
	members   int  // with -members: of its cluster
	isOther   bool // it is the other root. The rootd in bin only makes its identity and planet

	startsPerSecond int // with -arrivals
}

// mixResult has the figures of one server under one mix.
type mixResult struct {
	Mix     string `json:"mix"`
	Server  string `json:"server"`
	Devices int    `json:"devices"`

	Cores          float64 `json:"cores"`
	DevicesPerCore float64 `json:"devices_per_core"`
	In             rates   `json:"in"`                // to the server
	Out            rates   `json:"out"`               // from the server
	Memory         int64   `json:"memory"`            // resident bytes at the end
	MemoryOfDevice int64   `json:"memory_per_device"` // without those of the empty server

	// The figures count only if the server has kept up with the load, and the load with its schedule.
	Unserved int     `json:"unserved"` // devices that would take their path for dead at the end
	Lag      float64 `json:"lag_s"`

	Overload string `json:"overload,omitempty"` // a warning that the load has not kept up

	Restart *restartResult `json:"restart,omitempty"`
	Arrival *arrivalResult `json:"arrival,omitempty"`
	Cluster *clusterResult `json:"cluster,omitempty"`
	Mesh    *meshResult    `json:"mesh,omitempty"`
}

// rates is the traffic of one device in one direction.
type rates struct {
	Packets float64 `json:"packets_per_hour"`
	Bytes   float64 `json:"bytes_per_month"` // of UDP payload
}

// restartResult has the seconds after the signal to stop, at which so many devices had got an answer from the new process.
type restartResult struct {
	Half float64 `json:"half_s"`
	Most float64 `json:"99_percent_s"`
	All  float64 `json:"all_s"` // 0: not within the run
}

// runMix measures each server under each mix. They take turns, because a server reacts when its devices fall silent.
func (c *config) runMix(ctx context.Context, stdout, stderr io.Writer) error {
	subjects := []subject{{name: "rootd", bin: c.bin}}
	if c.than != "" {
		subjects = append(subjects, subject{name: "the other rootd", bin: c.than})
	}
	if c.other != "" {
		subjects = append(subjects, subject{name: "the other root", bin: c.bin, isOther: true})
	}
	if c.members > 1 {
		subjects = aloneAndTogether(subjects, c.members)
	}
	comparesWithAlone := !c.atFirst && c.arrivals == nil
	if !comparesWithAlone {
		subjects = slices.DeleteFunc(subjects, func(s subject) bool { return s.members == 1 })
	}
	if c.arrivals != nil {
		subjects = atEachRate(subjects, c.arrivals)
	}
	var results []*mixResult
	for _, m := range mixes {
		if !c.only.MatchString(m.name) || (c.mesh != 0 && (!m.network || m.partners)) {
			continue
		}
		for _, s := range subjects {
			r, err := c.measureMix(ctx, m, s, stderr)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", m.name, s.name, err)
			}
			if r.Cluster != nil && comparesWithAlone {
				r.compare(results[len(results)-1])
			}
			results = append(results, r)
		}
	}
	err := c.printMixes(stdout, results)
	if c.arrivals != nil {
		err = errors.Join(err, judgeArrivals(results, subjects[0].name))
	}
	return errors.Join(err, judgeFailovers(results, subjects))
}

func (c *config) printMixes(stdout io.Writer, results []*mixResult) error {
	switch {
	case c.json:
		e := json.NewEncoder(stdout)
		e.SetIndent("", "  ")
		return e.Encode(results)
	case c.arrivals != nil:
		return printArrivals(stdout, results)
	}
	return errors.Join(printMix(stdout, results), printClusters(stdout, results), printMeshes(stdout, results))
}

// aloneAndTogether gives each subject two turns: as a single member, and then as a cluster.
func aloneAndTogether(subjects []subject, members int) (all []subject) {
	for _, s := range subjects {
		all = append(all,
			subject{name: s.name + " alone", bin: s.bin, members: 1},
			subject{name: fmt.Sprintf("%s, %d members", s.name, members), bin: s.bin, members: members})
	}
	return all
}

// mixRun is the turn of one server.
type mixRun struct {
	*lab
	fleet    *fleet
	result   *mixResult
	progress io.Writer
}

func (c *config) measureMix(ctx context.Context, m mix, s subject, stderr io.Writer) (*mixResult, error) {
	own := *c
	own.members = max(s.members, 1)
	l, err := emptyLab(&own)
	if err != nil {
		return nil, err
	}
	defer l.close()
	r := &mixRun{lab: l, progress: stderr, result: &mixResult{Mix: m.name, Server: s.name, Devices: c.clients}}
	if s.isOther {
		r.result.Devices = min(c.clients, c.otherClients)
	}
	if s.startsPerSecond != 0 {
		r.result.Arrival = &arrivalResult{Starts: s.startsPerSecond}
	}
	r.report("starting with %d devices", r.result.Devices)
	id, err := client.Synthetic(rand.NewPCG(1, 2))
	if err != nil {
		return nil, err
	}
	p, err := r.setUp(ctx, m, s, id.Key)
	if err != nil {
		return nil, err
	}
	r.report("the server knows them")
	if s.members > 0 {
		return r.result, r.playCrowd(ctx, m, p, id)
	}
	if err := r.makeFleet(p, s, id); err != nil {
		return nil, err
	}
	defer r.fleet.close()
	if err := r.attach(ctx); err != nil {
		return nil, err
	}
	r.report("all devices are served after %.0f s", r.fleet.now.Seconds())
	r.fleet.pairs = m.partners
	settle := settleFor
	if m.network && !s.isOther {
		settle = max(settle, rollCallFor-r.fleet.now)
	}
	if err := r.fleet.play(ctx, settle); err != nil {
		return nil, err
	}
	if !c.restart {
		return r.result, r.measure(ctx, c.mix)
	}
	if err := r.measure(ctx, c.mix/2); err != nil {
		return nil, err
	}
	return r.result, r.restart(ctx, c.mix/2)
}

func (r *mixRun) report(format string, args ...any) {
	fmt.Fprintf(r.progress, "%s %s, %s: %s\n", time.Now().Format(time.TimeOnly), r.result.Mix, r.result.Server, fmt.Sprintf(format, args...))
}

// server returns the server that is measured.
func (r *mixRun) server() *server { return &r.servers[len(r.servers)-1] }

// setUp starts the server, and makes devices with a key known to it.
func (r *mixRun) setUp(ctx context.Context, m mix, s subject, key vl1.PublicKey) (p *population, err error) {
	if err := pin(r.c.cores[0]); err != nil { // child processes inherit it
		return nil, err
	}
	args := append([]string{"-peers-max-sessions", strconv.Itoa(2 * r.result.Devices)}, r.c.args...)
	r.root, err = r.startRootd(ctx, s.bin, filepath.Join(r.dir, "root"), s.name, args)
	if err != nil {
		return nil, err
	}
	if err := r.grow(ctx, s.bin, r.root.Args, r.progress); err != nil {
		return nil, err
	}
	root, err := r.rootIdentity()
	if err != nil {
		return nil, err
	}
	p = &population{root: root.Address, identities: syntheticDevices(key, r.result.Devices)}
	switch {
	case m.network && s.isOther:
		p.networks = max(1, len(p.identities)/otherNetworkSize)
	case m.network:
		p.networks = max(1, len(p.identities)/networkSize)
	}
	return p, r.populate(ctx, p, s)
}

func (r *mixRun) makeFleet(p *population, s subject, id *vl1.SecretIdentity) error {
	planet, err := r.planet()
	if err != nil {
		return err
	}
	key, err := id.Agree(&planet.Roots[0].Identity.Key)
	if err != nil {
		return err
	}
	r.fleet, err = newFleet(p, key, planet, r.server().at)
	if err != nil {
		return err
	}
	if s.isOther {
		r.fleet.isCached, r.fleet.window = r.c.zeroTier, smallWindow
	}
	return nil
}

func (l *lab) planet() (*vl1.World, error) {
	b, err := os.ReadFile(filepath.Join(l.root.DataDir, "planet"))
	if err != nil {
		return nil, err
	}
	planet, _, err := vl1.DecodeWorld(b)
	return planet, err
}

// populate gives the server its devices, and moves this process to the core of the load. The other root reads them at its start, so
// its memory without them is not known.
func (r *mixRun) populate(ctx context.Context, p *population, s subject) error {
	if s.isOther {
		r.root.Kill()
		if err := r.startOther(p); err != nil {
			return err
		}
		return pin(r.c.cores[1])
	}
	for _, m := range r.members {
		memory, err := resident(m.Process().PID())
		if err != nil {
			return err
		}
		r.empty += memory
	}
	if err := pin(r.c.cores[1]); err != nil {
		return err
	}
	if err := importPeers(ctx, r.root, p.identities, 0); err != nil {
		return err
	}
	return addNetworks(ctx, r.root, p)
}

// attach plays the fleet until all devices are ready.
func (r *mixRun) attach(ctx context.Context) error {
	f := r.fleet
	for advanced := f.now; f.waiting() > 0; {
		before := f.waiting()
		if err := f.play(ctx, time.Second); err != nil {
			return err
		}
		if int(f.now.Seconds())%reportEvery == 0 {
			r.report("%d devices wait, and the load lags by %.2f s", f.waiting(), f.lag.Seconds())
		}
		if f.lag > maxLag {
			return fmt.Errorf("the load is %v behind its schedule: use fewer clients, or an idle machine", f.lag.Round(time.Second))
		}
		if f.waiting() < before {
			advanced = f.now
		}
		if f.now-advanced > stalledAfter {
			return fmt.Errorf("%d devices get no answer: use fewer clients%s", f.waiting(), r.server().output())
		}
	}
	return nil
}

// measure plays the fleet for some time, and fills in the result.
func (r *mixRun) measure(ctx context.Context, d time.Duration) error {
	f, pid, result := r.fleet, r.server().proc.PID(), r.result
	before, err := procs.CPU(pid)
	if err != nil {
		return err
	}
	f.sent, f.received, f.lag = traffic{}, traffic{}, 0
	if err := f.play(ctx, d); err != nil {
		return err
	}
	after, err := procs.CPU(pid)
	if err != nil {
		return err
	}
	memory, err := resident(pid)
	if err != nil {
		return err
	}
	r.fill(d, after-before, memory, f.sent, f.received)
	result.Unserved, result.Lag = f.unansweredSince(f.now-pathAlive), f.lag.Seconds()
	result.Overload = swarm.Overload(f.lag, 0)
	return nil
}

// fill computes the costs of a device from what the server has used in a time.
func (r *mixRun) fill(d, cpu time.Duration, memory int64, in, out traffic) {
	result := r.result
	result.Cores = float64(cpu) / float64(d)
	result.DevicesPerCore = float64(result.Devices) / result.Cores
	result.In, result.Out = in.rates(result.Devices, d), out.rates(result.Devices, d)
	result.Memory, result.MemoryOfDevice = memory, (memory-r.empty)/int64(result.Devices)
	r.report("%.3f cores, %.0f MB", result.Cores, float64(memory)/1e6)
}

func (t traffic) rates(devices int, d time.Duration) rates {
	deviceHours := float64(devices) * d.Hours()
	return rates{Packets: float64(t.packets) / deviceHours, Bytes: float64(t.bytes) / deviceHours * month.Hours()}
}

// restart stops rootd and starts it again, while the fleet plays for some time. It reports the progress every few seconds.
func (r *mixRun) restart(ctx context.Context, d time.Duration) error {
	f, times := r.fleet, &restartResult{}
	r.result.Restart = times
	signalled := f.now
	stopped := make(chan error, 1)
	go func() { stopped <- r.root.Stop(time.Minute) }()
	for len(stopped) == 0 {
		if err := f.play(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	if err := <-stopped; err != nil {
		return fmt.Errorf("stop rootd: %w", err)
	}
	if err := r.startAgain(); err != nil {
		return err
	}
	started, pid, used := f.now, r.root.Process().PID(), time.Duration(0)
	r.report("stopped and started after %.1f s", (started - signalled).Seconds())
	for step := 1; f.now-signalled < d; step++ {
		if err := f.play(ctx, time.Second); err != nil {
			return err
		}
		waiting := f.unansweredSince(started)
		times.note(waiting, len(f.devices), f.now-signalled)
		if step%reportEvery != 0 {
			continue
		}
		total, err := procs.CPU(pid)
		if err != nil {
			return fmt.Errorf("%w: %s", err, r.root.Process().Output())
		}
		memory, _ := resident(pid)
		r.report("%.0f s after the restart: %d devices wait, %.2f cores, %.0f MB",
			(f.now - signalled).Seconds(), waiting, (total-used).Seconds()/reportEvery, float64(memory)/1e6)
		used = total
	}
	r.result.Unserved = f.unansweredSince(f.now - pathAlive)
	return nil
}

// startAgain starts rootd on the core of the servers.
func (r *mixRun) startAgain() error {
	if err := pin(r.c.cores[0]); err != nil {
		return err
	}
	if err := r.root.Start(); err != nil {
		return err
	}
	return pin(r.c.cores[1])
}

// note records that so many devices still wait at a time.
func (t *restartResult) note(waiting, devices int, at time.Duration) {
	for seconds, most := range map[*float64]int{&t.Half: devices / 2, &t.Most: devices / 100, &t.All: 0} {
		if *seconds == 0 && waiting <= most {
			*seconds = at.Seconds()
		}
	}
}

func printMix(stdout io.Writer, results []*mixResult) error {
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MIX\tSERVER\tDEVICES\tCORES\tDEVICES A CORE\tPACKETS AN HOUR, IN, OUT\tMB A MONTH, IN, OUT\tBYTES OF MEMORY\tUNSERVED\tLAG")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%s\t%d\t%.3f\t%.0f\t%.0f, %.0f\t%.1f, %.1f\t%d\t%d\t%.2f s\n", r.Mix, r.Server, r.Devices, r.Cores, r.DevicesPerCore,
			r.In.Packets, r.Out.Packets, r.In.Bytes/1e6, r.Out.Bytes/1e6, r.MemoryOfDevice, r.Unserved, r.Lag)
	}
	fmt.Fprintln(w, "\nPackets, MB and memory are those of one device. A row counts if no device is unserved, and the load lags less than 0.5 s.")
	for _, r := range results {
		if r.Overload != "" {
			fmt.Fprintf(w, "%s, %s: WARNING: %s\n", r.Mix, r.Server, r.Overload)
		}
		if t := r.Restart; t != nil {
			all := fmt.Sprintf("all after %.0f s", t.All)
			if t.All == 0 {
				all = "not all within the run"
			}
			fmt.Fprintf(w, "%s, %s: half of the devices were served %.0f s after the restart, 99 %% after %.0f s, %s\n",
				r.Mix, r.Server, t.Half, t.Most, all)
		}
	}
	return w.Flush()
}
