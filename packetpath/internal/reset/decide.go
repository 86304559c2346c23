package reset

// Device is what is known of a device at the moment of a decision.
type Device struct {
	Client    Client
	Place     Place
	Line      Line
	Keepalive Keepalive
	Arrival   Arrival
	// WasJustCalled is set if this member has just sent a redirect or an [Offer]. The client may still be acting on it.
	WasJustCalled bool
	// HasStayed is set if it still sends its keepalives to a withdrawn member, after the other members have had the time to take it.
	HasStayed bool
}

// Client is the kind of a peer.
type Client uint8

// The kinds of peers.
const (
	Current  Client = iota // since 1.10.3: it uses one member, and sends it keepalives
	Old                    // it uses any member, and tests its paths by itself
	NoClient               // a root, a probe, or a device that may not use this root
)

// Place is the member that serves a device.
type Place uint8

// The places.
const (
	Here      Place = iota // or nowhere, as far as the log knows
	Leaving                // this member is handing it off
	HandedOff              // it has arrived at the target of that handoff
	Elsewhere
)

// Line is the state of the path from this member to a device.
type Line uint8

// The states of a line.
const (
	Clean  Line = iota
	Lossy       // the device has lately missed ECHOs, and answered later ones
	OnTCP       // so it has no direct paths, and no other member
	NoPath      // the device has not answered here, or long ago
)

// Keepalive is the state of a device's keepalives at this member.
type Keepalive uint8

// The states of keepalives.
const (
	OnTime Keepalive = iota // so the device relays through this member
	Missed
	MissedTwice // or it has never sent one
)

// Arrival is how a device has come to this member.
type Arrival uint8

// The ways to arrive.
const (
	ByHandoff Arrival = iota // or from nowhere. It has no path to another member
	ByItself                 // or in a failover. It may still have a path to its former member
)

// Member is the state of the member that decides, and what it knows of the others.
type Member struct {
	Role Role
	// OtherHasFailed is set if another member is lost or down, or has a closed endpoint in the family of the device's keepalives.
	OtherHasFailed bool
}

// Role is how far a member can serve.
type Role uint8

// The roles.
const (
	Serving     Role = iota
	Withdrawn        // it cannot relay to all devices, so they should prefer any other member or root
	Outnumbered      // withdrawn, and it misses most members. If these live, they take its devices
	Fenced           // the cluster has declared it down
)

// Decision is what follows from a sign.
type Decision uint8

// The decisions.
const (
	Drop      Decision = iota // the device needs no reset
	Begin                     // it is reset, as soon as the limit of the rule allows
	Owe                       // it is reset when it is heard again, or by the target of its handoff
	PassOn                    // the member that has the device resets it
	Spare                     // it is reset if its keepalives stop coming here
	AwaitNext                 // the sign counts only if the next keepalive is missing, too
)

// Decide returns what to do about a sign.
func Decide(r Reason, d Device, m Member) Decision {
	if m.Role == Fenced || d.Client == NoClient || isSwitchedOff(r) {
		return Drop
	}
	rule := r.Rule()
	switch {
	case MayBringBack(r, d, m) && rule.IsOwed:
		return Owe
	case MayBringBack(r, d, m):
		return Drop
	case r.IsSweep():
		return decideSweep(rule.Scope, d, m)
	case rule.IsOwed:
		return decideOwed(r, d)
	case d.Line == NoPath:
		return Drop
	case rule.Actor != ItsMember, r == FamilyBroken: // the sign names the path, wherever the log has the device
		return Begin
	case d.Place != Here:
		return Drop
	case r == FailoverArrived:
		return Begin
	}
	return decideFailedMember(r, d, m)
}

// MayBringBack reports whether a reset could bring a device back from the members that have taken it. A reset revives the path on which
// it comes, and the client still knows the short round trip there. An outnumbered member cannot tell whether the others are dead, so it
// still offers itself, and sweeps for a root that has failed.
func MayBringBack(r Reason, d Device, m Member) bool {
	hasPerhapsLeft := m.Role == Outnumbered && d.Client == Current && !d.HasStayed
	return hasPerhapsLeft && r.Rule().Actor == ItsMember && r.Rule().Scope == OneDevice && r != FailoverArrived
}

// decideSweep decides about one device of a sweep. Other members sweep their own devices.
func decideSweep(scope Scope, d Device, m Member) Decision {
	relaysHere := d.Keepalive == OnTime
	switch {
	case scope == OldClients && d.Client != Old:
		return Drop
	case scope == Unattached && relaysHere:
		return Spare
	case d.Place == HandedOff: // the target may have made its sweep before the device arrived
		return PassOn
	case d.Place == Leaving: // the handoff may fail
		return Owe
	case d.Place == Elsewhere, d.Line == NoPath:
		return Drop
	case m.Role != Serving && relaysHere: // another root has just suspended the path here, and a reset would revive it
		return Drop
	}
	return Begin
}

// decideOwed decides about a device that may have a dead direct path. Only a reset ends that, wherever the device goes meanwhile.
func decideOwed(r Reason, d Device) Decision {
	switch {
	case d.Place == HandedOff:
		return PassOn
	case d.Place == Elsewhere && r != PassedOn: // two members whose logs differ would pass it back and forth
		return PassOn
	case d.Line == OnTCP:
		return Drop
	case d.Place == Leaving, d.Line == NoPath:
		return Owe
	}
	return Begin
}

// decideFailedMember decides about a device of this member that may relay through one that has failed. No failover would move it,
// because the log has it here.
func decideFailedMember(r Reason, d Device, m Member) Decision {
	switch r {
	case FormerMemberFailed:
		return beginIf(!d.WasJustCalled)
	case MemberFailedAtArrival:
		return beginIf(!d.WasJustCalled && d.Client == Current && d.Keepalive != OnTime)
	case ArrivalUnconfirmed:
		return beginIf(d.Keepalive != OnTime && d.Line != OnTCP)
	}
	return decideMissingKeepalive(d, m)
}

// decideMissingKeepalive resets at once if a failed member is known. Otherwise it needs two missing keepalives, and a path that the
// device may have to another member.
func decideMissingKeepalive(d Device, m Member) Decision {
	switch {
	case d.Keepalive == OnTime, d.Line != Clean: // loss may explain it
		return Drop
	case m.OtherHasFailed:
		return Begin
	case d.Arrival == ByHandoff:
		return Drop
	case d.Keepalive == Missed:
		return AwaitNext
	}
	return Begin
}

func beginIf(condition bool) Decision {
	if condition {
		return Begin
	}
	return Drop
}
