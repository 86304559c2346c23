package packetpath

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/transport/vl1"
)

// This member measures round trips with the ECHOs that it sends anyway, to confirm paths and to keep them open. Other peers get an extra
// ECHO now and then. The maintenance loop collects the samples by network area, and proposes the values that changed to the log.
const (
	rttQueue     = 4096           // samples that wait for the maintenance loop
	rttAreas     = 32_768         // areas in the book; a new one replaces one with old samples
	rttEvery     = 600_000        // ms without an ECHO after which a peer gets one
	rttPerTick   = 10             // extra ECHOs per tick of the maintenance loop: 100 a second
	rttOffer     = 10_000         // ms between two proposals to the log
	rttBatch     = 200            // rows in one proposal
	rttLeast     = 3              // samples of an area before it gets a row
	rttLeastWide = 8              // the same for a wide area
	rttTooLong   = 10_000         // ms: a longer round trip means that the client was asleep
	rttGain      = 8              // the weight of a new sample is 1/8
	rttNewsLeast = 5_000          // µs: the log ignores smaller changes
	rttFading    = 24 * 3_600_000 // ms without a sample after which the old samples are discarded
)

// rttSample is one round trip.
type rttSample struct {
	addr netip.Addr
	ms   int64
}

// measured records the round trip of an ECHO.
func (w *worker) measured(addr netip.Addr, ms int64) {
	select {
	case w.root.samples <- rttSample{addr, ms}:
		w.inc(RTTSamples)
	default:
		w.inc(RTTSamplesDropped)
	}
}

// rttBook holds the round trips by area, and the budgets of one tick. The maintenance loop owns it.
type rttBook struct {
	areas    map[geo.Area]*rttEntry
	offered  int64            // ms
	echoes   int              // ECHOs that may be sent in this tick
	probes   int              // probes that may be requested in this tick
	planets  int              // planets that may be sent without a HELLO in this tick
	standbys int              // messages to standbys that may be sent in this tick
	probed   map[probed]int64 // ms

	roams            *roamBook
	checks           checks
	membersHash      uint64 // see watchMembers
	membersChangedMs int64
	clientSeenMs     int64 // last visit of a client
}

// rttEntry is the smoothed round trip of one area, computed as in TCP.
type rttEntry struct {
	rtt, dev int64 // µs
	n        int64 // samples; old ones count less
	at       int64 // ms, of the last
}

func newRTTBook() *rttBook {
	return &rttBook{areas: map[geo.Area]*rttEntry{}, probed: map[probed]int64{}, roams: newRoamBook()}
}

// add adds a sample to the near and the wide area of its address.
func (b *rttBook) add(s rttSample, now int64) {
	if s.ms > rttTooLong {
		return
	}
	near, wide := geo.Areas(s.addr)
	b.entry(near, now).add(s.ms*1000, now)
	b.entry(wide, now).add(s.ms*1000, now)
}

func (b *rttBook) entry(a geo.Area, now int64) *rttEntry {
	e := b.areas[a]
	if e == nil {
		if len(b.areas) >= rttAreas {
			b.evict()
		}
		e = &rttEntry{at: now}
		b.areas[a] = e
	}
	return e
}

// evict removes the oldest of 16 random entries.
func (b *rttBook) evict() {
	var oldest geo.Area
	at, looked := int64(0), 0
	for a, e := range b.areas {
		if looked == 0 || e.at < at {
			oldest, at = a, e.at
		}
		if looked++; looked == 16 {
			break
		}
	}
	delete(b.areas, oldest)
}

func (e *rttEntry) add(rtt, now int64) {
	if now-e.at > rttFading {
		e.n = min(e.n, 1)
	}
	e.n, e.at = min(e.n+1, 65_535), now
	if e.n == 1 {
		e.rtt, e.dev = rtt, rtt/4
		return
	}
	gain := min(e.n, rttGain)
	off := rtt - e.rtt
	e.rtt += off / gain
	e.dev += (max(off, -off) - e.dev) / gain
}

// news reports whether an entry should replace the row in the log. It should if the round trip changed by a fifth and by 5 ms, if the
// deviation doubled or fell to a quarter, or if the row has reached half its lifetime.
func (e *rttEntry) news(r *geo.RTT, ageSeconds, now uint32) bool {
	off := e.rtt - int64(r.Micros)
	off = max(off, -off)
	dev, had := max(e.dev, rttNewsLeast/3), max(int64(r.Dev), rttNewsLeast/3)
	return off > max(rttNewsLeast, int64(r.Micros)/5) || dev > 2*had || 4*dev < had || now-r.At > ageSeconds/2
}

// collectRTTs moves the samples of all workers into the book.
func (w *worker) collectRTTs(b *rttBook) {
	b.echoes, b.probes, b.planets, b.standbys = rttPerTick, probePerTick, planetsPerTick, standbyPerTick
	for range len(w.root.samples) {
		b.add(<-w.root.samples, w.now)
	}
}

// offerRTTs proposes changed rows now and then. A row that does not reach the log is proposed again.
func (w *worker) offerRTTs(b *rttBook) {
	r := w.root
	if r.roundTrips == nil || w.now-b.offered < rttOffer {
		return
	}
	b.offered = w.now
	state := r.view.State()
	if len(state.Members) < 2 {
		return // steering has no choice
	}
	age, now := uint32(state.Settings.Steering.RTTAge.Seconds()), state.Seconds()
	var rows []fsm.RoundTrip
	for a, e := range b.areas {
		least := int64(rttLeast)
		if a.Wide() {
			least = rttLeastWide
		}
		if e.n < least || w.now-e.at > int64(age)*500 {
			continue
		}
		if held, ok := rowOf(state, a, r.member); ok && !e.news(&held, age, now) {
			continue
		}
		if rows = append(rows, fsm.RoundTrip{Area: a, Micros: uint32(e.rtt), Dev: uint32(e.dev), N: uint16(e.n)}); len(rows) == rttBatch {
			break // maps have a random order, so the others get their turn
		}
	}
	if len(rows) == 0 {
		return
	}
	slices.SortFunc(rows, func(a, b fsm.RoundTrip) int { return cmp.Compare(a.Area, b.Area) })
	r.roundTrips(rows)
}

func rowOf(state *fsm.State, a geo.Area, member table.MemberID) (geo.RTT, bool) {
	rows := state.RTTs.Of(a)
	i, ok := slices.BinarySearchFunc(rows, uint16(member), func(r geo.RTT, m uint16) int { return cmp.Compare(r.Member, m) })
	if !ok {
		return geo.RTT{}, false
	}
	return rows[i], true
}

// measure sends an ECHO to a peer that has had none for long. The peer must not learn a path from it, because another member may serve the
// peer.
func (w *worker) measure(s *session, b *rttBook) {
	if b.echoes == 0 || !w.root.view.State().Settings.Steering.Measured {
		return
	}
	at := s.route(w.now)
	if at == nil || w.now-at.heard.Load() > pathStale || w.now-at.echoed.Load() < rttEvery {
		return
	}
	b.echoes--
	w.echoAsRelayed(s, at)
	w.inc(RTTEchoes)
}

// echoAsRelayed sends an ECHO with hops 1, from which the peer does not learn a path.
func (w *worker) echoAsRelayed(s *session, at *path) {
	p := w.challengePacket(s)
	p.SetHops(1)
	at.earlierID.Store(at.echoID.Load())
	at.earlier.Store(at.echoed.Swap(w.now))
	at.echoID.Store(w.seal(at.origin, s, p))
}

// Another member measures a peer if the known round trips do not show which member is better (see [steer.Table.Probe]):
//
//	member                     candidate                  peer
//	  ├── probe ────────────────►│ expects the peer
//	  │◄──────────────── ready ──┤
//	  ├── RENDEZVOUS: the root is at the candidate ────►│
//	  │                          │◄───────────────── ECHO ─┤  it opens the NAT
//	  │                          ├── ECHO, hops 1 ────────►│  three times, one after the other
//	  │                          │◄─────────────────── OK ─┤
//
// The candidate does not answer the ECHO of the peer, and sends its own with hops 1. So the peer learns no path, and stays attached where it is.
// There is one probe at a time for an area and a candidate, and only now and then.
const (
	probeEvery     = 600_000 // ms between two probes of one area by one member
	probePeerEvery = 60_000  // ms between two probes of one peer
	probePerTick   = 2       // started per tick of the maintenance loop: 20 a second
	probeMemory    = 32_768  // pairs of area and member that are remembered
	probesAtOnce   = 64      // peers that this member expects at a time
	probeTime      = 5_000   // ms for which it expects a peer
	probeSamples   = rttLeast
	probeEchoes    = 2 * probeSamples // most ECHOs to one peer
)

// probed is an area and the member that measured it.
type probed struct {
	area   geo.Area
	member table.MemberID
}

// expected is a peer that this member measures for another member. The [Receiver] copies the map of them for each change, so workers read
// it without a lock.
type expected struct {
	until  int64 // ms
	sent   atomic.Int64
	id     atomic.Uint64 // of the last ECHO
	left   atomic.Int32  // samples still needed
	echoes atomic.Int32  // ECHOs that may still be sent
}

// askProbe requests a probe of a peer by another member, if the result could change a decision.
func (w *worker) askProbe(s *session, b *rttBook) {
	r := w.root
	state := r.view.State()
	if rules := &state.Settings.Steering; b.probes == 0 || r.link == nil || !rules.Probes || !rules.Measured || state.RTTs.Len() == 0 || s.asked.since(w.now) < probePeerEvery {
		return
	}
	at := s.route(w.now)
	var rec table.Record
	if at == nil || at.tcp || w.now-at.heard.Load() > stillHeard || !s.answersEcho() || !state.PeerKeyless(s.id.Address, &rec) {
		return
	}
	v6 := !at.addr.Addr().Is4()
	if member, ok := state.Attached(&rec, v6); !ok || member != r.member {
		return
	}
	s.asked.set(w.now)
	var p steer.Peer
	steerRecord(&p, state, &rec, v6)
	candidate := table.MemberID(r.rulesOf(state).table.Probe(&p))
	if candidate == 0 || candidate == r.member {
		return
	}
	near, _ := geo.Areas(at.addr.Addr())
	key := probed{near, candidate}
	if last, ok := b.probed[key]; ok && w.now-last < probeEvery {
		return
	}
	if len(b.probed) >= probeMemory {
		clear(b.probed) // some areas are probed once more
	}
	b.probed[key] = w.now
	b.probes--
	w.notifyAbout(candidate, kindProbe, s.familyOf(at))
	w.inc(ProbesAsked)
}

// probeForMember prepares to measure a peer of another member.
func (w *worker) probeForMember(from table.MemberID, f peerFamily) {
	r := w.root
	next := map[vl1.Address]*expected{}
	if held := r.expected.Load(); held != nil {
		maps.Copy(next, *held)
	}
	maps.DeleteFunc(next, func(_ vl1.Address, e *expected) bool { return e.until < w.now })
	if len(next) >= probesAtOnce {
		return
	}
	e := &expected{until: w.now + probeTime}
	e.left.Store(probeSamples)
	e.echoes.Store(probeEchoes)
	next[f.peer] = e
	r.expected.Store(&next)
	w.notifyAbout(from, kindProbeReady, f)
}

// readyAtMember sends the peer to the member that is ready to measure it.
func (w *worker) readyAtMember(from table.MemberID, f peerFamily) {
	s, at := w.pathOf(f)
	if at == nil {
		return
	}
	if where, ok := endpointFor(w.root.view.State(), from, f.v6, w.root.arrivedBy(at)); ok {
		w.rendezvous(s, at, w.root.self.Address, where)
		w.inc(ProbesSent)
	}
}

// probing handles an authentic packet of a peer that this member measures, and reports whether the packet belongs to the measurement. A
// HELLO does not: it means that the peer wants to stay.
func (w *worker) probing(s *session, p vl1.Packet, from origin) bool {
	all := w.root.expected.Load()
	if all == nil || p.Hops() != 0 {
		return false
	}
	e := (*all)[s.id.Address]
	if e == nil || w.now > e.until || s.bestFor(from.addr.Addr()).Load() != nil {
		return false
	}
	switch p.Verb() {
	case vl1.VerbEcho:
		if sb := s.standby.Load(); sb != nil {
			w.standbyPacket(s, sb, p, from) // the same ECHO may open the NAT for the standby
		}
		if e.id.Load() == 0 && e.left.Load() > 0 { // the peer sends it from all of its sockets
			w.probe(s, e, from)
		}
		return true
	case vl1.VerbOK:
		inRe, id, _, err := vl1.DecodeOK(p)
		if err != nil || inRe != vl1.VerbEcho || id == 0 || !e.id.CompareAndSwap(id, 0) {
			return false
		}
		w.measured(from.addr.Addr(), max(1, w.now-e.sent.Load()))
		if e.left.Add(-1) > 0 {
			w.probe(s, e, from)
		} else {
			w.inc(ProbesDone)
		}
		return true
	}
	return false
}

// probe sends an ECHO from which the peer does not learn a path.
func (w *worker) probe(s *session, e *expected, to origin) {
	if e.echoes.Add(-1) < 0 {
		return
	}
	p := w.packet(s.id.Address, vl1.VerbEcho)
	p.SetHops(1)
	e.sent.Store(w.now)
	e.id.Store(w.seal(to, s, p))
}

// forgetExpected removes the map when all probes are over, so that workers skip the lookup.
func (w *worker) forgetExpected() {
	all := w.root.expected.Load()
	if all == nil {
		return
	}
	for _, e := range *all {
		if w.now <= e.until {
			return
		}
	}
	w.root.expected.CompareAndSwap(all, nil) // fails if another probe has replaced the set meanwhile
}
