// Package loss tells packet loss from failure. A detector that counts unanswered probes asks it how many prove anything.
package loss

import (
	"math"
	"math/bits"
)

// History holds the results of the last 64 probes of one path. Bit 0 is the latest, and a set bit is a probe without an answer. The zero
// value has seen no loss.
type History uint64

const (
	// falseAlarms is the accepted chance that loss alone causes a run of unanswered probes that counts as a failure.
	falseAlarms = 1e-5
	// leastSpan keeps the first lost probe from counting as a rate of 100 %.
	leastSpan = 8
)

// Add returns the history with one more probe.
func (h History) Add(answered bool) History {
	if answered {
		return h << 1
	}
	return h<<1 | 1
}

// Missed returns the number of probes since the last one that was answered.
func (h History) Missed() int { return bits.TrailingZeros64(^uint64(h)) }

// Rate returns the share of lost probes before the present run of missed ones. It counts from the oldest loss, so it rises quickly when
// a path turns bad.
func (h History) Rate() float64 {
	before := uint64(h) >> h.Missed()
	return float64(bits.OnesCount64(before)) / float64(max(bits.Len64(before), leastSpan))
}

// Needed returns how many missed probes in a row show a failure: least on a path without loss, and never more than most.
func (h History) Needed(least, most int) int {
	rate := h.Rate()
	if rate == 0 {
		return least
	}
	return min(max(int(math.Ceil(math.Log(falseAlarms)/math.Log(rate))), least), most)
}

// Failed reports whether the present run of missed probes is too long for the loss before it. See [History.Needed].
func (h History) Failed(least, most int) bool { return h.Missed() >= h.Needed(least, most) }
