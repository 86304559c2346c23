package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// A member that withdraws (surroundings.go) claims a long round trip in its answers to HELLOs. The client keeps that latency for the path
// until another such answer changes it. If the member did not correct it later, the client could prefer the next member that withdraws.
//
// The latency is the client's clock minus the timestamp in the answer. So only a HELLO allows an exact correction. But a client that has
// moved to another member sends no HELLO here, only an ECHO when a reset tests its paths. It accepts the answer to a HELLO for that ECHO,
// too, and this member estimates the timestamp from the last HELLO.
const (
	withdrawnDelay = 1_000 // ms that a member which withdraws adds to the round trip
	// A client averages each round trip with the one before. So this many true ones make up for withdrawnDelay.
	correctingAnswers = 8
)

// steerByLatency follows the answer to a HELLO. A client that was told a long round trip must not leave for a root that it cannot reach
// either, so it is reset. When this member is well again, the client gets the true round trip until it believes it.
func (w *worker) steerByLatency(s *session.Session, at *session.Path, helloID uint64, ok vl1.OKHello) {
	switch {
	case w.Around.IsWithdrawn:
		s.SampleClock(ok.Clock+withdrawnDelay, w.Now)
		s.Marks.Set(session.MarkSlowed, true)
		s.Marks.Set(session.MarkCorrected, false)
		if at.Confirmed.Load() && s.Settled() && w.TestsPaths() {
			w.repairs.Offer(recovery.MemberWithdrawn, s, at)
		}
	case s.Marks.Has(session.MarkSlowed) && at.Confirmed.Load():
		s.Marks.Set(session.MarkCorrected, true)
		ok.Worlds = nil
		w.sendCorrection(s, at, helloID, &ok)
	}
}

// correctAtEcho corrects the round trip of the path that an ECHO tests. The next HELLO still gets the exact one. at may be nil.
func (w *worker) correctAtEcho(s *session.Session, at *session.Path, echoID uint64) {
	awaitsCorrection := s.Marks.Has(session.MarkSlowed) && !s.Marks.Has(session.MarkCorrected)
	if !awaitsCorrection || w.Around.IsWithdrawn || at == nil || !at.Confirmed.Load() || !s.Settled() {
		return
	}
	if clock, ok := s.EstimateClock(w.Now); ok {
		answer := w.okHello(s.Protocol(), clock, at.Addr)
		w.sendCorrection(s, at, echoID, &answer)
	}
}

func (w *worker) sendCorrection(s *session.Session, at *session.Path, requestID uint64, ok *vl1.OKHello) {
	for range correctingAnswers {
		w.Seal(at.Origin, s, vl1.AppendOKHello(w.Packet(s.ID.Address, vl1.VerbOK), requestID, ok))
	}
}
