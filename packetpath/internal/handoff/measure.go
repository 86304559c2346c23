package handoff

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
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
	probeGap = timing.EchoEvery
	// serialProbeGap is the time between any two probes of a client before 1.6, which answers one ECHO a second from all members together.
	serialProbeGap = timing.OldEchoGap + timing.Jitter

	// measurementsAtOnce may run at any rate of probes. At a high one, there may be as many as the probes of a second pay for.
	measurementsAtOnce = 256
	leastProbes        = 2 * probesEach // of a measurement with a rival

	sampleQueue   = measurementsAtOnce * 16
	longestSample = 10_000 // ms: a longer round trip means that the client was asleep
	rowsArrive    = 15     // s after a handoff within which the measurement that caused it is in the log
	guessAbove    = 100    // ms: a peer that is nearer to its member waits for its measurement, however long that takes
)

// measuring is the part of a session that only measured peers need.
type measuring struct {
	results [2]atomic.Pointer[measurement] // by family; only the handoff manager writes them
	probed  atomic.Pointer[probedPeer]     // nil: this member does not probe the peer for another one
}

// measuringOf returns nil if no member has measured the peer here.
func measuringOf(s *session.Session) *measuring {
	if state := s.Measuring.Load(); state != nil {
		return (*state).(*measuring)
	}
	return nil
}

func measuringOrNew(s *session.Session) *measuring {
	if measuringOf(s) == nil {
		s.Measuring.CompareAndSwap(nil, new(any(&measuring{})))
	}
	return measuringOf(s)
}

// lastMeasurement returns the last measurement of a family, or nil. The peer may have had another address then.
func lastMeasurement(s *session.Session, v6 bool) *measurement {
	if m := measuringOf(s); m != nil {
		return m.results[session.Index(v6)].Load()
	}
	return nil
}

func areaOf(p *session.Path) geo.Area {
	near, _ := geo.Areas(p.Addr.Addr())
	return near
}

// measures reports whether this member can measure a peer.
func (r *Handoffs) measures(state *fsm.State, s *session.Session) bool {
	return r.options.RoundTrips != nil && r.hinted != nil && state.Settings.Steering.Measured && s.AnswersEcho()
}

// situationOf describes a peer of this member on a path. It returns false if the peer cannot be measured now. The rivals are valid until
// the next call.
func (w *Worker) situationOf(state *fsm.State, s *session.Session, p *steer.Peer, at *session.Path) (situation, bool) {
	settings := &state.Settings.Steering
	if at == nil || at.TCP || at.RTT.Load() == 0 || !w.measures(state, s) || placement.Drains(state, w.Member) {
		return situation{}, false
	}
	now := situation{
		now: p.Now, area: areaOf(at), member: uint16(w.Member), rttMs: int64(at.RTT.Load()),
		lifetime: uint32(settings.RTTAge.Seconds() / 2),
	}
	if !settings.Probes {
		return now, true
	}
	// The last sample may be a spike, which must not add rivals.
	rtt := time.Duration(now.rttMs) * time.Millisecond
	if m := lastMeasurement(s, p.V6); m != nil && m.area == now.area {
		if own, _ := rowOf(m.rows, now.member); own.N > 0 {
			rtt = time.Duration(own.Micros) * time.Microsecond
		}
	}
	w.rivals = w.Rules.Of(state).Table.Rivals(w.rivals[:0], p, rtt)
	now.rivals = w.rivals
	return now, true
}

// needsMeasurement reports whether the handoff manager should measure a peer of this member.
func (w *Worker) needsMeasurement(state *fsm.State, s *session.Session, words *table.Words, v6 bool) bool {
	var p steer.Peer
	placement.SteerPeer(&p, state, s.ID.Address, words, v6)
	m := lastMeasurement(s, v6)
	if m != nil && m.failures > 0 {
		s.ConsiderSoon(w.Now) // the first retries are less than a minute apart
	}
	now, ok := w.situationOf(state, s, &p, s.Family(v6).Load())
	return ok && m.isDue(&now)
}

// measurementRun is a measurement in progress.
type measurementRun struct {
	s      *session.Session
	at     *session.Path
	series []probeSeries // ascending by member
	nextMs int64         // of the next step
}

// measureIfDue starts a measurement of a peer of this member, or adopts one from the log. It reports whether the budget is spent and the
// peer should be moved by a guess meanwhile.
func (c *Manager) measureIfDue(state *fsm.State, s *session.Session, rec *table.Record, v6 bool) (guess bool) {
	w, key := c.w, session.PeerFamily{Peer: s.ID.Address, V6: v6}
	var p steer.Peer
	placement.SteerRecord(&p, state, rec, v6)
	at, held := s.Family(v6).Load(), lastMeasurement(s, v6)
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
	if justMoved || w.IsBehind() || !c.hasRoomForMeasurement() {
		s.ConsiderSoon(w.Now)
		return false
	}
	members := append(slices.Clone(now.rivals), now.member)
	if !w.Pacer.Take(pace.Probes, probesEach*len(members), w.Now) {
		if logged != nil {
			c.adopt(state, s, &p, &measurement{area: now.area, rows: logged})
			return false
		}
		w.Inc(stats.MeasurementsPostponed)
		s.ConsiderSoon(w.Now) // after a minute, the rate of probes would have fallen again
		return held == nil && rec.Handoff.At == 0 && now.rttMs > guessAbove
	}
	slices.Sort(members)
	run := &measurementRun{s: s, at: at, nextMs: at.Echoed.Load() + probeGap}
	for _, member := range members {
		run.series = append(run.series, probeSeries{member: member})
	}
	c.runs[key] = run
	s.Marks.Set(session.MarkMeasured(v6), true)
	return false
}

func (c *Manager) hasRoomForMeasurement() bool {
	pacer := &c.w.Pacer
	if len(c.runs) < max(measurementsAtOnce, pacer.Rate(pace.Probes)/leastProbes) {
		return true
	}
	pacer.Want(pace.Probes, c.w.Now)
	return false
}

// adopt keeps rows of the log as the measurement of a peer.
func (c *Manager) adopt(state *fsm.State, s *session.Session, p *steer.Peer, m *measurement) {
	c.w.Inc(stats.MeasurementsAdopted)
	c.keep(state, s, p, m)
}

// explain returns what steering would decide if these rows were the measurement of the peer.
func (c *Manager) explain(state *fsm.State, p *steer.Peer, rows []geo.RTT) steer.Explanation {
	measured := *p
	placement.Measurement{Decides: true, RTT: rows}.ApplyTo(&measured)
	return c.w.Rules.Of(state).Table.Explain(&measured)
}

func gainsEnough(x steer.Explanation) bool { return x.Gain >= x.Need.Total }

// advanceMeasurements adds the samples that have arrived, and runs the steps that are due.
func (c *Manager) advanceMeasurements(state *fsm.State) {
	w := c.w
	for range len(w.samples) { // no other goroutine receives from it
		if sample := <-w.samples; c.runs[sample.PeerFamily] != nil {
			c.runs[sample.PeerFamily].add(sample)
		}
	}
	for key, run := range c.runs {
		isRunning := func(s probeSeries) bool { return !s.isOver(w.Now) }
		switch {
		case w.Now < run.nextMs: // its next step is not due
		case !w.AttachedHere(run.s, key.V6) || run.s.Leaves(run.at, w.Now):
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

func (c *Manager) endRun(key session.PeerFamily) {
	c.runs[key].s.Marks.Set(session.MarkMeasured(key.V6), false)
	delete(c.runs, key)
}

// sendProbes starts the probes that are due.
func (c *Manager) sendProbes(run *measurementRun) {
	w := c.w
	run.nextMs = w.Now + probeGap
	for i := range run.series {
		series := &run.series[i]
		if !series.wantsProbe(w.Now) {
			continue
		}
		series.probes++
		series.lastMs = w.Now
		isPaid := series.probes <= probesEach || w.Pacer.Take(pace.Probes, 1, w.Now)
		switch member := table.MemberID(series.member); {
		case !isPaid:
		case member == w.Member:
			w.EchoAsRelayed(run.s, run.at)
			w.Inc(stats.RTTEchoes)
		default:
			w.NotifyAbout(member, core.KindProbe, run.s.FamilyOf(run.at))
			w.Inc(stats.ProbesAsked)
		}
		if run.s.Protocol() < session.EchoUngated {
			run.nextMs = w.Now + serialProbeGap
			return
		}
	}
}

// finish keeps the result of a measurement, and has the peer considered for a move.
func (c *Manager) finish(state *fsm.State, run *measurementRun) {
	w, s := c.w, run.s
	m := &measurement{area: areaOf(run.at), rows: make([]geo.RTT, len(run.series))}
	for i, series := range run.series {
		m.rows[i] = series.row()
		m.rows[i].Member, m.rows[i].At = series.member, state.Seconds()
		if series.member == uint16(w.Member) {
			w.logRoundTrip(run.at.Addr.Addr(), &series.tally)
		}
	}
	var rec table.Record
	if !state.PeerKeyless(s.ID.Address, &rec) {
		return
	}
	var p steer.Peer
	placement.SteerRecord(&p, state, &rec, s.FamilyOf(run.at).V6)
	c.keep(state, s, &p, m)
	w.Inc(stats.Measurements)
	if m.failures > 0 {
		w.Inc(stats.MeasurementsFailed)
	}
	c.waitFor(s)
}

// keep stores a new measurement with the session. It counts as a failure if a member is missing, or if only its deviation prevents a move.
func (c *Manager) keep(state *fsm.State, s *session.Session, p *steer.Peer, m *measurement) {
	x := c.explain(state, p, m.rows)
	isInconclusive := x.Gain > x.Need.Margin && !gainsEnough(x) && x.Need.Deviation > x.Need.Margin
	if isInconclusive || !m.isComplete() {
		m.failures = 1
		if previous := lastMeasurement(s, p.V6); previous != nil && previous.area == m.area {
			m.failures += previous.failures
		}
		s.ConsiderSoon(c.w.Now)
	}
	measuringOrNew(s).results[session.Index(p.V6)].Store(m)
	s.AskStandbySoon(c.w.Now) // the rows in the log choose the standby
}

// rttSample is one round trip between a member and a peer that is being measured.
type rttSample struct {
	session.PeerFamily
	member table.MemberID
	ms     int64
}

// Measured takes the round trip of any ECHO of this member.
func (w *Worker) Measured(s *session.Session, at *session.Path, ms int64) {
	if w.IsBehind() {
		return
	}
	w.Inc(stats.RTTSamples)
	w.queueSample(s, rttSample{s.FamilyOf(at), w.Member, ms})
}

// SampleFromMember handles a message of [core.KindSample].
func (w *Worker) SampleFromMember(from table.MemberID, b []byte) {
	if len(b) < vl1.AddressLen+3 {
		return
	}
	f := session.PeerFamily{Peer: vl1.AddressFrom(b), V6: b[vl1.AddressLen] != 4}
	if s := w.Sessions.Get(f.Peer); s != nil {
		w.queueSample(s, rttSample{f, from, int64(binary.BigEndian.Uint16(b[vl1.AddressLen+1:]))})
	}
}

// queueSample passes a sample to the handoff manager, if that is measuring the peer.
func (w *Worker) queueSample(s *session.Session, sample rttSample) {
	if !s.Marks.Has(session.MarkMeasured(sample.V6)) || sample.ms > longestSample {
		return
	}
	select {
	case w.samples <- sample:
	default:
		w.Inc(stats.RTTSamplesDropped)
	}
}

const rttEvery = 600_000 // ms without an ECHO after which a peer gets one

// RefreshRoundTrip sends an ECHO to a peer that has had none for long, so that a change of its route shows.
func (w *Worker) RefreshRoundTrip(s *session.Session) {
	at := s.Route(w.Now)
	if at == nil || w.Now-at.Heard.Load() > session.PathStale || w.Now-at.Echoed.Load() < rttEvery {
		return
	}
	if !w.View.State().Settings.Steering.Measured || !w.Pacer.Take(pace.RoundTrips, 1, w.Now) {
		return
	}
	w.EchoAsRelayed(s, at) // another member may serve the peer
	w.Inc(stats.RTTEchoes)
}

// Measurement returns the measurement of a peer of this member. Any goroutine may call it.
func (r *Handoffs) Measurement(peer vl1.Address, v6 bool) placement.Measurement {
	s := r.shared.Sessions.Get(peer)
	if s == nil {
		return placement.Measurement{}
	}
	return r.measurementOf(r.shared.View.State(), s, v6)
}

func (r *Handoffs) measurementOf(state *fsm.State, s *session.Session, v6 bool) placement.Measurement {
	at := s.Family(v6).Load()
	if at == nil || !r.measures(state, s) || !r.shared.Rules.Of(state).AllProbe {
		return placement.Measurement{}
	}
	out := placement.Measurement{Running: s.Marks.Has(session.MarkMeasured(v6))}
	if m := lastMeasurement(s, v6); m != nil && m.area == areaOf(at) {
		out.RTT = m.rows
		if own, _ := rowOf(m.rows, uint16(r.shared.Member)); m.failures > 0 {
			out.RetryAt = own.At + m.retryAfter()
		}
	}
	// A drain cannot wait, so it uses the log unless other members have measured the peer.
	out.Decides = !placement.Drains(state, r.shared.Member) || len(out.RTT) > 1
	return out
}
