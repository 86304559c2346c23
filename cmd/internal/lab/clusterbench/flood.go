package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	floodClients = 50_000
	rootCore     = "0"
	loadCore     = "1"
)

// flood starts many devices that relay, beside forged HELLOs. The member has one core, and the load the other.
func (s *session) flood(ctx context.Context) error {
	devices, err := swarmIdentities(floodClients)
	if err != nil {
		return err
	}
	return inTurns(s.rounds, s.builds, func(b build) error { return s.floodOnce(ctx, b, devices) })
}

func (s *session) floodOnce(ctx context.Context, b build, devices []vl1.Identity) error {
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
	strangers, err := procs.Start(procs.Command{Path: "taskset", Args: slices.Concat(rootswarm, []string{"flood", "-planet", r.planet()})})
	if err != nil {
		return err
	}
	defer strangers.Kill()

	traffic := []string{"-relay", "-frame-every", "5s", "-ramp", "10s", "-warmup", "5s", "-duration", "10s", "-json"}
	swarm := exec.CommandContext(ctx, "taskset", slices.Concat(rootswarm, r.swarmFlags(floodClients), traffic)...)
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
	s.table.add(figure{name: "flood: devices online", higherIsBetter: true}, b.name, report.Online)
	s.table.add(figure{name: "flood: frames lost, %", periodic: true}, b.name, 100*report.Lost)
	s.table.add(figure{name: "flood: p50 of a frame, ms"}, b.name, report.P50/1000)
	s.table.add(figure{name: "flood: p99 of a frame, ms"}, b.name, report.P99/1000)
	fmt.Fprintf(s.progress, "%s: %.3f %% lost, p99 %.1f ms\n", b.name, 100*report.Lost, report.P99/1000)
	return nil
}
