package packetpath

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/transport/vl1"
)

// rules are the compiled steering rules of a state. They never change. The first worker that sees a new state compiles them and stores them
// for the others ([Root.rulesOf]). Two workers may do so at once, with the same result, so no worker waits.
type rules struct {
	state  *fsm.State // the last state that they match
	made   *fsm.State // the state that they were compiled from
	mode   fsm.SteeringMode
	table  *steer.Table
	shadow *steer.Table // of steering_shadow; nil: none
	// allProbe is set if probes are on, and all members that are up report their samples. Only then can a peer wait for them.
	allProbe bool
}

// rulesOf returns the rules of a state. The state changes several times a second, but its rules rarely do.
func (r *Root) rulesOf(state *fsm.State) *rules {
	c := r.rules.Load()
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
	r.rules.Store(next)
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
	c.mode = s.Mode
	isOlder := func(m fsm.Member) bool { return m.Status == fsm.StatusUp && m.Feature < MeasuringLevel }
	c.allProbe = s.Probes && !slices.ContainsFunc(c.made.Members, isOlder)
	c.table = steer.Compile(steerParams(s), members)
	if shadow, ok := s.ShadowRules(); ok {
		c.shadow = steer.Compile(steerParams(&shadow), members)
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

// steerPeer fills p for a peer in a family, from the record in w. It assigns the fields one by one: the compiler would copy a composite
// literal, and the processor stalls on that copy.
func steerPeer(p *steer.Peer, state *fsm.State, a vl1.Address, w *table.Words, v6 bool) {
	*p = steer.Peer{}
	p.Unit[0], p.Unit[1], p.Unit[2] = w.Position()
	p.RadiusKm, p.V6, p.Spread = geo.RadiusKm(w.Flags()), v6, uint8(mix(uint64(a)))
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

// steerRecord does the same with a record.
func steerRecord(p *steer.Peer, state *fsm.State, rec *table.Record, v6 bool) {
	var w table.Words
	rec.Words(&w)
	steerPeer(p, state, rec.Address, &w, v6)
}

// decide decides which member should serve a peer in a family. It reads only the view and the measurement, as [Root.Explain] does.
// The caller must act on a Target. What steering_shadow or the mode "shadow" would do is only counted.
func (w *worker) decide(state *fsm.State, a vl1.Address, words *table.Words, v6 bool, m Measurement) steer.Decision {
	c := w.root.rulesOf(state)
	var p steer.Peer
	steerPeer(&p, state, a, words, v6)
	m.applyTo(&p)
	d := c.table.Decide(&p)
	w.inc(Decisions)
	if d.Target != 0 {
		w.inc(DecisionsToMove)
	}
	if c.shadow != nil {
		w.compareShadow(d, c.shadow.Decide(&p))
	}
	if d.Target != 0 && c.mode != fsm.SteeringOn && d.Reason != steer.MoveDrain {
		d.Target = 0
		w.inc(DecisionsHeld)
	}
	return d
}

// compareShadow counts the decisions that the rules of steering_shadow would make differently.
func (w *worker) compareShadow(d, shadow steer.Decision) {
	switch {
	case shadow.Target == d.Target:
		w.inc(ShadowSame)
	case d.Target == 0:
		w.inc(ShadowMoves)
	case shadow.Target == 0:
		w.inc(ShadowStays)
	default:
		w.inc(ShadowElsewhere)
	}
}

// Question is the input of [Root.Explain]: a peer, or the IP address of a new client.
type Question struct {
	Peer vl1.Address // 0: the question is about IP
	V6   bool        // address family of the peer

	IP       netip.Addr
	Unit     geo.Unit // position of IP
	RadiusKm int

	Member table.MemberID // explain as if the peer were attached to this member; 0: to its own

	Measurement *Measurement // from the member of the peer; nil: only the log counts
}

// Answer explains why a peer stays or moves, with the calculation of the packet path at one log index.
type Answer struct {
	steer.Explanation
	Index    uint64
	Mode     fsm.SteeringMode
	Peer     steer.Peer
	Endpoint netip.Addr
	Handoff  table.Handoff // earlier handoffs of the peer
	Shadow   *steer.Explanation
}

// Explain answers a question from the current view. It returns false if the peer is unknown. Any goroutine may call it.
func (r *Root) Explain(q Question) (Answer, bool) {
	state := r.view.State()
	a := Answer{Index: state.Index, Endpoint: q.IP.Unmap()}
	if q.Peer != 0 {
		var rec table.Record
		if !state.Peer(q.Peer, &rec) {
			return a, false
		}
		steerRecord(&a.Peer, state, &rec, q.V6)
		a.Handoff, a.Endpoint = rec.Handoff, endpointOf(&rec, q.V6).Addr()
	} else {
		a.Peer = newClient(state, &q)
	}
	if q.Measurement != nil {
		q.Measurement.applyTo(&a.Peer)
	}
	if q.Member != 0 {
		a.Peer.Current = uint16(q.Member)
	}
	c := r.rulesOf(state)
	a.Mode, a.Explanation = c.mode, c.table.Explain(&a.Peer)
	if c.shadow != nil {
		x := c.shadow.Explain(&a.Peer)
		a.Shadow = &x
	}
	return a, true
}

// newClient returns a new client at an address, with a current version and the newest planet.
func newClient(state *fsm.State, q *Question) steer.Peer {
	p := steer.Peer{Unit: q.Unit, RadiusKm: q.RadiusKm, V6: q.IP.Is6() && !q.IP.Is4In6(), Family: steer.FamilyF6, Now: state.Seconds()}
	if state.Planet != nil {
		p.Planet = state.Planet.World.Timestamp
	}
	near, wide := geo.Areas(q.IP)
	p.RTT, p.Wide = state.RTTs.Of(near), state.RTTs.Of(wide)
	return p
}

// Staying counts the peers that are attached to this member and still active here. A drain has to move them. Any goroutine may call it; it
// takes a few milliseconds per hundred thousand sessions.
func (r *Root) Staying() (n int) {
	if u := r.upstream.Load(); u != nil {
		n = (*u).Staying()
	}
	now, state := r.clock(), r.view.State()
	var words table.Words
	for i := range sessionShards {
		r.sessions.each(i, func(s *session) {
			if !r.view.PeerHot(s.id.Address, &words) {
				return
			}
			for _, v6 := range [2]bool{false, true} {
				l := &s.leaving[index(v6)]
				left := l.arrived.Load() && now < l.until.Load() // later, it is a peer that came back
				if id, ok := state.AttachedIn(&words, v6); ok && id == r.member && s.movable(v6, now) && !left {
					n++
					return
				}
			}
		})
	}
	return n
}

// DrainShare is the part of a member's peers that would move to one other member. A peer counts once per address family.
type DrainShare struct {
	Target  table.MemberID // 0: they stay, because no member may take them
	Peers   int
	Known   int   // peers whose latency is known before and after
	Before  int32 // µs: median round trip of these to the draining member
	After   int32 // µs: the same to the target
	Longest int32 // µs: the longest of After
}

// PlanDrain returns where the peers of a member would go if it drained now, sorted by target. It reads all peers of the cluster, which
// takes seconds for ten million.
func PlanDrain(state *fsm.State, id table.MemberID) []DrainShare {
	then := *state
	then.Members = slices.Clone(state.Members)
	for i := range then.Members {
		if m := &then.Members[i]; m.ID == id {
			m.Drain = fsm.DrainOperator
		}
	}
	rules := &rules{state: &then, made: &then}
	rules.compile()
	type latencies struct {
		peers         int
		before, after []int32
	}
	byTarget := map[table.MemberID]latencies{}
	for cursor, done := uint64(0), false; !done; {
		cursor, done = state.Table().Scan(cursor, recordsPerScan, func(rec *table.Record) {
			for _, v6 := range [2]bool{false, true} {
				if at, ok := state.Attached(rec, v6); !ok || at != id {
					continue
				}
				to, before, after := rules.drainTarget(*rec, v6, id)
				l := byTarget[to]
				l.peers++
				if before >= 0 && after >= 0 {
					l.before, l.after = append(l.before, before), append(l.after, after)
				}
				byTarget[to] = l
			}
		})
	}
	var list []DrainShare
	for _, to := range slices.Sorted(maps.Keys(byTarget)) {
		l := byTarget[to]
		s := DrainShare{Target: to, Peers: l.peers, Known: len(l.after)}
		if s.Known > 0 {
			slices.Sort(l.before)
			slices.Sort(l.after)
			s.Before, s.After, s.Longest = l.before[s.Known/2], l.after[s.Known/2], l.after[s.Known-1]
		}
		list = append(list, s)
	}
	return list
}

// drainTarget returns where a peer of a draining member would go, and its latency before and after in µs, -1 if unknown. It ignores the
// limits that come from earlier handoffs.
func (c *rules) drainTarget(rec table.Record, v6 bool, from table.MemberID) (to table.MemberID, before, after int32) {
	rec.Handoff = table.Handoff{}
	var p steer.Peer
	steerRecord(&p, c.state, &rec, v6)
	best, share := table.MemberID(c.table.Decide(&p).Target), c.shareOfDrain(&rec, v6, from)
	if best == 0 {
		return cmp.Or(share, fallbackTarget(c.state, &rec, v6, from)), -1, -1
	}
	before, after = c.table.Costs(&p)
	if share == 0 || share == best {
		return best, before, after
	}
	return share, before, c.costAt(&p, share)
}

// costAt returns the round trip of a peer to a member in µs, -1 if unknown.
func (c *rules) costAt(p *steer.Peer, id table.MemberID) int32 {
	var space [usualMembers]steer.Terms
	for _, t := range c.table.AppendTerms(space[:0], p) {
		if t.Member == uint16(id) && !t.Unknown {
			return int32(t.Cost)
		}
	}
	return -1
}
