package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	rootCore = "0"
	loadCore = "1"

	floodIdentities = 8192 // that rootswarm flood can forge
)

// overload is a swarm that relays, beside 20,000 forged HELLOs a second.
type overload struct {
	name    string
	clients int
	swarm   string // flags of rootswarm
	flood   string
}

var overloads = []overload{
	{"flood beside 50,000 new devices", 50_000, "-frame-every 5s -ramp 10s -warmup 5s -duration 10s -fresh 1", "-as strangers"},
	// The forged HELLOs name further devices of the log, so each costs a key agreement, as a device that arrives does.
	{"flood beside 60,000 frames a second", 5_000, "-frame-every 83ms -ramp 1s -warmup 8s -duration 5s", "-as clients -seed 2 -clients 8192"},
}

// flood measures how devices fare while their member is short of time. It has one core, and the load the other.
func (s *session) flood(ctx context.Context) error {
	forged, err := swarmIdentities(2, floodIdentities)
	if err != nil {
		return err
	}
	for _, o := range overloads {
		devices, err := swarmIdentities(1, o.clients)
		if err != nil {
			return err
		}
		devices = append(devices, forged...)
		if err := inTurns(s.rounds, s.builds, func(b build) error { return s.floodOnce(ctx, b, o, devices) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) floodOnce(ctx context.Context, b build, o overload, devices []vl1.Identity) error {
	r := &rootd{build: b, env: []string{"GOMAXPROCS=1"}}
	defer r.stop()
	if err := r.start(ctx, s.dir, 1); err != nil {
		return err
	}
	if err := r.importPeers(ctx, devices); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "taskset", "-apc", rootCore, fmt.Sprint(r.pids()[0])).CombinedOutput(); err != nil {
		return fmt.Errorf("give rootd a core of its own: %w: %s", err, out)
	}
	rootswarm := []string{"-c", loadCore, s.tool("rootswarm")}
	flood := slices.Concat(rootswarm, []string{"flood", "-planet", r.planet()}, strings.Fields(o.flood))
	strangers, err := procs.Start(procs.Command{Path: "taskset", Args: flood})
	if err != nil {
		return err
	}
	defer strangers.Kill()

	traffic := strings.Fields("-relay -json " + o.swarm)
	swarm := exec.CommandContext(ctx, "taskset", slices.Concat(rootswarm, r.swarmFlags(o.clients), traffic)...)
	swarm.Stderr = s.progress
	out, err := swarm.Output()
	if err != nil {
		return fmt.Errorf("run the swarm: %w", err)
	}
	var report struct {
		Online float64 `json:"online"`
		Lost   float64 `json:"frames_lost"`
		P50    float64 `json:"latency_p50_us"`
		P99    float64 `json:"latency_p99_us"`
	}
	if err := json.Unmarshal(out, &report); err != nil {
		return fmt.Errorf("read the report of the swarm: %w", err)
	}
	s.table.add(figure{name: o.name + ": devices online", higherIsBetter: true}, b.name, report.Online)
	s.table.add(figure{name: o.name + ": frames lost, %", periodic: true}, b.name, 100*report.Lost)
	s.table.add(figure{name: o.name + ": p50 of a frame, ms"}, b.name, report.P50/1000)
	s.table.add(figure{name: o.name + ": p99 of a frame, ms"}, b.name, report.P99/1000)
	fmt.Fprintf(s.progress, "%s: %.3f %% lost, p99 %.1f ms\n", b.name, 100*report.Lost, report.P99/1000)
	return nil
}
