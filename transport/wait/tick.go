package wait

import (
	"context"
	"time"
)

// Waking an idle process costs more than the work of most loops. So loops do not count their pauses from their own start: they wake at
// the multiples of their period, together with all others.

// Rest is the period of a loop that has nothing to do.
const Rest = time.Second

// tickOrigin is a whole minute, so that ticks in virtual time fall alike in each run. Add keeps the reading of the monotonic clock.
var tickOrigin = processStart.Add(-processStart.Sub(processStart.Truncate(time.Minute)))

// UntilTick returns the time until the next multiple of period. It is positive, and at most period.
func UntilTick(period time.Duration) time.Duration {
	passed := time.Since(tickOrigin) % period
	if passed < 0 { // virtual time may begin before the process
		passed += period
	}
	return period - passed
}

// Tick waits for the next multiple of period, and returns false if ctx ended.
func Tick(ctx context.Context, period time.Duration) bool { return For(ctx, UntilTick(period)) }

// NextTick is [Tick] for a select. Keep the channel until it has fired: otherwise a busy loop would miss its ticks.
func NextTick(period time.Duration) <-chan time.Time { return time.After(UntilTick(period)) }

// TickAfter is [Tick] for a loop that has nothing to do until woken is ready. It returns at the next tick of [Rest] in any case.
func TickAfter(ctx context.Context, woken <-chan struct{}, period time.Duration) bool {
	rest := time.NewTimer(UntilTick(Rest))
	defer rest.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-rest.C:
		return true
	case <-woken:
		return Tick(ctx, period)
	}
}
