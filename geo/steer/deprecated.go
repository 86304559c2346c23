package steer

import (
	"slices"
	"time"

	"github.com/rootd/rootd/geo"
)

// Probe returns the nearest rival that has not measured the peer's area. It returns 0 if there is none, or if the present member has
// not measured the area.
//
// Deprecated: use [Table.Rivals], and have all of them measure together.
func (t *Table) Probe(p *Peer) (nearest uint16) {
	measurementBy := func(member uint16) (micros int64, ok bool) {
		m := t.measurements(p)
		micros, _, ok = m.of(member)
		return micros, ok
	}
	micros, ok := measurementBy(p.Current)
	if !ok {
		return 0
	}
	rivals := slices.DeleteFunc(t.Rivals(nil, p, time.Duration(micros)*time.Microsecond), func(id uint16) bool {
		_, measured := measurementBy(id)
		return measured
	})
	at, least := vector(&p.Unit), int64(0)
	for _, id := range rivals {
		c := &t.find(id).candidate
		if cost := c.cost(t.distance(c, &at, p, p.Unit != geo.Unit{})); nearest == 0 || cost < least {
			nearest, least = id, cost
		}
	}
	return nearest
}
