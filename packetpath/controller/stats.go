package controller

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/count"
	"github.com/rootd/rootd/transport/problem"
)

// Stats are the controller's statistics since its start.
type Stats struct {
	Online    int    // authorized devices that ask this member; counted once a minute
	PushDelay Delays // from the log entry to the push
	Counters
}

// Counters count requests and pushes since the start.
type Counters struct {
	Answered uint64 // requests answered with a configuration
	Denied   uint64 // the device is not authorized
	NotFound uint64 // there is no such network
	Foreign  uint64 // the network belongs to another controller
	Dropped  uint64 // requests dropped because the queue was full
	Unlogged uint64 // new devices that were not reported to the log, because too many asked
	Pushed   uint64 // configurations that no device had asked for
	ShutOut  uint64 // devices notified that they are no longer in a network
	Revoked  uint64 // packets with revocations
}

// Delays is a histogram with the buckets [DelayBounds].
type Delays struct {
	Sum    time.Duration
	Within [len(DelayBounds)]uint64 // cumulative counts
	Count  uint64
}

// DelayBounds are in seconds.
var DelayBounds = [...]float64{0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}

type counters struct {
	Counters
	online     atomic.Int64
	byReason   [reasonCount]atomic.Uint64 // pushes, without retries
	retries    atomic.Uint64
	delays     [len(DelayBounds) + 1]atomic.Uint64 // one per bound; the last counts delays above all bounds
	delaySumMS atomic.Int64
}

// delay records the time, in ms, from a log entry to a push.
func (c *counters) delay(ms int64) {
	ms = max(ms, 0) // clocks of members differ a little
	i, _ := slices.BinarySearch(DelayBounds[:], float64(ms)/1000)
	c.delays[i].Add(1)
	c.delaySumMS.Add(ms)
}

// Stats returns the current statistics.
func (c *Controller) Stats() Stats {
	n := &c.counters
	s := Stats{Online: int(n.online.Load()), Counters: count.Load(&n.Counters), PushDelay: Delays{Sum: time.Duration(n.delaySumMS.Load()) * time.Millisecond}}
	d := &s.PushDelay
	for i := range n.delays {
		if d.Count += n.delays[i].Load(); i < len(d.Within) {
			d.Within[i] = d.Count
		}
	}
	return s
}

// PushReasons returns how many configurations and refusals were pushed for each reason since the start. A push with several reasons
// counts for each of them. The reason "retry" counts the repetitions of pushes that a device has not confirmed.
func (c *Controller) PushReasons() map[string]uint64 {
	counts := map[string]uint64{"retry": c.counters.retries.Load()}
	for r := range reasonCount {
		counts[schedules[r].name] = c.counters.byReason[r].Load()
	}
	return counts
}

// ListProblems returns the problems of the controller, its networks and their devices.
func (c *Controller) ListProblems() (all []problem.Problem) {
	if h := c.hosted.Load(); h != nil && h.closed != nil {
		all = append(all, problem.ControllerNotServed.Newf("", "the networks of a controller are not served: %v", h.closed))
	}
	return slices.Concat(all, c.admin.ListProblems(), c.cloneProblems(), c.unconfiguredProblems())
}
