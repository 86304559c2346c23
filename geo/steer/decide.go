package steer

// Decision is the result for a peer in one address family. It has only three fields, so that Go returns it in registers.
type Decision struct {
	Target uint16 // hand off to this member; 0: stay
	Best   uint16 // member with the least cost; 0: no member can take the peer
	Reason Reason
}

// Decide returns where the peer should be.
func (t *Table) Decide(p *Peer) Decision {
	if d, ok := t.nearest(p); ok {
		return d
	}
	var s survey
	t.survey(p, &s)
	return t.judge(p, &s)
}

// Costs returns the round trips in µs to the present and to the best member, as Decide compares them; -1: none.
func (t *Table) Costs(p *Peer) (current, best int32) {
	var s survey
	t.survey(p, &s)
	current, best = -1, -1
	if s.attached {
		current = int32(s.current)
	}
	if s.best != 0 {
		best = int32(s.cost)
	}
	return current, best
}

// judge turns costs into a decision.
func (t *Table) judge(p *Peer, s *survey) Decision {
	d := Decision{Best: s.best}
	switch {
	case p.underWay():
		d.Reason = StayUnderWay
	case s.best == 0:
		d.Reason = StayNobody
	case s.attached && !s.known && !s.leaves:
		d.Reason = StayUnknown
	case s.best == p.Current:
		d.Reason = StayBest
	case !s.attached:
		d.Reason = MovePlace
	case s.leaves:
		if d.Reason = MoveDrain; p.gated() {
			d.Reason = StayPushGate
		}
	case s.current-s.cost < t.need(p, s).Total:
		d.Reason = StayMargin
	default:
		d.Reason = t.optionalMove(p, s)
	}
	if d.Reason.Moves() {
		d.Target = s.best
	}
	return d
}

// optionalMove returns the reason for a peer that could move but need not leave.
func (t *Table) optionalMove(p *Peer, s *survey) Reason {
	switch {
	case p.Family == FamilyUnknown:
		return StayVersion
	case p.Family.placesItself() && !s.busy:
		return StaySelfPlacing
	case s.settling:
		return StaySettling
	case p.gated():
		return StayPushGate
	case p.moved(t.dwellTime(p)):
		return StayDwell
	case int64(p.Moves) >= t.budget:
		return StayBudget
	case s.busy:
		return MoveBalance
	}
	return MoveCost
}

// firstMargin is the required gain of a peer's first move, in µs. It is small, because the peer is at a random member. It does not
// apply if only one of the two members was measured.
const firstMargin = 200

// need returns the required gain of a move.
func (t *Table) need(p *Peer, s *survey) Need {
	n := Need{Margin: t.margin, Percent: s.current * t.percent / 100, Deviation: 3 * max(s.dev, s.currDev)}
	if p.At == 0 && (!s.unmeasured || !t.hasMeasurements(p)) {
		n.Margin, n.Percent = firstMargin, 0
	}
	if s.unmeasured {
		n.Radius = 2 * int64(p.RadiusKm) * t.perKm
	}
	if p.From != 0 && p.From == s.best && p.moved(returning) {
		n.Back = returnMargin * n.Margin
	}
	n.Total = max(n.Margin, n.Percent, n.Deviation, n.Radius, n.Back)
	n.Spread = n.Total * int64(p.Spread) >> 10
	n.Total += n.Spread
	return n
}

// Reason is why a peer stays or moves.
type Reason uint8

// Reasons to stay, then reasons to move. The numbers are not part of any format.
const (
	StayBest        Reason = iota // its member is the best
	StayMargin                    // the gain is too small
	StayUnknown                   // no position and no measurement
	StayNobody                    // no member can take it
	StaySelfPlacing               // its software finds the nearest member without help
	StayVersion                   // its software is unknown
	StayUnderWay                  // a handoff is in progress
	StayPushGate                  // it was just redirected and would ignore another push
	StayDwell                     // it moved recently
	StayBudget                    // it moved too often
	StaySettling                  // the best member started recently
	MoveCost                      // another member is better
	MoveDrain                     // its member is draining or gone
	MoveBalance                   // its member is overloaded
	MovePlace                     // it is not attached
)

// Moves reports whether r is a reason to move.
func (r Reason) Moves() bool { return r >= MoveCost }

// String returns the reason for display.
func (r Reason) String() string {
	return [...]string{
		"best", "gain too small", "position unknown", "no candidate", "places itself", "software unknown", "handoff under way",
		"push gate closed", "dwell time", "move budget used up", "best member came up not long ago", "lower cost", "drain", "balance", "not attached",
	}[r]
}
