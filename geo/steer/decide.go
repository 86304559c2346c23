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
	if s.attached && (s.known || !s.incomplete) {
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
	case s.incomplete && !t.gainsEnough(p, s):
		d.Reason = StayUnmeasured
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
	case !t.gainsEnough(p, s):
		d.Reason = StayMargin
	default:
		d.Reason = t.optionalMove(p, s)
	}
	if d.Reason.Moves() {
		d.Target = s.best
	}
	return d
}

// gainsEnough reports whether the best member is better than the present one by the required gain.
func (t *Table) gainsEnough(p *Peer, s *survey) bool {
	return s.known && s.best != 0 && s.current-s.cost >= t.need(p, s).Total
}

// optionalMove returns the reason for a peer that could move but need not leave.
func (t *Table) optionalMove(p *Peer, s *survey) Reason {
	switch {
	case p.Family == FamilyUnknown:
		return StayVersion
	case p.Family.placesItself() && !s.busy:
		return StaySelfPlacing
	case s.settling || t.settleTime(p, s.best) > 0:
		return StaySettling
	case p.gated():
		return StayPushGate
	case t.dwells(p, s):
		return StayDwell
	case int64(p.Moves) >= t.budget:
		return StayBudget
	case s.busy:
		return MoveBalance
	}
	return MoveCost
}

// dwells reports whether the dwell time holds the peer back. It protects against noise and changing loads, so neither a first move nor a
// clear gain in the measured round trip waits for it.
func (t *Table) dwells(p *Peer, s *survey) bool {
	isClear := !s.unmeasured && !s.busy && p.Fails == 0 && s.current-s.cost >= max(t.margin*5/2, s.current/5)
	return p.moved(t.dwellTime(p)) && !isClear && !t.isFirstMove(p, s.best)
}

// firstMargin is the required gain of a first move by distance, in µs. It is small, because the peer is at a random member.
const firstMargin = 200

// need returns the required gain of a move.
func (t *Table) need(p *Peer, s *survey) Need {
	// No noise explains a gain of half the cost.
	n := Need{Margin: t.margin, Percent: s.current * t.percent / 100, Deviation: min(3*max(s.dev, s.currDev), s.current/2)}
	isFirst := t.isFirstMove(p, s.best)
	switch {
	case isFirst && !s.unmeasured:
		n.Margin, n.Percent = t.margin/5, 0
	case isFirst && !t.hasMeasurements(p):
		n.Margin, n.Percent = firstMargin, 0
	}
	if s.unmeasured {
		n.Radius = 2 * int64(p.RadiusKm) * t.perKm
	}
	if !isFirst && p.From != 0 && p.From == s.best && p.moved(returning) {
		n.Back = returnMargin * n.Margin
	}
	n.Total = max(n.Margin, n.Percent, n.Deviation, n.Radius, n.Back)
	n.Spread = n.Total * int64(p.Spread) >> 10
	n.Total += n.Spread
	return n
}

// Reason is why a peer stays or moves.
type Reason uint8

// Reasons to stay and to move. The numbers are not part of any format.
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
	StayUnmeasured                // a member that might be better has not measured it
)

// Moves reports whether r is a reason to move.
func (r Reason) Moves() bool { return r >= MoveCost && r <= MovePlace }

// String returns the reason for display.
func (r Reason) String() string {
	return [...]string{
		"best", "gain too small", "position unknown", "no candidate", "places itself", "software unknown", "handoff under way",
		"push gate closed", "dwell time", "move budget used up", "best member came up not long ago", "lower cost", "drain", "balance", "not attached",
		"waiting for measurements",
	}[r]
}
