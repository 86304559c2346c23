package steer

import "github.com/rootd/rootd/geo"

const (
	// leastSamples is the least number of samples for a usable measurement.
	leastSamples = 2
	// longestAccess is the most that a last mile adds, in µs. The rest is a detour or a wrong position of one member.
	longestAccess = 80_000
	// unplacedCost is the assumed round trip in µs to a member without position or measurement, which makes it the last choice.
	unplacedCost = 300_000
	// scatter is the range in µs over which peers with unknown position are spread, so that a drain does not send all of them to one
	// member.
	scatter = 20_000
)

// survey has the costs of the members for one peer.
type survey struct {
	best      uint16 // 0: no member can take the peer
	cost, dev int64  // µs, for the best member

	attached         bool  // whether the peer is attached to a member
	current, currDev int64 // µs, for the present member
	busy             bool  // the present member has a load penalty
	leaves           bool  // the present member is draining or gone

	settling   bool // the best member started recently
	known      bool // at least one relevant position or measurement is known; otherwise the costs only spread the peers
	unmeasured bool // the best or the present member was judged by distance
	scattered  bool // measurements were ignored, because no eligible member has one
	incomplete bool // a member that might matter has not measured a peer that needs measurements
}

// survey computes the costs of all candidates and the present member.
func (t *Table) survey(p *Peer, s *survey) {
	if t.needsMeasurements(p) {
		t.surveyMeasured(p, s)
		return
	}
	measured := t.hasMeasurements(p)
	t.surveyBy(measured, p, s)
	if measured && s.best == 0 && p.Unit == (geo.Unit{}) { // no measured member is eligible; spread the peer over the others
		*s = survey{scattered: true}
		t.surveyBy(false, p, s)
	}
}

func (t *Table) hasMeasurements(p *Peer) bool { return t.measured && len(p.RTT)+len(p.Wide) > 0 }

// surveyBy is survey with the measurements in the peer's area, or by distance only.
func (t *Table) surveyBy(measured bool, p *Peer, s *survey) {
	at, placed, barred := vector(&p.Unit), p.Unit != geo.Unit{}, t.barredFor(p)
	l := t.listFor(p)
	access := int64(-1) // expensive, and not needed if every candidate was measured
	estimate := func(c *candidate) int64 {
		if access < 0 {
			if access = 0; measured {
				access = t.access(p, &at, placed)
			}
		}
		return access + t.distance(c, &at, p, placed)
	}
	s.unmeasured = !measured
	if l.plain && placed && !measured {
		t.surveyPlain(p, s, l, &at, barred)
	} else {
		best, bestKnown, m := int64(1)<<62, false, t.measurements(p)
		m.ignoreIf(!measured)
		for i := range l.candidates {
			c := &l.candidates[i]
			rtt, dev, known := m.of(c.id)
			if !known {
				rtt = estimate(c)
			}
			cost := c.cost(rtt)
			if c.id == p.Current {
				s.setCurrent(c, cost, dev, known || placed && c.placed)
				s.unmeasured = !known
			}
			if cost < best && c.planet <= p.Planet && c.id != barred && (placed || known || !measured) {
				best, s.best, s.settling, s.dev, bestKnown = cost, c.id, c.settling, dev, known
			}
		}
		if s.best != 0 {
			s.cost, s.unmeasured = best, s.unmeasured || !bestKnown
		}
	}
	if !s.attached && p.Current != 0 {
		if x := t.find(p.Current); x != nil {
			m := t.measurements(p)
			m.ignoreIf(!measured)
			rtt, dev, known := m.of(x.id)
			if !known {
				rtt = estimate(&x.candidate)
			}
			s.setCurrent(&x.candidate, x.cost(rtt), dev, known || placed && x.placed)
			s.unmeasured, s.leaves = !known, x.leaves()
		}
	}
}

// surveyPlain is surveyBy for candidates that differ only in their position. The nearest one is the best.
func (t *Table) surveyPlain(p *Peer, s *survey, l *list, at *[3]int32, barred uint16) {
	least := ^uint64(0)
	for i := range l.candidates {
		c := &l.candidates[i]
		if d := c.square(at); d < least && c.planet <= p.Planet && c.id != barred {
			least, s.best, s.settling = d, c.id, c.settling
		}
	}
	if s.best != 0 {
		s.cost = t.arc.at(least)
	}
	if c := l.find(p.Current); c != nil {
		s.setCurrent(c, t.arc.at(c.square(at)), 0, true)
	}
}

func (s *survey) setCurrent(c *candidate, cost, dev int64, known bool) {
	s.attached, s.current, s.currDev, s.busy, s.known = true, cost, dev, c.extra > 0, known
}

func (m *member) leaves() bool { return !m.Up || m.Draining }

// barredFor returns the member that is excluded after a failed handoff, or 0. The present member is never excluded.
func (t *Table) barredFor(p *Peer) uint16 {
	if p.Fails != 0 && p.Failed != p.Current && p.moved(t.holdDown(p)) {
		return p.Failed
	}
	return 0
}

// cost converts a round trip into a cost.
func (c *candidate) cost(rtt int64) int64 {
	return rtt*int64(c.weight)>>weightBits + int64(c.extra)
}

// distance returns the round trip by distance, in µs.
func (t *Table) distance(c *candidate, at *[3]int32, p *Peer, placed bool) int64 {
	switch {
	case !placed:
		return int64((uint32(c.id)*0x9e37+uint32(p.Spread))*0x9e3779b1>>16) % scatter
	case !c.placed:
		return unplacedCost
	}
	return t.arc.at(c.square(at))
}

// access returns the part of the measured round trips that distance does not explain. It is the minimum over all members that
// measured, because it is common to all; more than that is a detour of one member.
func (t *Table) access(p *Peer, at *[3]int32, placed bool) int64 {
	if !placed {
		return 0
	}
	least := int64(1) << 62
	m := t.measurements(p)
	for i := range t.all {
		c := &t.all[i].candidate
		if rtt, _, ok := m.of(c.id); ok && c.placed {
			least = min(least, rtt-t.arc.at(c.square(at)))
		}
	}
	if least == int64(1)<<62 {
		return 0
	}
	return min(max(0, least), longestAccess)
}

// measurements iterates over the measurements in the order of members.
type measurements struct {
	near, wide []geo.RTT
	oldest     int64 // s; older measurements are ignored

	// State of the last call of [measurements.of]:
	samples int
	wider   bool
}

func (t *Table) measurements(p *Peer) measurements {
	if !t.measured {
		return measurements{}
	}
	if p.Probed {
		return measurements{near: p.RTT, oldest: int64(p.Now) - t.rttAge}
	}
	return measurements{near: p.RTT, wide: p.Wide, oldest: int64(p.Now) - t.rttAge}
}

// ignoreIf empties m in place. Choosing between two values would copy the struct, which makes a decision up to a tenth slower.
func (m *measurements) ignoreIf(ignore bool) {
	if ignore {
		m.near, m.wide = nil, nil
	}
}

// of returns the measurement of a member. IDs must ascend from call to call.
func (m *measurements) of(id uint16) (rtt, dev int64, ok bool) {
	if r := next(&m.near, id); r != nil && m.counts(r) {
		m.samples, m.wider = int(r.N), false
		return int64(r.Micros), int64(r.Dev), true
	}
	if r := next(&m.wide, id); r != nil && m.counts(r) {
		m.samples, m.wider = int(r.N), true
		return int64(r.Micros), 2 * int64(r.Dev), true // from the wider area, so less certain
	}
	return 0, 0, false
}

func (m *measurements) counts(r *geo.RTT) bool {
	return r.N >= leastSamples && int64(r.At) >= m.oldest
}

// next skips measurements of members before id.
func next(list *[]geo.RTT, id uint16) *geo.RTT {
	l := *list
	for len(l) > 0 && l[0].Member < id {
		l = l[1:]
	}
	*list = l
	if len(l) > 0 && l[0].Member == id {
		return &l[0]
	}
	return nil
}
