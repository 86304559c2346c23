package handoff

import (
	"cmp"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// world simulates 24 hours of a cluster. The state machine and the decisions are the real ones. The peers have noisy round trips, members
// fail and come back, and the database of positions is replaced.
type world struct {
	*steered
	random   *rand.Rand
	members  []spot
	epochs   []int
	down     []int64 // ms at which it comes up again; 0: it is up
	peers    []traveller
	managers []*Manager // by member

	moves, failed, refused, learned, pairs int
}

type spot struct{ lat, lon float64 }

// traveller is one peer, with its position and its handoffs.
type traveller struct {
	spot
	address vl1.Address
	access  float64         // ms to its first internet exchange
	detour  map[int]float64 // by member: ms in addition to the distance
	at      int             // member; 0: none
	back    int64           // ms at which it attaches to another member after its own failed
	target  int             // of a handoff that is not over
	pushes  []int64         // ms
	from    int             // of the last handoff
	movedAt int64
	session *session.Session // at its member
}

const (
	stabilityTick = 10_000
	stabilityLong = 24 * 3_600_000
	learning      = 2 * 3_600_000 // at first there are no measurements: a peer that was sent to the wrong member comes back once
)

func (p spot) unit() geo.Unit { return geo.Point{Lat: p.lat, Lon: p.lon}.Unit() }

func km(a, b spot) float64 { return geo.Km(a.unit(), b.unit()) }

// rtt returns the true round trip in ms: cables of 1.3 times the distance, the detour, the access, and noise.
func (s *world) rtt(t *traveller, member int) float64 {
	v := km(t.spot, s.members[member])/100*1.3 + t.detour[member] + t.access
	v *= 1 + 0.03*s.random.NormFloat64()
	if s.random.IntN(20) == 0 {
		v += s.random.ExpFloat64() * 80 // a queue somewhere
	}
	return max(0.5, v)
}

func newWorld(t *testing.T, peers int) *world {
	s := &world{
		steered: newSteered(t), random: rand.New(rand.NewPCG(1, 2)),
		// Amsterdam and Frankfurt are 6 ms apart. Singapore, the last one, fails again and again.
		members: []spot{{}, {52.37, 4.89}, {50.11, 8.68}, {40.71, -74.01}, {37.77, -122.42}, {-26.2, 28.05}, {1.35, 103.82}},
	}
	n := len(s.members) - 1
	s.epochs, s.down, s.managers = make([]int, n+1), make([]int64, n+1), make([]*Manager, n+1)
	for id := 1; id <= n; id++ {
		s.join(id)
		s.rise(id)
		s.managers[id] = &Manager{w: s.measuringWorker(id), runs: map[session.PeerFamily]*measurementRun{}}
	}
	s.publish(n, 1000)
	for i := range peers {
		p := traveller{address: vl1.Address(i + 1), access: s.random.ExpFloat64() * 15, detour: map[int]float64{}}
		hub := s.members[1+s.random.IntN(n)]
		p.spot = spot{max(-60, min(70, hub.lat+s.random.NormFloat64()*12)), hub.lon + s.random.NormFloat64()*20}
		for id := 1; id <= n; id++ {
			if s.random.IntN(5) == 0 {
				p.detour[id] = s.random.ExpFloat64() * 60
			}
		}
		p.back = s.now + s.random.Int64N(600_000)
		s.peers = append(s.peers, p)
	}
	return s
}

func (s *world) rise(id int) {
	s.up(id, s.members[id].unit())
	st := s.fsm.View().State()
	m, _ := st.Member(table.MemberID(id))
	s.epochs[id], s.down[id] = int(m.Epoch), 0
}

func (s *world) fall(id int, until int64) {
	s.do(&fsm.MemberDown{ID: table.MemberID(id), Epoch: uint16(s.epochs[id]), Cause: fsm.DownStopped})
	s.down[id] = until
	for i := range s.peers {
		if p := &s.peers[i]; p.at == id {
			p.at, p.target, p.back = 0, 0, s.now+s.random.Int64N(60_000)
		}
	}
}

func (t *traveller) endpoint() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, byte(t.address >> 8), byte(t.address), 7}), 5)
}

// attach reports the peer at a member. The position is that of the database, with an error of about errorKm.
func (s *world) attach(t *traveller, id int) {
	s.do(fsm.Changes{{
		Address: t.address, HasKey: true, Key: vl1.PublicKey{byte(t.address), byte(t.address >> 8)}, Member: table.MemberID(id), Epoch: uint16(s.epochs[id]),
		Protocol: 11, Major: 1, Minor: 14, Planet: 1000, V4: t.endpoint(),
	}})
	t.at, t.target, t.session = id, 0, sessionAt(t.address, t.endpoint(), 1, s.now)
}

// locate writes the position in the database to the log.
func (s *world) locate(t *traveller, errorKm float64) {
	at := spot{t.lat + s.random.NormFloat64()*errorKm/111, t.lon + s.random.NormFloat64()*errorKm/80}
	if s.random.IntN(50) == 0 {
		at = s.members[1+s.random.IntN(len(s.members)-1)] // a completely different place
	}
	at.lat = max(-85, min(85, at.lat))
	s.do(fsm.Changes{{
		Address: t.address, Key: vl1.PublicKey{byte(t.address), byte(t.address >> 8)}, HasKey: true,
		HasPosition: true, Position: at.unit(), Radius: geo.RadiusClass(int(errorKm)),
	}})
}

func (s *world) push(t *traveller, n int) {
	for range n {
		t.pushes = append(t.pushes, s.now)
	}
	row := 0
	for _, at := range t.pushes {
		if s.now-at <= 30_000 {
			row++
		}
	}
	if row > 8 {
		s.t.Fatalf("peer %d got %d pushes within 30 s", t.address, row)
	}
}

// step is one tick of a peer: the peer is measured, and its member decides.
func (s *world) step(t *traveller, began int64) {
	switch {
	case t.at == 0 && s.now < t.back:
		return
	case t.at == 0:
		id := 1 + s.random.IntN(len(s.members)-1)
		if s.down[id] != 0 {
			return
		}
		s.attach(t, id)
		t.from = 0
		return
	case t.target != 0:
		s.finish(t, began)
		return
	}
	d := s.measureAndDecide(t)
	if d.Target == 0 {
		return
	}
	h := fsm.Handoff{Address: t.address, Step: fsm.HandoffBegin, From: table.MemberID(t.at), Epoch: uint16(s.epochs[t.at]), Target: table.MemberID(d.Target)}
	s.do(fsm.Handoffs{h})
	var rec table.Record
	if !s.fsm.View().Peer(t.address, &rec) || rec.Handoff.Target != h.Target {
		s.refused++
		return
	}
	s.push(t, 1)
	t.target = int(d.Target)
}

// finish ends a handoff. The peer usually arrives.
func (s *world) finish(t *traveller, began int64) {
	from := t.at
	if s.down[t.target] != 0 || s.random.IntN(40) == 0 {
		var rec table.Record
		s.fsm.View().Peer(t.address, &rec)
		s.push(t, fsm.SelfRedirects(&rec, false))
		s.do(fsm.Handoffs{{Address: t.address, Step: fsm.HandoffFailed, From: table.MemberID(from), Epoch: uint16(s.epochs[from]), Target: table.MemberID(t.target)}})
		t.target = 0
		s.failed++
		return
	}
	to := t.target
	s.attach(t, to)
	s.moves++
	if t.from == to && s.now-t.movedAt < 3_600_000 {
		if s.now-began < learning {
			s.learned++
		} else {
			s.pairs++
			s.t.Logf("peer %d: %d to %d and back after %d s", t.address, to, from, (s.now-t.movedAt)/1000)
		}
	}
	t.from, t.movedAt = from, s.now
}

// measureAndDecide does what the handoff manager of the peer's member does. Probes are answered at once.
func (s *world) measureAndDecide(t *traveller) steer.Decision {
	c, state := s.managers[t.at], s.fsm.View().State()
	c.w.Now = s.now
	sample := func(member int) int64 { return max(1, int64(math.Round(s.rtt(t, member)))) }
	t.session.V4.Load().RTT.Store(int32(sample(t.at)))
	var rec table.Record
	state.Peer(t.address, &rec)
	c.measureIfDue(state, t.session, &rec, false)
	for key, run := range c.runs {
		for i := range run.series {
			series := &run.series[i]
			for series.wantsProbe(s.now) {
				series.probes++
				series.add(sample(int(series.member)))
			}
			row := series.row()
			s.do(&fsm.RoundTrips{
				Member: table.MemberID(series.member), Epoch: uint16(s.epochs[series.member]),
				Rows: []fsm.RoundTrip{{Area: areaOf(run.at), Micros: row.Micros, Dev: row.Dev, N: row.N}},
			})
		}
		c.endRun(key)
		c.finish(state, run)
	}
	var words table.Words
	rec.Words(&words)
	return c.w.decide(state, t.address, &words, false, c.w.measurementOf(state, t.session, false))
}

func (s *world) health() {
	h := &fsm.Health{}
	for id := 1; id < len(s.members); id++ {
		if s.down[id] == 0 {
			load := 400 + 350*math.Sin(float64(s.now)/3e6+float64(id)) + 40*s.random.NormFloat64()
			h.Reports = append(h.Reports, fsm.HealthReport{Member: table.MemberID(id), Epoch: uint16(s.epochs[id]), Load: uint16(max(0, load))})
		}
	}
	s.do(h)
}

// TestStability runs a day: a peer that was moved stays, no peer moves back and forth, and none gets more pushes than it accepts.
func TestStability(t *testing.T) {
	peers := 60
	if testing.Short() {
		peers = 20
	}
	s := newWorld(t, peers)
	began := s.now
	for i := range s.peers {
		s.attach(&s.peers[i], 1+s.random.IntN(len(s.members)-1))
		s.locate(&s.peers[i], 30)
	}
	swapped := false
	flapping := len(s.members) - 1
	for tick := int64(0); s.now-began < stabilityLong; tick++ {
		s.now += stabilityTick
		s.health()
		if tick%240 == 0 && s.down[flapping] == 0 && tick > 0 { // every 40 minutes
			s.fall(flapping, s.now+120_000)
		}
		if at := s.down[flapping]; at != 0 && s.now >= at {
			s.rise(flapping)
		}
		if !swapped && s.now-began > stabilityLong/2 {
			swapped = true
			for i := range s.peers {
				s.locate(&s.peers[i], 150)
			}
		}
		for i := range s.peers {
			s.step(&s.peers[i], began)
		}
	}
	hours := float64(stabilityLong) / 3_600_000
	t.Logf("%d peers, %.0f h: %d moves (%.3f per peer and hour), %d failed, %d refused by the log, %d sent back while learning, %d after it",
		peers, hours, s.moves, float64(s.moves)/float64(peers)/hours, s.failed, s.refused, s.learned, s.pairs)
	excess := s.excess()
	t.Logf("excess over the best member: median %.1f ms, 90 %% %.1f ms, most %.1f ms", excess[len(excess)/2], excess[len(excess)*9/10], excess[len(excess)-1])
	switch {
	case s.pairs > 0:
		t.Errorf("%d peers were sent back and forth", s.pairs)
	case float64(s.moves)/float64(peers)/hours > 1:
		t.Error("too many moves")
	case s.moves < peers/2:
		t.Error("hardly anybody was moved")
	case excess[len(excess)/2] > 5:
		t.Error("most are at the wrong member")
	}
}

// excess returns how much farther the members of the peers are than the best ones, in ms, ascending.
func (s *world) excess() (all []float64) {
	for i := range s.peers {
		p := &s.peers[i]
		if p.at == 0 {
			continue
		}
		truth := func(id int) float64 { return km(p.spot, s.members[id])/100*1.3 + p.detour[id] }
		best := math.Inf(1)
		for id := 1; id < len(s.members); id++ {
			best = min(best, truth(id))
		}
		all = append(all, truth(p.at)-best)
	}
	slices.SortFunc(all, cmp.Compare[float64])
	return all
}
