// Package placement computes from the log which member should have a peer, now and after a failure. Its functions read only the log, so all
// members at the same index get the same result.
package placement

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/transport/vl1"
)

// rules are the compiled steering rules of a state. They never change. The first worker that sees a new state compiles them and stores them
// for the others ([Cache]). Two workers may do so at once, with the same result, so no worker waits.
type rules struct {
	state  *fsm.State // the last state that they match
	made   *fsm.State // the state that they were compiled from
	Mode   fsm.SteeringMode
	Table  *steer.Table
	Shadow *steer.Table // of steering_shadow; nil: none
	// AllProbe is set if probes are on, and all members that are up report their samples. Only then can a peer wait for them.
	AllProbe bool
}

// Cache has the rules of the latest state. The zero value is ready. Any goroutine may use it.
type Cache struct{ last atomic.Pointer[rules] }

// Of returns the rules of a state. The state changes several times a second, but its rules rarely do.
func (r *Cache) Of(state *fsm.State) *rules {
	c := r.last.Load()
	if c != nil && c.state == state {
		return c
	}
	next := &rules{state: state, made: state}
	if c != nil && sameRules(c.made, state) {
		*next = *c
		next.state = state
	} else {
		next.compile()
	}
	r.last.Store(next)
	return next
}

// sameRules reports whether two states have the same steering rules. The log replaces a slice when one of its elements changes.
func sameRules(a, b *fsm.State) bool {
	return sameSlice(a.Members, b.Members) && a.HealthTime == b.HealthTime &&
		a.Settings.MemberSuspectAfter == b.Settings.MemberSuspectAfter && a.Settings.Steering == b.Settings.Steering &&
		a.Records.Get(fsm.EndpointNotes, "") == b.Records.Get(fsm.EndpointNotes, "")
}

func sameSlice[T any](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

func (c *rules) compile() {
	s := &c.made.Settings.Steering
	members := steerMembers(c.made)
	c.Mode = s.Mode
	isOlder := func(m fsm.Member) bool { return m.Status == fsm.StatusUp && m.Feature < MeasuringLevel }
	c.AllProbe = s.Probes && !slices.ContainsFunc(c.made.Members, isOlder)
	c.Table = steer.Compile(steerParams(s), members)
	if shadow, ok := s.ShadowRules(); ok {
		c.Shadow = steer.Compile(steerParams(&shadow), members)
	}
}

func steerParams(s *fsm.Steering) steer.Params {
	return steer.Params{
		Margin: s.Margin, MarginPercent: s.MarginPercent, Dwell: s.Dwell, MovesPerHour: s.MovesPerHour, HoldDown: s.HoldDown,
		Inflation: s.Inflation, LoadFrom: 10 * s.LoadFrom, LoadFull: 10 * s.LoadFull, LoadPenalty: s.LoadPenalty,
		Measured: s.Measured, RTTAge: s.RTTAge,
	}
}

func steerMembers(state *fsm.State) []steer.Member {
	ms := make([]steer.Member, len(state.Members))
	for i := range ms {
		m := &state.Members[i]
		status := state.StatusOf(m.ID)
		x := steer.Member{
			ID: uint16(m.ID), Unit: m.Position, Up: m.Status == fsm.StatusUp, Draining: m.Draining(),
			Planet4: m.Planet4, Planet6: m.Planet6, Weight: max(1, int(m.Weight)/10),
		}
		if m.Epoch > 1 {
			x.Returned = uint32(max(0, m.Up/1000-table.Epoch.Unix()))
		}
		if m.Weight == 0 {
			x.Weight = fsm.UsualWeight / 10
		}
		if m.Health != nil {
			x.Load = int(m.Health.Load)
		}
		deaf4, deaf6 := unreached(state, m)
		x.Closed4, x.Closed6 = deaf4 || status == fsm.StatusSuspect, deaf6 || status == fsm.StatusSuspect
		ms[i] = x
	}
	return ms
}

// unreached reports, by family, whether a member gets no clients because they cannot reach it. It never counts all members.
func unreached(state *fsm.State, m *fsm.Member) (v4, v6 bool) {
	return state.ClosedIn(m, false), state.ClosedIn(m, true)
}

// SteerPeer fills p for a peer in a family, from the record in w. It assigns the fields one by one: the compiler would copy a composite
// literal, and the processor stalls on that copy.
func SteerPeer(p *steer.Peer, state *fsm.State, a vl1.Address, w *table.Words, v6 bool) {
	*p = steer.Peer{}
	p.Unit[0], p.Unit[1], p.Unit[2] = w.Position()
	p.RadiusKm, p.V6, p.Spread = geo.RadiusKm(w.Flags()), v6, uint8(Mix(uint64(a)))
	protocol, major, minor, revision := w.Software()
	p.Family, p.Planet, p.Now = steer.FamilyOf(protocol, major, minor, revision), w.Planet(), state.Seconds()
	if !fsm.ChecksPlanet(protocol) {
		p.Planet = math.MaxUint64
	}
	if id, ok := state.AttachedIn(w, v6); ok {
		p.Current = uint16(id)
	}
	if w.HandedOff() {
		steerHandedOff(p, state, w, v6)
	}
	if state.RTTs.Len() > 0 && w.Located(v6) {
		near, wide := geo.Areas(w.Endpoint(v6).Addr())
		p.RTT, p.Wide = state.RTTs.Of(near), state.RTTs.Of(wide)
	}
}

// steerHandedOff fills in the earlier handoffs of the peer.
func steerHandedOff(p *steer.Peer, state *fsm.State, w *table.Words, v6 bool) {
	var rec table.Record
	w.Record(&rec)
	h := &rec.Handoff
	p.Pushed, p.Target, p.Moves, p.Fails, p.Failed = h.At, uint16(h.Target), h.MovesAt(p.Now), h.Fails, uint16(h.Failed)
	p.Since = h.Since(v6)
	if h.Target == 0 && !state.GateClosed(&rec, v6) {
		p.Pushed = 0 // the other family follows
	}
	switch {
	case h.V6 == v6 || h.Fails > 0:
		p.At, p.From = h.At, uint16(h.From)
	case h.Prio(v6) > 1: // the last handoff was one of the other family
		p.At = h.Since(v6)
	}
}

// SteerRecord does the same with a record.
func SteerRecord(p *steer.Peer, state *fsm.State, rec *table.Record, v6 bool) {
	var w table.Words
	rec.Words(&w)
	SteerPeer(p, state, rec.Address, &w, v6)
}
