package session

import "github.com/rootd/rootd/packetpath/internal/timing"

// SampleClock stores the clock of a client from a HELLO.
// The offset is stored first and loaded last. So a concurrent estimate never takes an offset for newer than it is.
func (s *Session) SampleClock(clock uint64, now int64) {
	s.clockOffset.Store(clock - uint64(now))
	s.clockSampled.Set(now)
}

// EstimateClock returns a time that the client's clock has certainly reached. ok is false if there is no recent sample.
func (s *Session) EstimateClock(now int64) (clock uint64, ok bool) {
	age := max(0, s.clockSampled.Since(now))
	margin := age/driftDivisor + ClockRounding
	return uint64(now-margin) + s.clockOffset.Load(), age <= estimateFor
}

// ForgetCorrection ends the correction of the round trip. It waits for a visit, because each socket of the client needs it.
func (s *Session) ForgetCorrection() {
	if s.Marks.Has(MarkCorrected) {
		s.Marks.Set(MarkSlowed|MarkCorrected, false)
	}
}

const (
	// estimateFor is the time, in ms, for which a client's clock is estimated. Before it ends, the client has dropped a path that it does
	// not use, or has sent a HELLO on one that it uses.
	estimateFor = timing.PathExpiry + 7*timing.Second
	// driftDivisor allows for two clocks that differ by 500 ppm, the fastest correction that NTP makes.
	driftDivisor = 2_000
	// ClockRounding is kept back, in ms, when a timestamp of a client is advanced. A latency of 0 or less would count as the worst.
	ClockRounding = 2
)
