package steer

import "github.com/rootd/rootd/geo"

// Peer has the log's data about a peer in one address family.
type Peer struct {
	Unit     geo.Unit // location; zero: unknown
	RadiusKm int      // possible error of the location; 0: unknown
	V6       bool     // IPv6
	Spread   uint8    // hash of its address, to treat similar peers differently
	Family   Family
	Current  uint16 // present member; 0: none
	Planet   uint64 // timestamp of its planet in ms; 0: unknown
	Now      uint32 // log time in s

	// State of its handoffs.
	Pushed uint32 // s: last push that requires a pause; 0: none
	At     uint32 // s: last handoff or failure in this family; 0: never
	From   uint16 // member that handed it off then; 0: none
	Target uint16 // target of the handoff in progress; 0: none
	Moves  uint8  // recent moves
	Fails  uint8  // consecutive failed handoffs
	Failed uint16 // target of the last failure

	// RTT and Wide are the measurements for its area and for the wider one, ascending by member.
	RTT, Wide []geo.RTT
	// Probed means that the members can measure the peer. Only RTT moves it then, unless it must leave: positions and Wide are guesses.
	Probed bool
	// Since is when it attached to its present member, in s; 0: unknown.
	Since uint32
}

// Family groups client versions that treat roots alike: how they learn paths, and what a redirect does. The zero value means
// unknown.
type Family uint8

// The families with their client versions.
const (
	FamilyUnknown Family = iota
	FamilyF0             // 1.1.x, 1.2.0-1.2.4: a redirect only names a preferred endpoint
	FamilyF1             // 1.2.5-1.4.6
	FamilyF2             // 1.5.0-1.6.2
	FamilyF3             // 1.6.3-1.8.4: finds the nearest member without help
	FamilyF4             // 1.8.5-1.10.2: the same
	FamilyF5             // 1.10.3-1.10.6
	FamilyF6             // 1.12.0 and later
)

// FamilyOf returns the family of a software version. Protocol 0 means unknown.
func FamilyOf(protocol, major, minor uint8, revision uint16) Family {
	v := uint64(major)<<32 | uint64(minor)<<16 | uint64(revision)
	const major1 = 1 << 32
	switch { // newest first, because most clients are new
	case protocol == 0:
		return FamilyUnknown
	case v >= major1|12<<16:
		return FamilyF6
	case v >= major1|10<<16|3:
		return FamilyF5
	case v >= major1|8<<16|5:
		return FamilyF4
	case v >= major1|6<<16|3:
		return FamilyF3
	case v >= major1|5<<16:
		return FamilyF2
	case v >= major1|2<<16|5:
		return FamilyF1
	}
	return FamilyF0
}

// String returns the releases of the family, or "unknown".
func (f Family) String() string {
	if f > FamilyF6 {
		f = FamilyUnknown
	}
	return [...]string{"unknown", "1.2.4 or older", "1.2.5 to 1.4.6", "1.5.0 to 1.6.2", "1.6.3 to 1.8.4", "1.8.5 to 1.10.2", "1.10.3 to 1.10.6", "1.12.0 or later"}[f]
}

// placesItself reports whether clients of the family find the nearest member without help.
func (f Family) placesItself() bool { return f == FamilyF3 || f == FamilyF4 }

// pushGate is the pause between pushes to a peer. A client ignores further pushes after several within 30 s.
const pushGate = 35

// For returning seconds after a move, going back needs returnMargin times the usual gain. This keeps a peer from moving back and forth.
const (
	returning    = 3600
	returnMargin = 6
)

// underWay is the longest duration of a handoff in s.
const underWay = 30

// since returns the seconds since the last handoff.
func (p *Peer) since() int64 { return max(0, int64(p.Now)-int64(p.At)) }

// moved reports whether there was a handoff within the last seconds.
func (p *Peer) moved(seconds int64) bool { return p.At != 0 && p.since() < seconds }

// cameByItself reports whether no handoff brought the peer to its present member. A client that restarts picks a member at random.
func (p *Peer) cameByItself() bool { return p.At == 0 || p.Fails == 0 && p.Since > p.At+underWay }

// gated reports whether the peer would ignore a push.
func (p *Peer) gated() bool { return p.Pushed != 0 && int64(p.Now)-int64(p.Pushed) < pushGate }

// underWay reports whether a handoff is in progress.
func (p *Peer) underWay() bool {
	return p.Target != 0 && p.Pushed != 0 && int64(p.Now)-int64(p.Pushed) < underWay
}

// dwellTime returns how long the peer must stay after its last move or failure: the dwell time, doubled for each further one.
func (t *Table) dwellTime(p *Peer) int64 {
	again := int64(max(p.Moves, 1)-1) + int64(p.Fails)
	return t.dwell << min(again, 6)
}

// After a member has returned, each peer waits for settleLeast seconds and for its own part of settleSpread. So peers come back
// gradually, and not to a member that fails again at once.
const (
	settleLeast  = 10
	settleSpread = 30
	// absentFor is how long after its return a member may have been left out of a move, in s: a failover can outlast a restart.
	absentFor = 60
)

// settleTime returns the seconds that the peer still waits for a member that has returned. The wait doubles for a peer that has moved
// often, as it has if the member keeps failing.
func (t *Table) settleTime(p *Peer, id uint16) int64 {
	m := t.find(id)
	if m == nil || m.Returned == 0 {
		return 0
	}
	wait := int64(settleLeast)
	if p.At != 0 {
		wait += int64(p.Spread) * settleSpread / 256
		wait <<= min(max(p.Moves, 2)-2, 6)
	}
	return max(0, int64(m.Returned)+wait-int64(p.Now))
}

// isFirstMove reports whether steering has yet to choose between the peer's present member and another one.
func (t *Table) isFirstMove(p *Peer, to uint16) bool {
	if p.cameByItself() {
		return true
	}
	m := t.find(to)
	return m != nil && m.Returned != 0 && p.Fails == 0 && p.At < m.Returned+absentFor
}

// holdDown returns how long the target of the last failed handoff is excluded. It grows with each consecutive failure.
func (t *Table) holdDown(p *Peer) int64 { return t.barred << min(max(p.Fails, 1)-1, 7) }
