package packets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/rootd/rootd/cmd/internal/lab/swarm"
	"github.com/rootd/rootd/transport/wait"
)

// meshResult has the figures of devices that send requests to strangers.
type meshResult struct {
	Requests uint64  `json:"requests"`
	Lost     uint64  `json:"lost"`
	P50      float64 `json:"p50_ms"` // from the first ARP request to the answer
	P99      float64 `json:"p99_ms"`
	Cores    float64 `json:"cores"`

	// The following are for one new pair. They are sums over all members, without what the idle devices cost.
	CPU           float64 `json:"cpu_ms"`
	Datagrams     float64 `json:"datagrams"` // from and to devices
	LinkDatagrams float64 `json:"link_datagrams"`
}

// measureMesh begins the requests, and measures what they add to the idle devices.
func (r crowdRun) measureMesh(ctx context.Context) error {
	before, err := r.sample(ctx)
	if err != nil {
		return err
	}
	r.swarm.Measure()
	if !wait.For(ctx, r.c.mix) {
		return ctx.Err()
	}
	after, err := r.sample(ctx)
	if err != nil {
		return err
	}
	requests := r.swarm.EndRequests(ctx)
	if requests.Begun == 0 {
		return errors.New("no device has begun a request: give a longer -mix")
	}

	idle, d, pairs := r.result, after.at.Sub(before.at), float64(requests.Begun)
	cpu, devices := (after.cpu - before.cpu).Seconds(), float64(idle.Devices)
	datagrams := float64(after.ToRoots.Packets + after.FromRoots.Packets - before.ToRoots.Packets - before.FromRoots.Packets)
	result := &meshResult{
		Requests: requests.Begun, Lost: requests.Begun - requests.Answered,
		P50: 1000 * requests.P50.Seconds(), P99: 1000 * requests.P99.Seconds(), Cores: cpu / d.Seconds(),
		CPU:       1000 * (cpu - idle.Cores*d.Seconds()) / pairs,
		Datagrams: (datagrams - (idle.In.Packets+idle.Out.Packets)*devices*d.Hours()) / pairs,
	}
	if idle.Cluster != nil {
		result.LinkDatagrams = (after.link - before.link - idle.Cluster.LinkDatagrams*devices*d.Minutes()) / pairs
	}
	r.result.Mesh = result
	r.result.Overload = cmp.Or(r.result.Overload, swarm.Overload(after.Lag, after.Overflowed-before.Overflowed))
	r.report("%d new pairs, %.3f cores", requests.Begun, result.Cores)
	return r.refuseLateMesh()
}

// refuseLateMesh returns an error if the devices of a mesh have not kept up. Their figures would be those of the load.
func (r crowdRun) refuseLateMesh() error {
	if r.c.mesh == 0 || r.result.Overload == "" {
		return nil
	}
	return errors.New(r.result.Overload)
}

func printMeshes(stdout io.Writer, results []*mixResult) error {
	results = slices.DeleteFunc(slices.Clone(results), func(r *mixResult) bool { return r.Mesh == nil })
	if len(results) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nSERVER\tNEW PAIRS\tLOST\tANSWER, 50, 99 %\tCORES\tCPU TIME\tDATAGRAMS OF DEVICES\tDATAGRAMS BETWEEN MEMBERS")
	for _, r := range results {
		m := r.Mesh
		fmt.Fprintf(w, "%s\t%d\t%d\t%.0f, %.0f ms\t%.3f\t%.3f ms\t%.1f\t%.1f\n",
			r.Server, m.Requests, m.Lost, m.P50, m.P99, m.Cores, m.CPU, m.Datagrams, m.LinkDatagrams)
	}
	fmt.Fprintln(w, "\nCPU time and datagrams are those of one new pair, without what idle devices cost.")
	for _, r := range results {
		if r.Cluster != nil && r.Cluster.Recovery != nil {
			fmt.Fprintf(w, "%s, after the kill: %v\n", r.Server, r.Cluster.Recovery.Pairs)
		}
	}
	return w.Flush()
}
