package packetpath

import (
	"sync"

	"github.com/rootd/rootd/transport/vl1"
)

// A member that steps back (takeover.go) claims a long round trip in its answers to HELLOs. The client keeps that latency for the path
// until another such answer changes it. If the member did not correct it later, the client could prefer the next member that steps back.
//
// The latency is the client's clock minus the timestamp in the answer. So only a HELLO allows an exact correction. But a client that has
// moved to another member sends no HELLO here, only an ECHO when a reset tests its paths. It accepts the answer to a HELLO for that ECHO,
// too, and this member estimates the timestamp from the last HELLO.
const (
	stepBackBy = 1_000 // ms that a member which steps back adds to the round trip
	// A client averages each round trip with the one before. So this many true ones make up for stepBackBy.
	correctingAnswers = 8

	// estimateFor is the time, in ms, for which a client's clock is estimated. Before it ends, the client has dropped a path that it does
	// not use, or has sent a HELLO on one that it uses.
	estimateFor = 250_000
	// driftDivisor allows for two clocks that differ by 500 ppm, the fastest correction that NTP makes.
	driftDivisor = 2_000
	// clockRounding is kept back, in ms, when a timestamp of a client is advanced. A latency of 0 or less would count as the worst.
	clockRounding = 2
)

// clockSample is the clock of a client in a HELLO.
type clockSample struct {
	clock     uint64
	arrivedMs int64
}

// estimate returns a time that the client's clock has certainly reached. ok is false if the sample is too old.
func (c clockSample) estimate(now int64) (clock uint64, ok bool) {
	age := max(0, now-c.arrivedMs)
	return c.clock + uint64(age-age/driftDivisor) - clockRounding, age <= estimateFor
}

// clockSamples holds a sample for each session that has markSlowed. Few sessions ever need one, so it is not one of their fields.
// Any goroutine may use it.
type clockSamples struct {
	mu  sync.Mutex // guards all
	all map[vl1.Address]clockSample
}

func (c *clockSamples) set(peer vl1.Address, sample clockSample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[vl1.Address]clockSample{}
	}
	c.all[peer] = sample
}

func (c *clockSamples) estimate(peer vl1.Address, now int64) (clock uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sample, ok := c.all[peer]
	if !ok {
		return 0, false
	}
	return sample.estimate(now)
}

func (c *clockSamples) forget(peer vl1.Address) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.all, peer)
}

// steerByLatency follows the answer to a HELLO. A client that was told a long round trip must not leave for a root that it cannot reach
// either, so it is reset. When this member is well again, the client gets the true round trip until it believes it.
func (w *worker) steerByLatency(s *session, at *path, helloID uint64, ok vl1.OKHello) {
	switch {
	case w.around.stepsBack:
		s.marks.set(markSlowed, true)
		s.marks.set(markCorrected, false)
		w.root.clientClocks.set(s.id.Address, clockSample{clock: ok.Clock + stepBackBy, arrivedMs: w.now})
		if at.confirmed.Load() && s.settled() && w.testsPaths() {
			w.request(request{kind: kindKnock, s: s, at: at})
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
	if !awaitsCorrection || w.around.stepsBack || at == nil || !at.confirmed.Load() || !s.settled() {
		return
	}
	if clock, ok := w.root.clientClocks.estimate(s.id.Address, w.now); ok {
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
func (w *worker) forgetCorrection(s *session) {
	if s.marks.has(markCorrected) {
		s.marks.set(markSlowed|markCorrected, false)
		w.root.clientClocks.forget(s.id.Address)
	}
}
