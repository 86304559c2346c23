package steer

import (
	"time"

	"github.com/rootd/rootd/geo"
)

// Explanation is a decision with all its terms.
type Explanation struct {
	Decision Decision
	Members  []Terms // ascending by ID
	Gain     int64   // µs: cost of the present member minus that of the best; 0 without a present member
	Need     Need
	// Rest is how long the peer stays after its last move. MovesLeft is how many moves its budget has left.
	Rest      time.Duration
	MovesLeft int
	// Barred is the member excluded after a failed handoff, or 0. BarredFor is the remaining time of the exclusion.
	Barred    uint16
	BarredFor time.Duration
	// Awaited are the members whose measurement is missing and could change the decision, ascending.
	Awaited []uint16
}

// Need is the required gain of a move in µs: the greatest of the terms, plus Spread. Spread is up to a quarter and differs between peers, so that
// not all peers of a city move in the same second.
type Need struct {
	Margin, Percent, Deviation, Radius, Back, Spread, Total int64
}

// Terms are the parts of a member's cost for a peer, in µs: Cost = (Measured, or Access + Distance) * 100 / Weight + Load.
type Terms struct {
	Member   uint16
	Out      Exclusion // why it cannot take the peer; Cost is then hypothetical
	Km       int64     // distance to the peer; -1: unknown
	Distance int64     // round trip by distance; -1: unknown or not needed
	Access   int64     // access time; 0 if Measured is set
	Measured int64     // measured round trip; -1: none
	Dev      int64     // deviation of the measurement
	Samples  int       // number of samples
	Wide     bool      // measured for the wider area
	Weight   int       // in percent
	Load     int64     // load penalty
	Cost     int64
	Unknown  bool // there is neither a measurement nor a distance, so Cost is only a placeholder
}

// Exclusion is why a member cannot take a peer.
type Exclusion uint8

// The exclusions. OutNot means that the member can take the peer.
const (
	OutNot Exclusion = iota
	OutDown
	OutDraining
	OutFull
	OutClosed     // accepts no new peers: silent, or unreachable from outside
	OutFamily     // no endpoint in this address family in any planet
	OutPlanet     // not in the peer's planet
	OutFailed     // a handoff to it failed
	OutUnknown    // no position and no measurement, while other members have one
	OutUnmeasured // it has not measured a peer that needs measurements
)

// String returns the exclusion for display.
func (e Exclusion) String() string {
	return [...]string{
		"", "down", "draining", "full", "silent or not reached", "not published in this family", "not in the peer's planet",
		"handoff failed", "nothing known", "not measured",
	}[e]
}

// Explain returns the terms of the calculation that Decide makes.
func (t *Table) Explain(p *Peer) Explanation {
	var s survey
	t.survey(p, &s)
	x := Explanation{Decision: t.judge(p, &s), MovesLeft: int(max(0, t.budget-int64(p.Moves)))}
	if s.attached {
		x.Need = t.need(p, &s)
		if s.best != 0 && (s.known || !s.incomplete) {
			x.Gain = s.current - s.cost
		}
	}
	if t.dwells(p, &s) {
		x.Rest = time.Duration(t.dwellTime(p)-p.since()) * time.Second
	}
	if s.best != p.Current {
		x.Rest = max(x.Rest, time.Duration(t.settleTime(p, s.best))*time.Second)
	}
	if p.gated() {
		x.Rest = max(x.Rest, time.Duration(pushGate-int64(p.Now)+int64(p.Pushed))*time.Second)
	}
	if x.Barred = t.barredFor(p); x.Barred != 0 {
		x.BarredFor = time.Duration(t.holdDown(p)-p.since()) * time.Second
	}
	x.Members = t.appendTerms(nil, p, &s)
	for i, terms := range x.Members {
		if s.incomplete && terms.Out == OutUnmeasured && (!s.known || t.mightBeat(&t.all[i].candidate, s.current)) {
			x.Awaited = append(x.Awaited, terms.Member)
		}
	}
	return x
}

// AppendTerms appends the Members of [Table.Explain]. It allocates nothing if they fit.
func (t *Table) AppendTerms(all []Terms, p *Peer) []Terms {
	var s survey
	t.survey(p, &s)
	return t.appendTerms(all, p, &s)
}

func (t *Table) appendTerms(all []Terms, p *Peer, s *survey) []Terms {
	at := vector(&p.Unit)
	access := t.access(p, &at, p.Unit != geo.Unit{})
	m := t.measurements(p)
	if s.scattered {
		m = measurements{}
	}
	barred := t.barredFor(p)
	for i := range t.all {
		all = append(all, t.terms(&t.all[i], p, &at, access, &m, barred, s))
	}
	return all
}

func (t *Table) terms(m *member, p *Peer, at *[3]int32, access int64, walk *measurements, barred uint16, s *survey) Terms {
	c := &m.candidate
	placed := p.Unit != geo.Unit{}
	x := Terms{Member: m.ID, Km: -1, Distance: -1, Measured: -1, Weight: 100, Load: int64(c.extra)}
	if m.Weight > 0 {
		x.Weight = m.Weight
	}
	if placed && c.placed {
		x.Km = (metres(c.square(at)) + 500) / 1000
	}
	rtt, dev, measured := walk.of(c.id)
	if measured {
		x.Measured, x.Dev, x.Samples, x.Wide = rtt, dev, walk.samples, walk.wider
	} else {
		rtt = access + t.distance(c, at, p, placed)
		if x.Access = access; x.Km >= 0 {
			x.Distance = rtt - access
		}
	}
	x.Cost, x.Unknown = c.cost(rtt), !measured && x.Km < 0
	published, closed := m.Planet4, m.Closed4
	if p.V6 {
		published, closed = m.Planet6, m.Closed6
	}
	switch {
	case !m.Up:
		x.Out = OutDown
	case m.Draining:
		x.Out = OutDraining
	case m.full:
		x.Out = OutFull
	case closed:
		x.Out = OutClosed
	case published == 0:
		x.Out = OutFamily
	case published > p.Planet:
		x.Out = OutPlanet
	case m.ID == barred:
		x.Out = OutFailed
	case !measured && t.needsMeasurements(p):
		x.Out = OutUnmeasured
	case !measured && !placed && !s.scattered && t.hasMeasurements(p):
		x.Out = OutUnknown // other members were measured
	}
	return x
}
