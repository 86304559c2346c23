package recovery

import "math/bits"

// Reason is why a device is reset. It is a label for operators. If a reset has several, it gets the first.
type Reason uint8

// The reasons. [Reason.Rule] describes each.
const (
	MemberLost Reason = iota
	Failover
	PathBroken
	FamilyBroken
	OtherRootAsked
	MemberWithdrawn
	TCPChanged

	FormerMemberFailed
	EndpointClosed
	RootFailed
	RootMemberFailed
	MemberBack

	Roamed
	PeerRoamed
	PeerRestarted
	PeerSilent
	Unblocked
	HubChanged
	reasonCount
)

// Scope is the devices that a failure concerns. From OldClients on, a greater scope includes the lesser ones.
type Scope uint8

// The scopes.
const (
	OneDevice   Scope = iota // the reason is no failure
	FormerUsers              // those that have come from the failed member without a handoff, or whose keepalives have just stopped or are yet to begin
	OldClients               // those before 1.10.3, which use any member
	Unattached               // those whose keepalives do not come here, so they may relay through another member or root
	AllDevices
	ScopeCount
)

// Rule is all that depends on a reason.
type Rule struct {
	Name   string // in metrics and in the manual
	Sign   string // for the manual and for rootctl
	Lane   Lane
	Scope  Scope
	number byte // in messages between members
}

var rules = [reasonCount]Rule{
	MemberLost:      {"member_lost", "no other server hears its server", Unserved, OneDevice, 0},
	Failover:        {"failover", "its server is down", Unserved, OneDevice, 1},
	PathBroken:      {"path_broken", "it no longer answers its server", Unserved, OneDevice, 7},
	FamilyBroken:    {"family_broken", "it no longer answers over one of IPv4 and IPv6", Unserved, OneDevice, 8},
	OtherRootAsked:  {"other_root_asked", "it no longer answers the other cluster", Unserved, OneDevice, 9},
	MemberWithdrawn: {"member_withdrawn", "its server is cut off, and has told it to prefer any other", Unserved, OneDevice, 11},
	TCPChanged:      {"tcp_changed", "it has come to the TCP relay, or has left it", Unserved, OneDevice, 12},

	FormerMemberFailed: {"former_member_failed", "a server has failed that it may still use", Unserved, FormerUsers, 4},
	EndpointClosed:     {"endpoint_closed", "the port of a server has closed that it may use", Precaution, Unattached, 19},
	RootFailed:         {"root_failed", "the other cluster has failed, and it may relay there", Precaution, Unattached, 20},
	RootMemberFailed:   {"root_member_failed", "a server of the other cluster has failed, and its old client may use it", Precaution, OldClients, 21},
	MemberBack:         {"member_back", "its server is back after it was cut off or declared down", Precaution, AllDevices, 23},

	Roamed:        {"roamed", "it has a new address", DirectPath, OneDevice, 13},
	PeerRoamed:    {"peer_roamed", "one of its peers has a new address", DirectPath, OneDevice, 14},
	PeerRestarted: {"peer_restarted", "one of its peers has restarted", DirectPath, OneDevice, 15},
	PeerSilent:    {"peer_silent", "one of its peers has lost IPv4 or IPv6", DirectPath, OneDevice, 17},
	Unblocked:     {"unblocked", "it is back in a network, and its peers may have new addresses", DirectPath, OneDevice, 26},
	HubChanged:    {"hub_changed", "a device of its network has a new address, has restarted, or has lost IPv4 or IPv6", Network, OneDevice, 18},
}

// Rule returns the rule of a reason.
func (r Reason) Rule() *Rule { return &rules[r] }

func (r Reason) String() string { return rules[r].Name }

// Set is a set of reasons.
type Set uint32

// Sets of reasons.
const (
	All Set = 1<<reasonCount - 1
	// OfFailures are those that each member finds out by itself.
	OfFailures Set = 1<<Roamed - 1<<FormerMemberFailed
)

// Set returns the set that has only this reason.
func (r Reason) Set() Set { return 1 << r }

// Has reports whether a reason is in the set.
func (s Set) Has(r Reason) bool { return s&r.Set() != 0 }

// First returns the first reason. The set must not be empty.
func (s Set) First() Reason { return Reason(bits.TrailingZeros32(uint32(s))) }

// Each yields the reasons in their order.
func (s Set) Each(yield func(Reason) bool) {
	for ; s != 0 && yield(s.First()); s &= s - 1 {
	}
}
