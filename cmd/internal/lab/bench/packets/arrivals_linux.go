package packets

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/swarm"
	"github.com/rootd/rootd/transport/wait"
)

// A cluster that gets more new devices than it can take must still serve as many in a second as it can at best.

const (
	// mostPercent of the devices count for the rate. The last ones have lost a packet, and wait for a timer of their client.
	mostPercent = 95
	// leastOfBest is the share of its best rate that a cluster must keep when more devices start.
	leastOfBest = 0.8
)

// arrivalResult has the figures of a crowd that starts at one rate. The times count from its first start; 0: not within the run.
type arrivalResult struct {
	Starts   int     `json:"starts_per_second"`
	Served   float64 `json:"served_per_second"`
	Most     float64 `json:"95_percent_s"`
	All      float64 `json:"all_s"`
	CPU      float64 `json:"cpu_ms"` // of all members for one device, until all are served
	Resets   uint64  `json:"resets"`
	Sessions float64 `json:"sessions"` // of one device, when all are served
}

func parseRates(list string) (rates []int, err error) {
	for text := range strings.SplitSeq(list, ",") {
		rate, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || rate < 1 {
			return nil, fmt.Errorf("%q is no number of devices a second", text)
		}
		rates = append(rates, rate)
	}
	return rates, nil
}

// atEachRate gives each cluster a turn for each rate of starts.
func atEachRate(subjects []subject, rates []int) (all []subject) {
	for _, rate := range rates {
		for _, s := range subjects {
			s.startsPerSecond = rate
			all = append(all, s)
		}
	}
	return all
}

// note records how many of the devices are served at a time.
func (a *arrivalResult) note(served, devices int, after time.Duration) {
	if a.Most == 0 {
		a.Served = float64(served) / after.Seconds()
		if 100*served >= mostPercent*devices {
			a.Most = after.Seconds()
		}
	}
	if a.All == 0 && served == devices {
		a.All = after.Seconds()
	}
}

// measureArrival watches a crowd from its start, until all devices are served and have their configurations.
func (r crowdRun) measureArrival(ctx context.Context) error {
	first, err := r.sample(ctx)
	if err != nil {
		return err
	}
	a, devices, lag := r.result.Arrival, r.result.Devices, time.Duration(0)
	for second := 1; a.All == 0 && time.Since(first.at) < r.c.watch; second++ {
		if !wait.For(ctx, time.Second) {
			return ctx.Err()
		}
		s := r.swarm.Status()
		r.result.Unserved, lag = max(s.Unserved, s.Unconfigured), max(lag, s.Lag)
		a.note(devices-r.result.Unserved, devices, time.Since(first.at))
		if second%reportEvery == 0 {
			r.report("%d devices lack an answer, and %d a configuration", s.Unserved, s.Unconfigured)
		}
	}
	last, err := r.sample(ctx)
	if err != nil {
		return err
	}
	if late := swarm.Overload(max(lag, last.Lag), last.Overflowed); late != "" {
		return errors.New(late)
	}
	a.CPU = 1000 * (last.cpu - first.cpu).Seconds() / float64(devices)
	a.Resets, a.Sessions = last.Resets, last.sessions/float64(devices)
	return nil
}

func printArrivals(stdout io.Writer, results []*mixResult) error {
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "MIX\tSERVER\tSTARTS A SECOND\tSERVED A SECOND\t%d %% AFTER\tALL AFTER\tCPU TIME\tRESETS\tSESSIONS\n", mostPercent)
	seconds := func(s float64) string {
		if s == 0 {
			return "never"
		}
		return fmt.Sprintf("%.0f s", s)
	}
	for _, r := range results {
		a := r.Arrival
		fmt.Fprintf(w, "%s\t%s\t%d\t%.0f\t%s\t%s\t%.2f ms\t%d\t%.1f\n",
			r.Mix, r.Server, a.Starts, a.Served, seconds(a.Most), seconds(a.All), a.CPU, a.Resets, a.Sessions)
	}
	fmt.Fprintln(w, "\nCPU time and sessions are those of one device, at all members together.")
	return w.Flush()
}

// judgeArrivals returns an error if a server has left devices out, or has served far fewer in a second because more have started.
func judgeArrivals(results []*mixResult, server string) error {
	results = slices.DeleteFunc(slices.Clone(results), func(r *mixResult) bool { return r.Server != server })
	var errs []error
	for _, r := range results {
		a, best := r.Arrival, 0.0
		for _, other := range results {
			if other.Mix == r.Mix && other.Arrival.Starts <= a.Starts {
				best = max(best, other.Arrival.Served)
			}
		}
		switch {
		case a.All == 0:
			errs = append(errs, fmt.Errorf("%s, %d starts a second: %d devices were never served", r.Mix, a.Starts, r.Unserved))
		case a.Served < leastOfBest*best:
			errs = append(errs, fmt.Errorf("%s, %d starts a second: %.0f were served in a second, but %.0f with fewer starts",
				r.Mix, a.Starts, a.Served, best))
		}
	}
	return errors.Join(errs...)
}
