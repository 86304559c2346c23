package why

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// Seen is a set of facts that the packets of a device have shown. Members exchange it, so the bits keep their meaning.
type Seen uint32

// Facts about any device.
const (
	Alive       Seen = 1 << iota // it has answered the root
	Joined                       // its client has joined the network
	Configured                   // it has confirmed the current configuration
	HasAddress                   // its system answers for its IP address
	SendsToPeer                  // it has sent a frame to the other device
	HearsPeer                    // it has accepted a frame of the other device

	// About the sender.

	PingsDest       // it has answered a ping of the destination, towards the receiver
	ResetsDest      // the same for a TCP segment from the port of the destination
	RoutesElsewhere // it has sent such an answer towards a third device
	PingsHop        // it has answered a ping or a TCP segment of the gateway
	GetsAnswer      // it has accepted the answer of the destination

	// About the receiver.

	Open     // the destination has answered
	Closed   // it has answered that nothing listens
	Rejected // a firewall has answered
	NoHost   // the gateway has answered that it does not reach the destination
	Forwards // the gateway routes packets
	HasDest  // the destination is an address of the gateway itself

	Answers = Open | Closed | Rejected | NoHost
)

// Has reports whether all the facts were seen.
func (s Seen) Has(facts Seen) bool { return s&facts == facts }

// HasAny reports whether one of the facts was seen.
func (s Seen) HasAny(facts Seen) bool { return s&facts != 0 }

// Report is what one member has observed of a device during a check. Members exchange it in JSON.
type Report struct {
	Member  string `json:"member"`
	Reaches bool   `json:"reaches,omitempty"` // it has a path to the device
	Seen    Seen   `json:"seen,omitempty"`
	Behind  bool   `json:"behind,omitempty"` // it lacks a change of the network or the device
	Ahead   bool   `json:"ahead,omitempty"`  // it has a change that the asking member lacks
	InLAN   bool   `json:"in_lan,omitempty"` // it gets no route, because it is in the LAN of the destination
	// Missed is true if the device had not confirmed its last configuration when the check began. The check then delivers it.
	Missed bool `json:"missed,omitempty"`
	// FormerRules is true if it has the rules from before the first policy, because other devices still wait for their tags.
	FormerRules bool `json:"former_rules,omitempty"`
	// Failure is why the member could not ask the device. Untestable is why the device cannot get test packets.
	Failure    string `json:"failure,omitempty"`
	Untestable string `json:"untestable,omitempty"`
	LinkOnly   bool   `json:"link_only,omitempty"` // it gets no IP packets

	// The time since the last frame of the other device arrived, and since the member last relayed a packet of it; 0: never.
	Arrived time.Duration `json:"arrived,omitempty"`
	Relayed time.Duration `json:"relayed,omitempty"`

	Quiet time.Duration `json:"quiet,omitempty"` // since its last packet on the way that copies take
	// Answered is the time since it last answered the root. It is 0 without an answer, and at a member below feature level 6.
	Answered time.Duration `json:"answered,omitempty"`

	Endpoints []netip.Addr  `json:"endpoints,omitempty"` // of its UDP paths to the member
	TCP       bool          `json:"tcp,omitempty"`       // it reaches the member by TCP
	RoundTrip time.Duration `json:"round_trip,omitempty"`
	NAT       *admin.NAT    `json:"nat,omitempty"`

	Readings  Readings                 `json:"readings,omitzero"`
	ToMembers map[string]time.Duration `json:"to_members,omitempty"` // the round trips from its member to the others
}

// mostUnanswered is the time for several ECHOs. A device that has left the network still answers each of them.
const mostUnanswered = time.Second

// Merge combines the reports of all members about one device. A device may use one member for each IP version.
func Merge(reports []Report) (all Report) {
	if !slices.ContainsFunc(reports, func(r Report) bool { return r.Seen.Has(Alive) }) {
		return Report{Reaches: slices.ContainsFunc(reports, func(r Report) bool { return r.Reaches }), Failure: firstFailure(reports)}
	}
	const served = Alive | Configured
	serving := slices.DeleteFunc(slices.Clone(reports), func(r Report) bool { return r.Seen == 0 })
	slices.SortStableFunc(serving, func(a, b Report) int { return cmp.Compare(b.Seen&served, a.Seen&served) })
	all = serving[0]
	all.Endpoints = slices.Clone(all.Endpoints)
	for i := range serving[1:] {
		r := &serving[1+i]
		all.Seen |= r.Seen
		all.Ahead, all.Missed = all.Ahead || r.Ahead, all.Missed || r.Missed
		all.FormerRules = all.FormerRules || r.FormerRules
		all.Arrived, all.Relayed = latest(all.Arrived, r.Arrived), latest(all.Relayed, r.Relayed)
		all.Readings = all.Readings.plus(r.Readings)
		all.Quiet = min(all.Quiet, r.Quiet)
		all.Answered = latest(all.Answered, r.Answered)
		all.Endpoints = append(all.Endpoints, r.Endpoints...)
		all.NAT = cmp.Or(all.NAT, r.NAT)
	}
	if !all.Seen.Has(Configured) { // a member that could not be asked may serve the device
		all.Failure = cmp.Or(all.Failure, firstFailure(reports))
	}
	if !all.Seen.Has(Joined) && all.Answered > mostUnanswered {
		all.Failure = cmp.Or(all.Failure, "only at the start of the check, so it may be moving to another server")
	}
	return all
}

func firstFailure(reports []Report) (failure string) {
	for i := range reports {
		failure = cmp.Or(failure, reports[i].Failure)
	}
	return failure
}

func latest(a, b time.Duration) time.Duration { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// relayed reports whether the last frame of the other device came through a member. Its copy needs a round trip, and a busy client longer.
func (r *Report) relayed() bool {
	const slack = 400 * time.Millisecond
	return r.Relayed != 0 && r.Relayed < r.Arrived+r.RoundTrip+slack
}

// Target is the result of one member's attempt to reach the target of a service.
type Target struct {
	Member  string `json:"member"`
	To      string `json:"to,omitempty"` // empty: the member has none
	Failure string `json:"failure,omitempty"`
}

// Observation is what all members have seen during a check.
type Observation struct {
	Sender, Receiver Report
	Targets          []Target // of a service; members that did not answer are missing
	// Late is the longest delay of the timers of the check, or of the answer of a member that serves one of the devices.
	Late time.Duration
	// FoundDeadPath is the result of the sender's turn: see [Turns].
	FoundDeadPath bool
	// Pairs are those of the device with the foreign planet, when the test packets began. nil: there is none, or the cluster joins none.
	Pairs *admin.UpstreamPairs
}

// Complete reports whether further test packets can add nothing. With patient, it also waits for relayed devices to find a direct path.
func (o *Observation) Complete(f *Flow, patient bool) bool {
	sender, receiver := o.Sender.Seen, o.Receiver.Seen
	senderDone := o.Sender.LinkOnly || !f.testsSender() ||
		sender.HasAny(ResetsDest|RoutesElsewhere) || sender.Has(PingsDest) && f.Protocol != TCP
	if !senderDone || !sender.Has(HasAddress) || f.Receiver == f.Root {
		return senderDone && sender.Has(HasAddress)
	}
	answered := o.Receiver.LinkOnly || receiver.HasAny(Answers) && sender.Has(GetsAnswer) || f.EndsAtGateway && receiver.Has(Forwards)
	return answered && (sender & receiver).Has(HasAddress) && o.CanMeasure(patient)
}

// Party is what the log has about a device.
type Party struct {
	admin.Device
	Unlisted bool // the network has no record of it
	Stranger bool // it has never contacted the root
	Refused  bool // the access rules of the root keep it out
	// Unrecorded is the address by which it was found, if it only announces that.
	Unrecorded netip.Addr
	DownMember string // the member that served it last, if that is down
}

func (p *Party) String() string { return cmp.Or(strings.TrimSpace(p.Name), p.Address.String()) }

// World is the cluster, as a diagnosis needs it.
type World interface {
	// Holder returns the device that has an IP address, or nil.
	Holder(ip netip.Addr) *Party
	// Observe asks the devices of a flow. With test, it also sends the test packets.
	Observe(f *Flow, test bool) Observation
}
