package recovery

import "github.com/rootd/rootd/packetpath/internal/timing"

// Any peer can meet a device, and then roam or restart all the time. So each device pays for the resets that it causes, from an allowance
// of time that refills as the time passes. A notice beyond it waits. No device can use up the allowance of another.
const (
	allowance = 2 * timing.Minute
	roamCosts = allowance / 4
	// otherCosts is for the reasons that may be false alarms.
	otherCosts = 8 * timing.Second
)

// notice tells the peers of a device that their direct paths to it may be dead.
type notice struct {
	pending  Set
	sentMs   int64
	refillMs int64 // when the allowance is whole again
}

func (n *notice) advance(o *Orders, now int64) (due Set) {
	cost := int64(otherCosts)
	if n.pending.Has(PeerRoamed) {
		cost = roamCosts
	}
	allowedMs := max(n.sentMs+RetryAfter, n.refillMs+cost-allowance)
	switch {
	case n.pending == 0: // only the allowance must be kept
	case now < allowedMs:
		o.lookAt(allowedMs)
	default:
		due = n.pending
		*n = notice{sentMs: now, refillMs: max(n.refillMs, now) + cost}
	}
	if now < n.refillMs {
		o.lookAt(n.refillMs)
	}
	return due
}
