package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// A member that withdraws (takeover.go) claims a long round trip in its answers to HELLOs. The client keeps that latency for the path
// until another such answer changes it. If the member did not correct it later, the client could prefer the next member that withdraws.
//
// The latency is the client's clock minus the timestamp in the answer. So only a HELLO allows an exact correction. But a client that has
// moved to another member sends no HELLO here, only an ECHO when a reset tests its paths. It accepts the answer to a HELLO for that ECHO,
// too, and this member estimates the timestamp from the last HELLO.
const (
	withdrawnDelay = 1_000 // ms that a member which withdraws adds to the round trip
	// A client averages each round trip with the one before. So this many true ones make up for withdrawnDelay.
	correctingAnswers = 8

	// estimateFor is the time, in ms, for which a client's clock is estimated. Before it ends, the client has dropped a path that it does
	// not use, or has sent a HELLO on one that it uses.
	estimateFor = 250_000
	// driftDivisor allows for two clocks that differ by 500 ppm, the fastest correction that NTP makes.
	driftDivisor = 2_000
	// clockRounding is kept back, in ms, when a timestamp of a client is advanced. A latency of 0 or less would count as the worst.
	clockRounding = 2
)

// sampleClock stores the clock of a client from a HELLO.
// The offset is stored first and loaded last. So a concurrent estimate never takes an offset for newer than it is.
func (s *session) sampleClock(clock uint64, now int64) {
	s.clockOffset.Store(clock - uint64(now))
	s.clockSampled.set(now)
}

// estimateClock returns a time that the client's clock has certainly reached. ok is false if there is no recent sample.
func (s *session) estimateClock(now int64) (clock uint64, ok bool) {
	age := max(0, s.clockSampled.since(now))
	margin := age/driftDivisor + clockRounding
	return uint64(now-margin) + s.clockOffset.Load(), age <= estimateFor
}

// steerByLatency follows the answer to a HELLO. A client that was told a long round trip must not leave for a root that it cannot reach
// either, so it is reset. When this member is well again, the client gets the true round trip until it believes it.
func (w *worker) steerByLatency(s *session, at *path, helloID uint64, ok vl1.OKHello) {
	switch {
	case w.around.isWithdrawn:
		s.sampleClock(ok.Clock+withdrawnDelay, w.now)
		s.marks.set(markSlowed, true)
		s.marks.set(markCorrected, false)
		if at.confirmed.Load() && s.settled() && w.testsPaths() {
			w.root.reportSign(reset.MemberWithdrawn, s, at)
		}
	case s.marks.has(markSlowed) && at.confirmed.Load():
		s.marks.set(markCorrected, true)
		ok.Worlds = nil
		w.sendCorrection(s, at, helloID, &ok)
	}
}

// correctAtEcho corrects the round trip of the path that an ECHO tests. The next HELLO still gets the exact one. at may be nil.
func (w *worker) correctAtEcho(s *session, at *path, echoID uint64) {
	awaitsCorrection := s.marks.has(markSlowed) && !s.marks.has(markCorrected)
	if !awaitsCorrection || w.around.isWithdrawn || at == nil || !at.confirmed.Load() || !s.settled() {
		return
	}
	if clock, ok := s.estimateClock(w.now); ok {
		answer := w.okHello(s.protocol(), clock, at.addr)
		w.sendCorrection(s, at, echoID, &answer)
	}
}

func (w *worker) sendCorrection(s *session, at *path, requestID uint64, ok *vl1.OKHello) {
	for range correctingAnswers {
		w.seal(at.origin, s, vl1.AppendOKHello(w.packet(s.id.Address, vl1.VerbOK), requestID, ok))
	}
}

// forgetCorrection ends the correction of the round trip. It waits for a visit, because each socket of the client needs it.
func (s *session) forgetCorrection() {
	if s.marks.has(markCorrected) {
		s.marks.set(markSlowed|markCorrected, false)
	}
}
