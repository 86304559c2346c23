package steer

import "time"

// Rivals appends the members that might be better for the peer than its present one, whose round trip to it is rtt. They should
// measure the peer. The IDs ascend.
//
// Positions exclude no member, because they may be wrong. So a member is a rival unless it would not gain the margin even with a
// round trip of zero.
func (t *Table) Rivals(ids []uint16, p *Peer, rtt time.Duration) []uint16 {
	present := t.find(p.Current)
	if !t.measured || present == nil || p.Family == FamilyUnknown || present.leftAlone(p) {
		return ids
	}
	cost := present.cost(rtt.Microseconds())
	l := t.listFor(p)
	for i := range l.candidates {
		if c := &l.candidates[i]; c.id != p.Current && c.planet <= p.Planet && t.mightBeat(c, cost) {
			ids = append(ids, c.id)
		}
	}
	return ids
}

// mightBeat reports whether a member that has not measured the peer might gain the margin over a cost.
func (t *Table) mightBeat(c *candidate, cost int64) bool { return c.cost(0)+t.margin < cost }

// leftAlone reports whether a peer at this member chooses its member by itself. Steering moves such a peer only to relieve the member.
func (m *member) leftAlone(p *Peer) bool { return p.Family.placesItself() && m.extra == 0 }

// needsMeasurements reports whether only measurements of the peer itself can move it. A peer that must leave cannot wait for them.
func (t *Table) needsMeasurements(p *Peer) bool {
	if !p.Probed || !t.measured {
		return false
	}
	present := t.find(p.Current)
	return present != nil && !present.leaves() && !present.leftAlone(p) && p.Family != FamilyUnknown
}

// surveyMeasured is [Table.survey] for a peer that needs measurements. Members without one are left out.
func (t *Table) surveyMeasured(p *Peer, s *survey) {
	present := &t.find(p.Current).candidate
	m := t.measurements(p)
	rtt, dev, known := m.of(present.id)
	s.setCurrent(present, present.cost(rtt), dev, known)
	s.incomplete = !known

	m = t.measurements(p)
	l, barred := t.listFor(p), t.barredFor(p)
	for i := range l.candidates {
		c := &l.candidates[i]
		rtt, dev, known := m.of(c.id)
		switch cost := c.cost(rtt); {
		case c.planet > p.Planet || c.id == barred:
		case !known:
			s.incomplete = s.incomplete || t.mightBeat(c, s.current)
		case s.best == 0 || cost < s.cost:
			s.best, s.cost, s.dev, s.settling = c.id, cost, dev, c.settling
		}
	}
}
