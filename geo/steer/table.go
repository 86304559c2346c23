package steer

import (
	"cmp"
	"slices"
	"time"

	"github.com/rootd/rootd/geo"
)

// Member has the data of a member that steering needs.
type Member struct {
	ID       uint16 // not 0
	Unit     geo.Unit
	Up       bool // status in the log
	Draining bool
	// Closed4 and Closed6 mean that it accepts no new peers in this family but keeps its own, for example because it is unreachable
	// from outside.
	Closed4, Closed6 bool
	// Settling means that only drains send peers to it.
	Settling bool
	// Returned is when it came up again after a stop or a failure, in s of the log; 0: never. Peers come back gradually from then on.
	Returned uint32
	Load     int // ‰ of its capacity
	Weight   int // capacity in percent of a normal member; 0: 100
	// Planet4 and Planet6 are the timestamps in ms of the first planet with an endpoint of the member in this family. 0: none.
	Planet4, Planet6 uint64
}

// Table has the members and rules in a form for fast decisions. It is immutable.
type Table struct {
	arc    arcTable
	v4, v6 list
	all    []member // ascending by ID

	margin, percent       int64 // µs; percent of the present cost
	dwell, budget, barred int64 // in s, in moves per hour, in s
	rttAge                int64 // s
	measured              bool
	perKm                 int64 // µs of round trip for a km
}

// candidate is a member that can take peers in one family.
type candidate struct {
	at       [3]int32
	weight   int32 // factor for costs, times 1<<weightBits
	extra    int32 // µs: load penalty
	id       uint16
	placed   bool // whether its position is known
	settling bool
	planet   uint64 // timestamp of the first planet with it
}

// member is any member, even one that cannot take peers: it can still be the present member of a peer.
type member struct {
	candidate
	Member
	full bool
}

const weightBits = 16

// Compile returns the table. The order of ms does not matter. For duplicate IDs the first counts.
func Compile(p Params, ms []Member) *Table {
	t := &Table{
		margin: p.Margin.Microseconds(), percent: int64(p.MarginPercent),
		dwell: int64(p.Dwell.Seconds()), budget: int64(p.MovesPerHour), barred: int64(p.HoldDown.Seconds()),
		rttAge: int64(p.RTTAge.Seconds()), measured: p.Measured,
		perKm: p.perMegametre() / 1000,
	}
	t.arc.fill(p.perMegametre())
	ms = slices.Clone(ms)
	slices.SortStableFunc(ms, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	ms = slices.CompactFunc(ms, func(a, b Member) bool { return a.ID == b.ID })
	for _, m := range ms {
		c := candidate{
			at: vector(&m.Unit), id: m.ID, settling: m.Settling, placed: m.Unit != geo.Unit{},
			extra: int32(p.penalty(m.Load)), weight: 1 << weightBits,
		}
		if m.Weight > 0 {
			c.weight = int32(min(100<<weightBits/m.Weight, 100<<weightBits))
		}
		x := member{candidate: c, Member: m, full: m.Load >= p.LoadFull}
		t.all = append(t.all, x)
		if !m.Up || m.Draining || x.full {
			continue
		}
		if c.planet = m.Planet4; !m.Closed4 {
			t.v4.add(c, &m.Unit)
		}
		if c.planet = m.Planet6; !m.Closed6 {
			t.v6.add(c, &m.Unit)
		}
	}
	return t
}

// listFor returns the candidates in the peer's address family.
func (t *Table) listFor(p *Peer) *list {
	if p.V6 {
		return &t.v6
	}
	return &t.v4
}

// find returns the member with the ID, or nil.
func (t *Table) find(id uint16) *member {
	i, ok := slices.BinarySearchFunc(t.all, id, func(m member, id uint16) int { return cmp.Compare(m.ID, id) })
	if !ok {
		return nil
	}
	return &t.all[i]
}

// Params are the rules of steering, from the cluster's settings.
type Params struct {
	Margin        time.Duration // least gain of a move
	MarginPercent int           // least gain in percent of the present cost
	Dwell         time.Duration // least time between two moves of a peer; doubles with each move
	MovesPerHour  int           // most moves of a peer
	HoldDown      time.Duration // exclusion of a failed target; doubles with each failure
	Inflation     int           // round trip in percent of light in straight fibre
	LoadFrom      int           // load in ‰ from which a penalty applies
	LoadFull      int           // load in ‰ from which a member accepts no peers
	LoadPenalty   time.Duration // penalty at LoadFull, proportionally less down to LoadFrom
	Measured      bool          // whether measured round trips are used
	RTTAge        time.Duration // age at which they expire
}

// DefaultParams apply if nothing is set.
func DefaultParams() Params {
	return Params{
		Margin: 10 * time.Millisecond, MarginPercent: 5, Dwell: 10 * time.Minute, MovesPerHour: 4, HoldDown: 10 * time.Minute,
		Inflation: 170, LoadFrom: 700, LoadFull: 950, LoadPenalty: 50 * time.Millisecond, Measured: true, RTTAge: 7 * 24 * time.Hour,
	}
}

// fibre is the distance that light travels in fibre in a millisecond, in km.
const fibre = 200

// perMegametre returns the modelled round trip for 1000 km, in µs.
func (p *Params) perMegametre() int64 {
	return 2 * 1000 * 1000 / fibre * int64(p.Inflation) / 100
}

// penalty returns the penalty of a load in µs: 0 up to LoadFrom, LoadPenalty from LoadFull on, proportional in between. Steps of 5 %
// of load suppress small changes.
func (p *Params) penalty(load int) int64 {
	const step = 50
	load = min(load/step*step, p.LoadFull)
	if load <= p.LoadFrom {
		return 0
	}
	return p.LoadPenalty.Microseconds() * int64(load-p.LoadFrom) / int64(p.LoadFull-p.LoadFrom)
}
