package packetpath

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/transport/vl1"
)

// The member of a new peer has it measured by all members that might be better, together. Each probe yields one sample:
//
//	member                       rival                      peer
//	  ├── probe ──────────────────►│ expects the peer
//	  │◄────────────────── ready ──┤
//	  ├── RENDEZVOUS: the root is at the rival ────────────►│
//	  │                            │◄──────────────── ECHO ──┤ it opens the NAT
//	  │                            ├── ECHO, hops 1 ────────►│
//	  │◄───────────────── sample ──┤◄────────────────── OK ──┤
//
// A member that is behind begins no measurement, and takes no sample. Its own queue would count as distance, and the probes and handoffs
// that follow from that would add to its load.
//
// The handoff manager runs the measurements, and keeps each result with the session, where it decides all further moves. This file has
// its part. measure_probe.go has that of the rival, and measure_log.go writes the results to the log for other members.
const (
	// probeGap is the time between two probes by one member, in ms. Clients answer one ECHO in 166 ms on each path, and drop others.
	// For the same reason, a reset that follows another one within this time is repeated.
	probeGap = 300
	// serialProbeGap is the time between any two probes of a client before 1.6, which answers one ECHO a second from all members together.
	serialProbeGap = 1_500

	// measurementsAtOnce may run at any rate of probes. At a high one, there may be as many as the probes of a second pay for.
	measurementsAtOnce = 256
	leastProbes        = 2 * probesEach // of a measurement with a rival

	sampleQueue   = measurementsAtOnce * 16
	longestSample = 10_000 // ms: a longer round trip means that the client was asleep
	rowsArrive    = 15     // s after a handoff within which the measurement that caused it is in the log
	guessAbove    = 100    // ms: a peer that is nearer to its member waits for its measurement, however long that takes

	// MeasuringLevel is the first feature level whose members report their samples to the member that asked.
	MeasuringLevel = 6
)

// measuring is the part of a session that only measured peers need.
type measuring struct {
	results [2]atomic.Pointer[measurement] // by family; only the handoff manager writes them
	probed  atomic.Pointer[probedPeer]     // nil: this member does not probe the peer for another one
}

func (s *session) measuringOrNew() *measuring {
	if s.measuring.Load() == nil {
		s.measuring.CompareAndSwap(nil, &measuring{})
	}
	return s.measuring.Load()
}

// measurement returns the last measurement of a family, or nil. The peer may have had another address then.
func (s *session) measurement(v6 bool) *measurement {
	if m := s.measuring.Load(); m != nil {
		return m.results[index(v6)].Load()
	}
	return nil
}

func (p *path) area() geo.Area {
	near, _ := geo.Areas(p.addr.Addr())
	return near
}

// measures reports whether this member can measure a peer.
func (r *Root) measures(state *fsm.State, s *session) bool {
	return r.roundTrips != nil && r.hints != nil && state.Settings.Steering.Measured && s.answersEcho()
}

// situationOf describes a peer of this member on a path. It returns false if the peer cannot be measured now. The rivals are valid until
// the next call.
func (w *worker) situationOf(state *fsm.State, s *session, p *steer.Peer, at *path) (situation, bool) {
	r, settings := w.root, &state.Settings.Steering
	if at == nil || at.tcp || at.rtt.Load() == 0 || !r.measures(state, s) || drains(state, r.member) {
		return situation{}, false
	}
	now := situation{
		now: p.Now, area: at.area(), member: uint16(r.member), rttMs: int64(at.rtt.Load()),
		lifetime: uint32(settings.RTTAge.Seconds() / 2),
	}
	if !settings.Probes {
		return now, true
	}
	// The last sample may be a spike, which must not add rivals.
	rtt := time.Duration(now.rttMs) * time.Millisecond
	if m := s.measurement(p.V6); m != nil && m.area == now.area {
		if own, _ := rowOf(m.rows, now.member); own.N > 0 {
			rtt = time.Duration(own.Micros) * time.Microsecond
		}
	}
	w.rivals = r.rulesOf(state).table.Rivals(w.rivals[:0], p, rtt)
	now.rivals = w.rivals
	return now, true
}

// needsMeasurement reports whether the handoff manager should measure a peer of this member.
func (w *worker) needsMeasurement(state *fsm.State, s *session, words *table.Words, v6 bool) bool {
	var p steer.Peer
	steerPeer(&p, state, s.id.Address, words, v6)
	m := s.measurement(v6)
	if m != nil && m.failures > 0 {
		s.considerSoon(w.now) // the first retries are less than a minute apart
	}
	now, ok := w.situationOf(state, s, &p, s.family(v6).Load())
	return ok && m.isDue(&now)
}

// measurementRun is a measurement in progress.
type measurementRun struct {
	s      *session
	at     *path
	series []probeSeries // ascending by member
	nextMs int64         // of the next step
}

// measureIfDue starts a measurement of a peer of this member, or adopts one from the log. It reports whether the budget is spent and the
// peer should be moved by a guess meanwhile.
func (c *handoffManager) measureIfDue(state *fsm.State, s *session, rec *table.Record, v6 bool) (guess bool) {
	w, key := c.w, peerFamily{s.id.Address, v6}
	var p steer.Peer
	steerRecord(&p, state, rec, v6)
	at, held := s.family(v6).Load(), s.measurement(v6)
	now, ok := w.situationOf(state, s, &p, at)
	if !ok || c.runs[key] != nil || !held.isDue(&now) {
		return false
	}
	// A peer that was just sent here has been measured, so its rows are in the log or on their way. Rows that would send it on are those
	// of another peer.
	justMoved := p.Pushed != 0 && p.Now < p.Pushed+rowsArrive
	logged := adoptRows(state.RTTs.Of(now.area), held, &now)
	if justMoved && logged != nil && !gainsEnough(c.explain(state, &p, logged)) {
		c.adopt(state, s, &p, &measurement{area: now.area, rows: logged})
		return false
	}
	if justMoved || w.isBehind() || !c.hasRoomForMeasurement() {
		s.considerSoon(w.now)
		return false
	}
	members := append(slices.Clone(now.rivals), now.member)
	if !w.root.pacer.Take(pace.Probes, probesEach*len(members), w.now) {
		if logged != nil {
			c.adopt(state, s, &p, &measurement{area: now.area, rows: logged})
			return false
		}
		w.inc(MeasurementsPostponed)
		s.considerSoon(w.now) // after a minute, the rate of probes would have fallen again
		return held == nil && rec.Handoff.At == 0 && now.rttMs > guessAbove
	}
	slices.Sort(members)
	run := &measurementRun{s: s, at: at, nextMs: at.echoed.Load() + probeGap}
	for _, member := range members {
		run.series = append(run.series, probeSeries{member: member})
	}
	c.runs[key] = run
	s.marks.set(measuredMark(v6), true)
	return false
}

func (c *handoffManager) hasRoomForMeasurement() bool {
	pacer := &c.w.root.pacer
	if len(c.runs) < max(measurementsAtOnce, pacer.Rate(pace.Probes)/leastProbes) {
		return true
	}
	pacer.Want(pace.Probes, c.w.now)
	return false
}

// adopt keeps rows of the log as the measurement of a peer.
func (c *handoffManager) adopt(state *fsm.State, s *session, p *steer.Peer, m *measurement) {
	c.w.inc(MeasurementsAdopted)
	c.keep(state, s, p, m)
}

// explain returns what steering would decide if these rows were the measurement of the peer.
func (c *handoffManager) explain(state *fsm.State, p *steer.Peer, rows []geo.RTT) steer.Explanation {
	measured := *p
	Measurement{Decides: true, RTT: rows}.applyTo(&measured)
	return c.w.root.rulesOf(state).table.Explain(&measured)
}

func gainsEnough(x steer.Explanation) bool { return x.Gain >= x.Need.Total }

func measuredMark(v6 bool) mark {
	if v6 {
		return markMeasured6
	}
	return markMeasured4
}

// advanceMeasurements adds the samples that have arrived, and runs the steps that are due.
func (c *handoffManager) advanceMeasurements(state *fsm.State) {
	w := c.w
	for range len(w.root.samples) { // no other goroutine receives from it
		if sample := <-w.root.samples; c.runs[sample.peerFamily] != nil {
			c.runs[sample.peerFamily].add(sample)
		}
	}
	for key, run := range c.runs {
		isRunning := func(s probeSeries) bool { return !s.isOver(w.now) }
		switch {
		case w.now < run.nextMs:
		case !w.attachedHere(run.s, key.v6) || run.s.leaves(run.at, w.now):
			c.endRun(key)
		case slices.ContainsFunc(run.series, isRunning):
			c.sendProbes(run)
		default:
			c.endRun(key)
			c.finish(state, run)
		}
	}
}

func (run *measurementRun) add(sample rttSample) {
	for i := range run.series {
		if series := &run.series[i]; series.member == uint16(sample.member) {
			series.add(sample.ms)
		}
	}
}

func (c *handoffManager) endRun(key peerFamily) {
	c.runs[key].s.marks.set(measuredMark(key.v6), false)
	delete(c.runs, key)
}

// sendProbes starts the probes that are due.
func (c *handoffManager) sendProbes(run *measurementRun) {
	w := c.w
	run.nextMs = w.now + probeGap
	for i := range run.series {
		series := &run.series[i]
		if !series.wantsProbe(w.now) {
			continue
		}
		series.probes++
		series.lastMs = w.now
		isPaid := series.probes <= probesEach || w.root.pacer.Take(pace.Probes, 1, w.now)
		switch member := table.MemberID(series.member); {
		case !isPaid:
		case member == w.root.member:
			w.echoAsRelayed(run.s, run.at)
			w.inc(RTTEchoes)
		default:
			w.notifyAbout(member, kindProbe, run.s.familyOf(run.at))
			w.inc(ProbesAsked)
		}
		if run.s.protocol() < echoUngated {
			run.nextMs = w.now + serialProbeGap
			return
		}
	}
}

// finish keeps the result of a measurement, and has the peer considered for a move.
func (c *handoffManager) finish(state *fsm.State, run *measurementRun) {
	w, s := c.w, run.s
	m := &measurement{area: run.at.area(), rows: make([]geo.RTT, len(run.series))}
	for i, series := range run.series {
		m.rows[i] = series.row()
		m.rows[i].Member, m.rows[i].At = series.member, state.Seconds()
		if series.member == uint16(w.root.member) {
			w.logRoundTrip(run.at.addr.Addr(), &series.tally)
		}
	}
	var rec table.Record
	if !state.PeerKeyless(s.id.Address, &rec) {
		return
	}
	var p steer.Peer
	steerRecord(&p, state, &rec, s.familyOf(run.at).v6)
	c.keep(state, s, &p, m)
	w.inc(Measurements)
	if m.failures > 0 {
		w.inc(MeasurementsFailed)
	}
	c.waitFor(s)
}

// keep stores a new measurement with the session. It counts as a failure if a member is missing, or if only its deviation prevents a move.
func (c *handoffManager) keep(state *fsm.State, s *session, p *steer.Peer, m *measurement) {
	x := c.explain(state, p, m.rows)
	isInconclusive := x.Gain > x.Need.Margin && !gainsEnough(x) && x.Need.Deviation > x.Need.Margin
	if isInconclusive || !m.isComplete() {
		m.failures = 1
		if previous := s.measurement(p.V6); previous != nil && previous.area == m.area {
			m.failures += previous.failures
		}
		s.considerSoon(c.w.now)
	}
	s.measuringOrNew().results[index(p.V6)].Store(m)
	s.askStandbySoon(c.w.now) // the rows in the log choose the standby
}

// rttSample is one round trip between a member and a peer that is being measured.
type rttSample struct {
	peerFamily
	member table.MemberID
	ms     int64
}

// measured takes the round trip of any ECHO of this member.
func (w *worker) measured(s *session, at *path, ms int64) {
	if w.isBehind() {
		return
	}
	w.inc(RTTSamples)
	w.queueSample(s, rttSample{s.familyOf(at), w.root.member, ms})
}

// sampleFromMember handles a message of kindSample.
func (w *worker) sampleFromMember(from table.MemberID, b []byte) {
	if len(b) < vl1.AddressLen+3 {
		return
	}
	f := peerFamily{vl1.AddressFrom(b), b[vl1.AddressLen] != 4}
	if s := w.root.sessions.get(f.peer); s != nil {
		w.queueSample(s, rttSample{f, from, int64(binary.BigEndian.Uint16(b[vl1.AddressLen+1:]))})
	}
}

// queueSample passes a sample to the handoff manager, if that is measuring the peer.
func (w *worker) queueSample(s *session, sample rttSample) {
	if !s.marks.has(measuredMark(sample.v6)) || sample.ms > longestSample {
		return
	}
	select {
	case w.root.samples <- sample:
	default:
		w.inc(RTTSamplesDropped)
	}
}

const rttEvery = 600_000 // ms without an ECHO after which a peer gets one

// refreshRoundTrip sends an ECHO to a peer that has had none for long, so that a change of its route shows.
func (w *worker) refreshRoundTrip(s *session) {
	at := s.route(w.now)
	if at == nil || w.now-at.heard.Load() > pathStale || w.now-at.echoed.Load() < rttEvery {
		return
	}
	if !w.root.view.State().Settings.Steering.Measured || !w.root.pacer.Take(pace.RoundTrips, 1, w.now) {
		return
	}
	w.echoAsRelayed(s, at) // another member may serve the peer
	w.inc(RTTEchoes)
}

// echoAsRelayed sends an ECHO with hops 1, from which the peer does not learn a path.
func (w *worker) echoAsRelayed(s *session, at *path) {
	p := w.challengePacket(s)
	if !w.afford(at, p) {
		return
	}
	p.SetHops(1)
	at.earlierID.Store(at.echoID.Load())
	at.earlier.Store(at.echoed.Swap(w.now))
	at.echoID.Store(w.seal(at.origin, s, p))
}

// Measurement is what the member of a peer knows beyond the log, for one address family.
type Measurement struct {
	// Decides is set if only RTT can move the peer. Otherwise the log's rows and positions can.
	Decides bool      `json:"decides"`
	RTT     []geo.RTT `json:"rtt"` // ascending by member; empty: the peer has not been measured at its address
	Running bool      `json:"running"`
	// RetryAt is when a measurement that failed is repeated, in seconds of the log; 0: none has failed.
	RetryAt uint32 `json:"retry_at"`
}

// Measurement returns the measurement of a peer of this member. Any goroutine may call it.
func (r *Root) Measurement(peer vl1.Address, v6 bool) Measurement {
	s := r.sessions.get(peer)
	if s == nil {
		return Measurement{}
	}
	return r.measurementOf(r.view.State(), s, v6)
}

func (r *Root) measurementOf(state *fsm.State, s *session, v6 bool) Measurement {
	at := s.family(v6).Load()
	if at == nil || !r.measures(state, s) || !r.rulesOf(state).allProbe {
		return Measurement{}
	}
	out := Measurement{Running: s.marks.has(measuredMark(v6))}
	if m := s.measurement(v6); m != nil && m.area == at.area() {
		out.RTT = m.rows
		if own, _ := rowOf(m.rows, uint16(r.member)); m.failures > 0 {
			out.RetryAt = own.At + m.retryAfter()
		}
	}
	// A drain cannot wait, so it uses the log unless other members have measured the peer.
	out.Decides = !drains(state, r.member) || len(out.RTT) > 1
	return out
}

// applyTo replaces the log's rows of a peer, if the measurement decides.
func (m Measurement) applyTo(p *steer.Peer) {
	if m.Decides {
		p.Probed, p.RTT, p.Wide = true, m.RTT, nil
	}
}
