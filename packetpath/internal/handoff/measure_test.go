package handoff

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// measuringWorker returns a worker of a member that can measure peers, but has no sockets.
func (s *steered) measuringWorker(member int) *Worker {
	w := s.worker()
	w.Member, w.hinted, w.options.RoundTrips = table.MemberID(member), make(chan *session.Session), func([]fsm.RoundTrip) {}
	w.Now = s.now
	return w
}

// sessionAt returns the session of a current client with a confirmed path.
func sessionAt(a vl1.Address, from netip.AddrPort, rttMs, now int64) *session.Session {
	s := &session.Session{ID: vl1.Identity{Address: a}}
	s.Version.Store(session.PackVersion(12, 1, 14, 1))
	at, _ := s.HeardFrom(session.Origin{Addr: from}, 1, now)
	at.Echoed.Store(now - rttMs)
	at.EchoID.Store(1)
	s.Confirm(at.Origin, 1, now)
	return s
}

// crowded returns the handoff manager of the first of six members, and the record of a peer of it that is near the second.
func crowded(t *testing.T) (*steered, *Manager, *table.Record) {
	s := newSteered(t)
	for id := 1; id <= 6; id++ {
		s.join(id)
		s.up(id, spots(id))
	}
	s.publish(6, 1000)
	s.peer(5, 1, 1, spots(2), 1)
	var rec table.Record
	s.fsm.View().Peer(5, &rec)
	return s, &Manager{w: s.measuringWorker(1), runs: map[session.PeerFamily]*measurementRun{}}, &rec
}

// The budget of probes while the pacer does not raise it.
const probeRate, probeBurst = 750, 18_000

// New peers arrive for a minute, much faster than the budget allows.
func TestProbesKeepTheirBudget(t *testing.T) {
	s, c, rec := crowded(t)
	state, probes := s.fsm.View().State(), 0
	for range 60_000 {
		c.w.Now++
		c.measureIfDue(state, sessionAt(5, rec.V4, 200, c.w.Now), rec, false)
		for key, run := range c.runs {
			probes += probesEach * len(run.series)
			c.endRun(key)
		}
	}
	if want := probeBurst + 60*probeRate; probes > want || probes < want*99/100 {
		t.Errorf("%d probes, want just under %d", probes, want)
	}
}

func TestPeersBeyondTheBudget(t *testing.T) {
	s, c, rec := crowded(t)
	arrive := func(rttMs int64) (peer *session.Session, guess bool) {
		peer = sessionAt(5, rec.V4, rttMs, c.w.Now)
		return peer, c.measureIfDue(s.fsm.View().State(), peer, rec, false)
	}
	c.w.Pacer.Take(pace.Probes, probeBurst, c.w.Now)
	if _, guess := arrive(guessAbove + 1); !guess {
		t.Error("a distant peer is not moved by its position")
	}
	if _, guess := arrive(guessAbove); guess {
		t.Error("a near peer is moved by its position")
	}
	near, _ := geo.Areas(rec.V4.Addr())
	for id := table.MemberID(1); id <= 6; id++ {
		s.do(&fsm.RoundTrips{Member: id, Epoch: 1, Rows: []fsm.RoundTrip{{Area: near, N: 3, Micros: 200_000 / uint32(id)}}})
	}
	if peer, guess := arrive(200); guess || lastMeasurement(peer, false) == nil {
		t.Error("a peer has not adopted the measurement of its area")
	}
	if len(c.runs) > 0 {
		t.Error("a measurement has begun")
	}
}

func TestAMemberThatIsBehindDoesNotMeasure(t *testing.T) {
	s, c, rec := crowded(t)
	peer := sessionAt(5, rec.V4, 200, c.w.Now)
	c.w.samples = make(chan rttSample, 1)
	c.w.Pacer.Adjust(pace.Load{Fill: 1}, c.w.Now)
	if guess := c.measureIfDue(s.fsm.View().State(), peer, rec, false); guess || len(c.runs) > 0 {
		t.Errorf("%d measurements have begun; the peer is moved by a guess: %t", len(c.runs), guess)
	}
	c.w.Now += 10_000
	c.measureIfDue(s.fsm.View().State(), peer, rec, false)
	if len(c.runs) != 1 {
		t.Fatalf("%d measurements have begun after the member has caught up, want 1", len(c.runs))
	}
	c.w.Pacer.Adjust(pace.Load{Fill: 1}, c.w.Now)
	c.w.Measured(peer, peer.V4.Load(), 900)
	if len(c.w.samples) > 0 {
		t.Error("the time in the member's own queue counts as a round trip")
	}
}
