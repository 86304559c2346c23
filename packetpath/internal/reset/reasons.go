package reset

import "math/bits"

// Reason is why a device is reset. Members send these numbers to each other, so a new reason gets the next one.
type Reason uint8

// The reasons. [Reason.Rule] describes each.
const (
	MemberLost Reason = iota
	Failover
	FailoverArrived
	ArrivalUnconfirmed
	FormerMemberFailed
	MemberFailedAtArrival
	KeepaliveMissing
	PathBroken
	FamilyBroken
	OtherRootAsked
	HandoffFailed
	MemberWithdrawn
	TCPChanged
	Roamed
	PeerRoamed
	PeerRestarted
	PeerMoved
	PeerSilent
	HubChanged
	EndpointClosed
	RootFailed
	RootMemberFailed
	RootBack
	MemberBack
	TurnedAway
	PassedOn
	reasonCount
)

// Actor is the member that resets a device.
type Actor uint8

// The actors.
const (
	ItsMember    Actor = iota // the member that serves the device
	ItsSuccessor              // its standby, or the member that takes it in a failover
	AnyMember                 // whichever has the path that the sign names
)

// Method is how a reset begins.
type Method uint8

// The methods.
const (
	// AskFirst waits for the answer to an ECHO that revives no path. A member that can send but not receive would otherwise bring the
	// device back to a dead path.
	AskFirst Method = iota
	// AtOnce is for a sign that shows that this member works.
	AtOnce
	// Offer sends at once, on a path that may be new to the client. The client learns that path. Unlike a redirect, this has no limit.
	Offer
)

// Limit bounds the resets of one device that others can cause. Any peer can meet a device, and then roam or restart.
// A reset beyond the limit waits.
type Limit uint8

// The limits. Roaming has its own, so that the other signs cannot delay it.
const (
	NoLimit Limit = iota
	LimitRoaming
	LimitOthers
	LimitCount
)

// Rate returns the resets per second and the burst.
func (l Limit) Rate() (perSecond float64, burst int) {
	if l == LimitRoaming {
		return 1.0 / 30, 4
	}
	return 1.0 / 8, 8
}

// Urgency orders the devices in the [Queue].
type Urgency uint8

// The urgencies.
const (
	Unserved   Urgency = iota // the device probably reaches no member
	DirectPath                // one of its direct paths is probably dead
	Precaution                // most devices with this reason are well
	urgencyCount
)

// Scope is the devices for which one sign holds. A sweep of a greater scope includes the lesser ones.
type Scope uint8

// The scopes. All but the first are sweeps of the devices of a member.
const (
	OneDevice  Scope = iota
	OldClients       // those before 1.10.3, which use any member
	Unattached       // those whose keepalives do not come here, so they may relay through another member or root
	AllDevices
	ScopeCount
)

// Rule is all that depends on a reason, but for its conditions in [Decide].
type Rule struct {
	Name    string // in metrics and in the manual
	Sign    string // for the manual and for rootctl
	Actor   Actor
	Method  Method
	Limit   Limit
	Urgency Urgency
	Scope   Scope
	// IsOwed keeps the reason until the device has answered a reset, also across a handoff. Other reasons end after three tries,
	// because their signs recur or soon mean nothing.
	IsOwed bool
	// NeedsKeepalive makes it a further sign if the next keepalive does not come here. Another member may have called the device, too,
	// or a failed member that can still send may have revived its path.
	NeedsKeepalive bool
}

var rules = [reasonCount]Rule{
	MemberLost: {
		Name: "member_lost", Sign: "no member hears the device's member",
		Actor: ItsSuccessor, Method: Offer, NeedsKeepalive: true,
	},
	Failover: {
		Name: "failover", Sign: "the device's member is down, and no redirect has moved the device",
		Actor: ItsSuccessor, Method: Offer,
	},
	FailoverArrived: {
		Name: "failover_arrived", Sign: "the device has arrived in a failover, and may still have its dead path",
		Method: Offer, NeedsKeepalive: true,
	},
	ArrivalUnconfirmed: {
		Name: "arrival_unconfirmed", Sign: "its first keepalive after the failure of a member or of a handoff has not come",
		Limit: LimitOthers,
	},
	FormerMemberFailed: {
		Name: "former_member_failed", Sign: "a member has failed that the device has left without a handoff",
		Method: Offer, NeedsKeepalive: true,
	},
	MemberFailedAtArrival: {
		Name: "member_failed_at_arrival", Sign: "a member has failed, and the device has just come without a handoff or a keepalive",
		Method: Offer, NeedsKeepalive: true,
	},
	KeepaliveMissing: {
		Name: "keepalive_missing", Sign: "its keepalives reach no member, and it may use one that has failed",
		Limit: LimitOthers,
	},
	PathBroken: {
		Name: "path_broken", Sign: "it no longer answers another member",
		Actor: AnyMember, Method: Offer,
	},
	FamilyBroken: {
		Name: "family_broken", Sign: "it no longer answers in one of its two address families",
	},
	OtherRootAsked: {
		Name: "other_root_asked", Sign: "it no longer answers the other root",
		Limit: LimitOthers, IsOwed: true,
	},
	HandoffFailed: {
		Name: "handoff_failed", Sign: "it has not reached the target of its handoff, or the target has failed",
		Actor: AnyMember, Method: Offer, NeedsKeepalive: true,
	},
	MemberWithdrawn: {
		Name: "member_withdrawn", Sign: "a member that cannot relay has told it a long round trip",
		Actor: AnyMember, Method: Offer,
	},
	TCPChanged: {
		Name: "tcp_changed", Sign: "it has come to the TCP relay, or has left it",
		Actor: AnyMember, Method: Offer,
	},
	Roamed: {
		Name: "roamed", Sign: "it answers from a new address",
		Actor: AnyMember, Method: AtOnce, Urgency: DirectPath,
	},
	PeerRoamed: {
		Name: "peer_roamed", Sign: "one of its peers answers from a new address",
		Method: AtOnce, Limit: LimitRoaming, Urgency: DirectPath, IsOwed: true,
	},
	PeerRestarted: {
		Name: "peer_restarted", Sign: "one of its peers has sent a HELLO from a new port, without a cause",
		Limit: LimitOthers, Urgency: DirectPath, IsOwed: true,
	},
	PeerMoved: {
		Name: "peer_moved", Sign: "one of its peers has gone to another member by itself, as after a restart",
		Limit: LimitOthers, Urgency: DirectPath, IsOwed: true,
	},
	PeerSilent: {
		Name: "peer_silent", Sign: "one of its peers no longer answers its member",
		Limit: LimitOthers, Urgency: DirectPath, IsOwed: true,
	},
	HubChanged: {
		Name: "hub_changed", Sign: "a hub of one of its networks has roamed, restarted or fallen silent",
		Limit: LimitOthers, Urgency: DirectPath, IsOwed: true,
	},
	EndpointClosed: {
		Name: "endpoint_closed", Sign: "an endpoint of another member is closed",
		Urgency: Precaution, Scope: Unattached, IsOwed: true,
	},
	RootFailed: {
		Name: "root_failed", Sign: "the other root is silent at an address or does not relay there, and cannot move its devices",
		Urgency: Precaution, Scope: Unattached, IsOwed: true,
	},
	RootMemberFailed: {
		Name: "root_member_failed", Sign: "the other root is silent at an address, and moves its devices by itself",
		Urgency: Precaution, Scope: OldClients, IsOwed: true,
	},
	RootBack: {
		Name: "root_back", Sign: "the other root works again at an address that had failed",
		Urgency: Precaution, Scope: AllDevices, IsOwed: true,
	},
	MemberBack: {
		Name: "member_back", Sign: "its member has begun a new epoch, or can relay again",
		Urgency: Precaution, Scope: AllDevices, IsOwed: true,
	},
	TurnedAway: {
		Name: "turned_away", Sign: "a sweep has spared it, and now its keepalives go elsewhere",
		Urgency: Precaution, IsOwed: true,
	},
	PassedOn: {
		Name: "passed_on", Sign: "another member owed it a reset",
		Limit: LimitOthers, Urgency: DirectPath, IsOwed: true,
	},
}

// Rule returns the rule of a reason.
func (r Reason) Rule() *Rule { return &rules[r] }

func (r Reason) String() string { return rules[r].Name }

// IsSweep reports whether the reason comes from a sweep.
func (r Reason) IsSweep() bool { return rules[r].Scope != OneDevice || r == TurnedAway }

// MayBePassedOn reports whether a second member should try if the device does not answer the first. Each member makes its own sweeps.
func (r Reason) MayBePassedOn() bool { return rules[r].IsOwed && !r.IsSweep() && r != PassedOn }

// ReasonOf returns the reason with a number that another member has sent. A later version may know more reasons.
func ReasonOf(number byte) Reason {
	if Reason(number) >= reasonCount {
		return PassedOn
	}
	return Reason(number)
}

// Set is a set of reasons.
type Set uint32

// All has each reason.
const All Set = 1<<reasonCount - 1

// Set returns the set that has only this reason.
func (r Reason) Set() Set { return 1 << r }

// Each yields the reasons, by their numbers.
func (s Set) Each(yield func(Reason) bool) {
	for ; s != 0; s &= s - 1 {
		if !yield(s.First()) {
			return
		}
	}
}

// First returns the reason with the lowest number. The set must not be empty.
func (s Set) First() Reason { return Reason(bits.TrailingZeros32(uint32(s))) }

// owed returns the reasons that last until the device has answered.
func (s Set) owed() (owed Set) {
	for r := range s.Each {
		if rules[r].IsOwed {
			owed |= r.Set()
		}
	}
	return owed
}
