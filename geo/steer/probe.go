package steer

import "github.com/rootd/rootd/geo"

// Probe returns the member that should measure the peer's area next, or 0. If only the present member has measured it, another one
// may be better than its distance suggests. An unmeasured candidate qualifies if light in straight fibre could reach
// the peer within the present cost minus the margin. Probe chooses the one with the least cost by distance. If no distance
// is known, any candidate qualifies. So steering works without a database of locations.
func (t *Table) Probe(p *Peer) uint16 {
	if !t.measured {
		return 0
	}
	placed := p.Unit != geo.Unit{}
	m := t.measurements(p)
	var current int64 = -1
	for i := range t.all {
		c := &t.all[i].candidate
		if rtt, _, ok := m.of(c.id); ok && c.id == p.Current {
			current = c.cost(rtt)
		}
	}
	if current < 0 {
		return 0
	}
	at := vector(&p.Unit)
	l := t.listFor(p)
	best, least := uint16(0), int64(1)<<62
	m = t.measurements(p)
	for i := range l.candidates {
		c := &l.candidates[i]
		_, _, measured := m.of(c.id)
		if measured || c.planet > p.Planet || c.id == p.Current {
			continue
		}
		byDistance, ideal := t.distance(c, &at, p, placed), int64(0)
		if placed && c.placed {
			ideal = byDistance * idealPercent / t.inflation
		}
		if c.cost(ideal)+t.margin >= current {
			continue
		}
		if cost := c.cost(byDistance); cost < least {
			best, least = c.id, cost
		}
	}
	return best
}

// idealPercent is the inflation of a straight fibre.
const idealPercent = 100
