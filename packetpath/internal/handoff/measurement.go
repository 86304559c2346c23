package handoff

import (
	"cmp"
	"slices"
	"time"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/wait"
)

// This file has the decisions about measurements, as functions of values. measure.go carries them out.

const (
	// A measurement of a member takes probesEach probes, and up to probesAtMost if some are lost or the samples disagree.
	probesEach   = 3
	probesAtMost = 6
	usableFrom   = 2     // samples; one alone has no deviation
	probeTimeout = 1_600 // ms: three round trips across the world

	sameMeasurement = 60   // s within which the rows of one measurement reach the log
	driftPause      = 3600 // s between two measurements because the round trip has changed; on some lines it always does
)

// tally collects the samples of one member. Queues only add to a round trip, so the shortest sample is the best estimate.
type tally struct {
	samples            int
	shortestMs, nextMs int64
}

func (t *tally) add(ms int64) {
	switch {
	case t.samples == 0 || ms < t.shortestMs:
		t.shortestMs, t.nextMs = ms, t.shortestMs
	case t.samples == 1 || ms < t.nextMs:
		t.nextMs = ms
	}
	t.samples++
}

// isSteady reports whether further samples are unlikely to change the result.
func (t *tally) isSteady() bool {
	return t.samples >= probesEach && t.nextMs-t.shortestMs <= 2+t.shortestMs/20
}

// row returns the result. Its deviation is half the gap between the two shortest samples.
func (t *tally) row() geo.RTT {
	row := geo.RTT{N: uint16(t.samples), Micros: uint32(t.shortestMs * 1000)}
	if t.samples >= usableFrom {
		row.Dev = uint32((t.nextMs - t.shortestMs) * 1000 / 2)
	}
	return row
}

// probeSeries is the progress of one member within a measurement.
type probeSeries struct {
	member uint16
	probes int
	lastMs int64 // of the last probe
	tally
}

// awaitsAnswers reports whether answers may still be on their way.
func (s *probeSeries) awaitsAnswers(nowMs int64) bool {
	return s.samples < s.probes && nowMs-s.lastMs < probeTimeout
}

// wantsProbe reports whether the member should probe again now. The first probes do not wait for each other.
func (s *probeSeries) wantsProbe(nowMs int64) bool {
	if s.isSteady() || s.probes >= probesAtMost {
		return false
	}
	return s.probes != probesEach || !s.awaitsAnswers(nowMs)
}

func (s *probeSeries) isOver(nowMs int64) bool {
	return s.isSteady() || s.probes >= probesAtMost && !s.awaitsAnswers(nowMs)
}

// measurement has the round trips between one peer and the members, in one address family. They were taken together, so the last mile
// adds the same to each. It is immutable.
type measurement struct {
	area     geo.Area
	rows     []geo.RTT // ascending by member; a member that got no answer has a row without samples
	failures int       // measurements in a row that were incomplete or inconclusive, including this one
}

// situation is what decides whether a peer needs a measurement.
type situation struct {
	now      uint32 // log time in s
	area     geo.Area
	member   uint16   // the peer's member
	rttMs    int64    // its latest round trip to the peer
	rivals   []uint16 // see [steer.Table.Rivals]
	lifetime uint32   // s for which a measurement is kept
}

// isDue reports whether a peer should be measured. m is nil if it never was.
func (m *measurement) isDue(s *situation) bool {
	if m == nil || m.area != s.area {
		return true
	}
	for _, rival := range s.rivals {
		if _, probed := rowOf(m.rows, rival); !probed {
			return true
		}
	}
	own, _ := rowOf(m.rows, s.member)
	age := s.now - min(s.now, own.At)
	if m.failures > 0 {
		return age >= m.retryAfter()
	}
	return age >= s.lifetime || age >= driftPause && differs(own, s.rttMs, 20, 50)
}

// retryAfter returns the seconds between a measurement that failed and the next one.
func (m *measurement) retryAfter() uint32 {
	return uint32(wait.Backoff{First: 15 * time.Second, Max: time.Hour}.After(m.failures).Seconds())
}

// isComplete reports whether all members that were asked have measured the peer.
func (m *measurement) isComplete() bool {
	return !slices.ContainsFunc(m.rows, func(r geo.RTT) bool { return r.N < usableFrom })
}

// adoptRows returns the log's rows of the peer's area if they can replace a measurement of the peer, or else nil. They must come from one
// measurement of all rivals, and agree with the peer's own round trip: one area can have devices in different cities. They must also be
// newer than held, the measurement that is due; nil: none.
func adoptRows(logged []geo.RTT, held *measurement, s *situation) []geo.RTT {
	own, ok := rowOf(logged, s.member)
	if !ok || own.N < usableFrom || own.At+s.lifetime <= s.now || differs(own, s.rttMs, 10, 10) {
		return nil
	}
	if held != nil && held.area == s.area {
		if previous, _ := rowOf(held.rows, s.member); own.At <= previous.At+sameMeasurement {
			return nil
		}
	}
	rows := slices.DeleteFunc(slices.Clone(logged), func(r geo.RTT) bool {
		return r.N < usableFrom || max(r.At, own.At)-min(r.At, own.At) > sameMeasurement
	})
	for _, rival := range s.rivals {
		if _, ok := rowOf(rows, rival); !ok {
			return nil
		}
	}
	return rows
}

// differs reports whether a round trip differs from a row by more than some ms, and by more than a percentage of the row.
func differs(row geo.RTT, rttMs, ms, percent int64) bool {
	rowMs := int64(row.Micros) / 1000
	return max(rttMs, rowMs)-min(rttMs, rowMs) > max(ms, rowMs*percent/100)
}

// rowOf returns the row of a member. The rows ascend by member.
func rowOf(rows []geo.RTT, member uint16) (geo.RTT, bool) {
	i, ok := slices.BinarySearchFunc(rows, member, func(r geo.RTT, m uint16) int { return cmp.Compare(r.Member, m) })
	if !ok {
		return geo.RTT{}, false
	}
	return rows[i], true
}
