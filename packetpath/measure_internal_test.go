package packetpath

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/transport/vl1"
)

// measuringWorker returns a worker of a member that can measure peers, but has no sockets.
func (s *steered) measuringWorker(member int) *worker {
	w := s.worker()
	w.root.member, w.root.hints, w.root.roundTrips = table.MemberID(member), make(chan *session), func([]fsm.RoundTrip) {}
	w.now = s.now
	return w
}

// sessionAt returns the session of a current client with a confirmed path.
func sessionAt(a vl1.Address, from netip.AddrPort, rttMs, now int64) *session {
	s := &session{id: vl1.Identity{Address: a}}
	s.version.Store(packVersion(12, 1, 14, 1))
	at, _ := s.heardFrom(origin{addr: from}, 1, now)
	at.echoed.Store(now - rttMs)
	at.echoID.Store(1)
	s.confirm(at.origin, 1, now)
	return s
}

// crowded returns the handoff manager of the first of six members, and the record of a peer of it that is near the second.
func crowded(t *testing.T) (*steered, *handoffManager, *table.Record) {
	s := newSteered(t)
	for id := 1; id <= 6; id++ {
		s.join(id)
		s.up(id, spots(id))
	}
	s.publish(6, 1000)
	s.peer(5, 1, 1, spots(2), 1)
	var rec table.Record
	s.fsm.View().Peer(5, &rec)
	return s, &handoffManager{w: s.measuringWorker(1), runs: map[peerFamily]*measurementRun{}}, &rec
}

// The budget of probes while the pacer does not raise it.
const probeRate, probeBurst = 750, 18_000

// New peers arrive for a minute, much faster than the budget allows.
func TestProbesKeepTheirBudget(t *testing.T) {
	s, c, rec := crowded(t)
	state, probes := s.fsm.View().State(), 0
	for range 60_000 {
		c.w.now++
		c.measureIfDue(state, sessionAt(5, rec.V4, 200, c.w.now), rec, false)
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
	arrive := func(rttMs int64) (peer *session, guess bool) {
		peer = sessionAt(5, rec.V4, rttMs, c.w.now)
		return peer, c.measureIfDue(s.fsm.View().State(), peer, rec, false)
	}
	c.w.root.pacer.Take(pace.Probes, probeBurst, c.w.now)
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
	if peer, guess := arrive(200); guess || peer.measurement(false) == nil {
		t.Error("a peer has not adopted the measurement of its area")
	}
	if len(c.runs) > 0 {
		t.Error("a measurement has begun")
	}
}

func TestAMemberThatIsBehindDoesNotMeasure(t *testing.T) {
	s, c, rec := crowded(t)
	peer := sessionAt(5, rec.V4, 200, c.w.now)
	c.w.root.samples = make(chan rttSample, 1)
	c.w.root.pacer.Adjust(pace.Load{Fill: 1}, c.w.now)
	if guess := c.measureIfDue(s.fsm.View().State(), peer, rec, false); guess || len(c.runs) > 0 {
		t.Errorf("%d measurements have begun; the peer is moved by a guess: %t", len(c.runs), guess)
	}
	c.w.now += 10_000
	c.measureIfDue(s.fsm.View().State(), peer, rec, false)
	if len(c.runs) != 1 {
		t.Fatalf("%d measurements have begun after the member has caught up, want 1", len(c.runs))
	}
	c.w.root.pacer.Adjust(pace.Load{Fill: 1}, c.w.now)
	c.w.measured(peer, peer.v4.Load(), 900)
	if len(c.w.root.samples) > 0 {
		t.Error("the time in the member's own queue counts as a round trip")
	}
}

func TestProbesDoNotAllocate(t *testing.T) {
	b := newBench(t)
	s, from := b.w.root.sessionsForTest()[0], b.froms[0]
	b.join(t, fsm.Changes{{Address: s.id.Address, Key: s.id.Key, HasKey: true, Member: 2, Epoch: 1, V4: from.addr, Planet: 5}})
	var echoSpace, okSpace [64]byte
	if n := testing.AllocsPerRun(100, func() {
		b.w.probeForMember(2, peerFamily{peer: s.id.Address})
		echo := vl1.NewPacket(echoSpace[:0], 1, b.w.root.self.Address, s.id.Address, vl1.VerbEcho)
		b.w.budget = len(echo)
		b.w.probePacket(s, echo, from)
		f := &s.measuring.Load().probed.Load().families[0]
		ok := vl1.NewPacket(okSpace[:0], 2, b.w.root.self.Address, s.id.Address, vl1.VerbOK)
		b.w.probePacket(s, vl1.AppendOKEcho(ok, f.echoes[(f.sent-1)%probesEach].id, nil), from)
		b.w.flush()
	}); n != 0 || b.w.n[ProbesDone] < 100 {
		t.Errorf("%v allocations for each of %d probes", n, b.w.n[ProbesDone])
	}
}
