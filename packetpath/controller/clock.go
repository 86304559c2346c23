package controller

import (
	"math"
	"sync/atomic"
	"time"
)

// clock provides the issue time of certificates. Devices reject a certificate that is older than the one they have, and any member may issue
// the next one. So all members follow the leader's clock, whose time is in each log entry.
//
// Entries arrive with a delay, so the clock uses the smallest difference of the last one or two minutes.
type clock struct {
	ahead atomic.Int64 // estimated ms by which this machine's clock is ahead of the leader's
	last  atomic.Int64 // the latest time that now returned, ms

	// The rest belongs to the goroutine that calls observe.
	log               int64 // the log's time at the last call
	began             time.Time
	current, previous int64 // smallest differences of this minute and the previous one
	steady            int64 // the difference has been about this since steadySince
	steadySince       time.Time
}

// A member that catches up applies old entries, which look like a wrong clock. But their age shrinks fast. So a large difference counts only
// once it is steady.
const (
	largeDifference = 30_000 // ms
	steadyWithin    = 1500   // ms
	steadyFor       = 3 * time.Second
)

// observe updates the estimate from the log's time. Call it soon after entries were applied.
func (c *clock) observe(log int64, now time.Time) {
	first := c.log == 0
	if log == c.log {
		return
	}
	if c.log = log; first { // that entry may have been applied long ago
		c.began, c.current, c.previous = now, math.MaxInt64, math.MaxInt64
		return
	}
	difference := now.UnixMilli() - log
	if max(difference-c.steady, c.steady-difference) > steadyWithin {
		c.steady, c.steadySince = difference, now
	}
	if difference-c.ahead.Load() > largeDifference && now.Sub(c.steadySince) < steadyFor {
		return
	}
	if now.Sub(c.began) > time.Minute {
		c.began, c.previous, c.current = now, c.current, math.MaxInt64
	}
	c.current = min(c.current, difference)
	c.ahead.Store(min(c.current, c.previous))
}

// now returns the time in ms since 1970. It never goes back.
func (c *clock) now(machine time.Time) int64 {
	t := machine.UnixMilli() - c.ahead.Load()
	for {
		last := c.last.Load()
		if t <= last {
			return last
		}
		if c.last.CompareAndSwap(last, t) {
			return t
		}
	}
}
