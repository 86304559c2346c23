package steer

import "github.com/rootd/rootd/geo"

// nearest decides the usual case quickly: no measurements, no handoff in progress, and candidates that differ only in distance. It
// returns false if [Table.judge] must decide. Both give the same result.
func (t *Table) nearest(p *Peer) (Decision, bool) {
	l := t.listFor(p)
	square := squareOf(&p.Unit)
	byDistance := !p.Probed && square != 0 && square <= longest && !t.hasMeasurements(p)
	if !byDistance || !l.plain || p.Planet < l.planet || p.Target != 0 || p.Fails != 0 {
		return Decision{}, false
	}
	best, chord := l.nearestTo(&p.Unit)
	if best.id == p.Current {
		return Decision{Best: best.id, Reason: StayBest}, true
	}
	c := l.find(p.Current)
	if c == nil || best.settling || p.At|p.Pushed != 0 || p.Family == FamilyUnknown || p.Family.placesItself() || int64(p.Moves) >= t.budget {
		return Decision{}, false
	}
	if t.settleTime(p, best.id) > 0 {
		return Decision{}, false
	}
	at := vector(&p.Unit)
	need := max(firstMargin, 2*int64(p.RadiusKm)*t.perKm)
	if t.arc.at(c.square(&at))-t.arc.at(chord) < need+need*int64(p.Spread)>>10 {
		return Decision{}, false
	}
	return Decision{Target: best.id, Best: best.id, Reason: MoveCost}, true
}

// list has the members that can take peers of one address family.
type list struct {
	candidates []candidate // ascending by ID
	at         [][3]int32  // positions of the candidates
	chords     []chords    // the same, for leastSSE
	byID       []uint16    // index among the candidates plus 1; 0: not a candidate
	planet     uint64      // first planet with all of them
	plain      bool        // all positions are known, no member is loaded, and all weights are the default
}

func (l *list) add(c candidate, at *geo.Unit) {
	if c.planet == 0 {
		return
	}
	l.plain = (l.plain || len(l.candidates) == 0) && c.placed && squareOf(at) <= longest && c.extra == 0 && c.weight == 1<<weightBits
	l.planet = max(l.planet, c.planet)
	l.at = append(l.at, c.at)
	l.chords = addPlace(l.chords, len(l.candidates), at)
	l.candidates = append(l.candidates, c)
	l.byID = append(l.byID, make([]uint16, int(c.id)+1-len(l.byID))...)
	l.byID[c.id] = uint16(len(l.candidates))
}

// find returns the candidate with the ID, or nil.
func (l *list) find(id uint16) *candidate {
	if int(id) >= len(l.byID) || l.byID[id] == 0 {
		return nil
	}
	return &l.candidates[l.byID[id]-1]
}

// nearestTo returns the candidate nearest to a place, the first of several, and the square of the chord to it. l must be plain and
// not empty.
func (l *list) nearestTo(at *geo.Unit) (*candidate, uint64) {
	least := l.least(at)
	return &l.candidates[least&0xffffffff], least >> 32
}
