// Package stats has the counters of the packet path.
package stats

import (
	"math/bits"
	"sync/atomic"
)

// Counter is one of the counters of the packet path.
type Counter int

// [CounterDefs] has their names and meanings.
const (
	Received Counter = iota
	ReceivedBytes
	Sent
	SentBytes
	SendErrors
	Junk
	Relayed
	RelayedBytes
	RelayExpress
	RelayNoRoute
	RelayHopLimit
	RelayLimited
	Introductions
	IntroductionsLimited
	FragmentsReceived
	FragmentsDropped
	Assembled
	HelloReceived
	HelloAnswered
	HelloLimited
	HelloOld
	ExtendedHello
	BadMAC
	BadPacket
	UnknownPeer
	SuiteRefused
	UnconfirmedWithheld
	Replayed
	NewcomersQueued
	NewcomersLimited
	NewcomersDropped
	NewcomersInvalid
	NewcomersAccepted
	KnownQueued
	KnownLimited
	KnownDropped
	SessionsFull
	Collisions
	WhoisReceived
	WhoisAnswered
	WhoisUnknown
	WhoisLimited
	EchoAnswered
	EchoLimited
	Likes
	LikesRefused
	GatherAnswered
	GatherLimited
	ConfigRefused
	ConfigLimited
	Ignored
	Challenges
	PathsConfirmed
	PathsEvicted
	KeepWarmSent
	WorldsSent
	ObservationsOffered
	LinkSent
	LinkReceived
	LinkNoRoute
	LinkFailed
	LinkMessages
	FencedDropped
	RescuesBegun
	RescuePushes
	RescuePins
	Rescued
	RescuedElsewhere
	RescuesGivenUp
	Decisions
	DecisionsToMove
	DecisionsHeld
	ShadowSame
	ShadowMoves
	ShadowStays
	ShadowElsewhere
	RTTSamples
	RTTSamplesDropped
	RTTEchoes
	ProbesAsked
	ProbesSent
	ProbesDone
	HandoffsSent
	HandoffsConfirmed
	HandoffsRolledBack
	HandoffsNotAccepted
	HandoffsCancelled
	HandoffSelfRedirects
	HandoffMuted
	HandoffHintsDropped
	AccessRefused
	Roams
	RoamsDropped
	PathResets
	PathChecks
	PathsBroken
	Reopenings
	Sweeps
	Detours
	NATProbes
	NATProbesAnswered
	NATPortsTaken
	NATsOrdinary
	NATsCounting
	NATsRandom
	NATsUnknown
	PredictionAttempts
	PredictedPorts
	PredictionsDirect
	PredictionsFailed
	PredictionsLimited
	Measurements
	MeasurementsFailed
	MeasurementsAdopted
	MeasurementsPostponed
	HelloRepeated
	NumCounters
)

// CounterDef describes a counter for the metrics.
type CounterDef struct {
	Name string // in snake_case, without the prefix and "_total"
	Help string // one sentence
}

// CounterDefs describes every [Counter], in order.
var CounterDefs = [NumCounters]CounterDef{
	Received:              {"received_packets", "Datagrams received on all sockets."},
	ReceivedBytes:         {"received_bytes", "UDP payload bytes received."},
	Sent:                  {"sent_packets", "Datagrams sent on all sockets, relays included."},
	SentBytes:             {"sent_bytes", "UDP payload bytes sent."},
	SendErrors:            {"send_error_packets", "Datagrams that the kernel rejected."},
	Junk:                  {"junk_packets", "Datagrams too short or malformed to be a ZeroTier packet."},
	Relayed:               {"relayed_packets", "Packets and fragments relayed between devices."},
	RelayedBytes:          {"relayed_bytes", "Bytes relayed between devices."},
	RelayExpress:          {"relay_express_packets", "Relayed packets that the XDP program forwarded, see relay.express."},
	RelayNoRoute:          {"relay_no_route_packets", "Packets not relayed because the destination is unknown or has no live path."},
	RelayHopLimit:         {"relay_hop_limit_packets", "Packets not relayed because they reached the hop limit."},
	RelayLimited:          {"relay_limited_packets", "Packets not relayed because their source or destination exceeded relay.source_rate or relay.destination_rate."},
	Introductions:         {"introduction_pairs", "Pairs of devices introduced to each other by RENDEZVOUS."},
	IntroductionsLimited:  {"introduction_limited_packets", "Pairs not introduced because the sender of the packet exceeded relay.introduction_rate."},
	FragmentsReceived:     {"fragment_packets", "Fragments received that are addressed to the root."},
	FragmentsDropped:      {"fragment_dropped_packets", "Fragments to the root dropped by limits or as malformed."},
	Assembled:             {"assembled_packets", "Packets to the root reassembled from fragments."},
	HelloReceived:         {"hello_packets", "HELLOs received."},
	HelloAnswered:         {"hello_answered_packets", "HELLOs answered."},
	HelloLimited:          {"hello_limited_packets", "Authentic HELLOs not answered because of limits.hello_*."},
	HelloRepeated:         {"hello_repeated_packets", "Copies of a HELLO that was answered in the last second. Healthy devices send them."},
	HelloOld:              {"hello_old_protocol_packets", "HELLOs ignored because of a protocol version below 4."},
	ExtendedHello:         {"hello_extended_armor_packets", "HELLOs received with extended armor."},
	BadMAC:                {"bad_mac_packets", "Packets dropped because their MAC was wrong."},
	BadPacket:             {"bad_packets", "Authentic packets dropped because their content was malformed."},
	UnknownPeer:           {"unknown_peer_packets", "Packets to the root dropped because their sender is unknown."},
	SuiteRefused:          {"suite_refused_packets", "Packets dropped because their cipher suite is not allowed for their verb."},
	UnconfirmedWithheld:   {"unconfirmed_withheld_packets", "Replies withheld because the path was unconfirmed and they would exceed the request."},
	Replayed:              {"replayed_packets", "Replayed packets, ignored."},
	NewcomersQueued:       {"newcomer_queued_packets", "HELLOs of unknown identities queued for validation."},
	NewcomersLimited:      {"newcomer_limited_packets", "HELLOs of unknown identities dropped by limits.new_identity_rate for their network prefix."},
	NewcomersDropped:      {"newcomer_dropped_packets", "HELLOs of unknown identities dropped because their queue was full or too slow."},
	NewcomersInvalid:      {"newcomer_invalid_identities", "Invalid identities refused."},
	NewcomersAccepted:     {"newcomer_accepted_identities", "New identities validated and accepted."},
	KnownQueued:           {"rekey_queued_packets", "Packets of known devices without a session, queued for key agreement."},
	KnownLimited:          {"rekey_limited_packets", "Packets of known devices without a session, dropped by limits.rekey_rate of their network prefix."},
	KnownDropped:          {"rekey_dropped_packets", "Packets of known devices without a session, dropped because more came than the server could admit."},
	SessionsFull:          {"sessions_full_packets", "Devices refused because peers.max_sessions was reached."},
	Collisions:            {"identity_collision_packets", "HELLOs with an address that belongs to another identity, answered with an error."},
	WhoisReceived:         {"whois_addresses", "Addresses requested by WHOIS."},
	WhoisAnswered:         {"whois_answered_addresses", "Requested addresses that were answered with an identity. Keepalives need none."},
	WhoisUnknown:          {"whois_unknown_addresses", "Requested addresses that are unknown."},
	WhoisLimited:          {"whois_limited_addresses", "Requested addresses not answered because of limits.whois_*."},
	EchoAnswered:          {"echo_answered_packets", "ECHOs answered."},
	EchoLimited:           {"echo_limited_packets", "ECHOs not answered because of limits.echo_rate."},
	Likes:                 {"multicast_likes", "Multicast subscriptions stored or refreshed."},
	LikesRefused:          {"multicast_likes_refused", "Multicast subscriptions refused by limits."},
	GatherAnswered:        {"gather_answered_packets", "MULTICAST_GATHER answered."},
	GatherLimited:         {"gather_limited_packets", "MULTICAST_GATHER not answered because of multicast.gather_rate."},
	ConfigRefused:         {"config_refused_packets", "Network configuration requests answered with an error."},
	ConfigLimited:         {"config_limited_packets", "Network configuration requests dropped because one endpoint sent too many."},
	Ignored:               {"ignored_packets", "Authentic packets of types that a root does not answer."},
	Challenges:            {"challenge_packets", "Requests (ECHO, or WHOIS for old clients) sent to confirm a path."},
	PathsConfirmed:        {"path_confirmed_paths", "Paths confirmed by a challenge."},
	PathsEvicted:          {"path_evicted_paths", "Paths removed because a device had too many or they were silent."},
	KeepWarmSent:          {"keep_warm_packets", "Requests (ECHO, or WHOIS for old clients) sent to keep the NAT mapping of an idle device open."},
	WorldsSent:            {"world_packets", "Planets and moons sent in answers to HELLOs."},
	ObservationsOffered:   {"sightings", "Observations of devices passed to the proposer."},
	LinkSent:              {"link_sent_packets", "Packets sent to the member that has their receiver."},
	LinkReceived:          {"link_received_packets", "Packets received from other members for devices of this one."},
	LinkNoRoute:           {"link_no_route_packets", "Packets from other members whose receiver is not at this member."},
	LinkFailed:            {"link_failed_packets", "Packets and messages that could not be sent to another member."},
	LinkMessages:          {"link_messages", "Messages received from other members: introductions, multicast."},
	FencedDropped:         {"fenced_packets", "Datagrams ignored because the cluster considers this member dead."},
	RescuesBegun:          {"rescue_peers", "Devices of lost members that this member tries to take over."},
	RescuePushes:          {"rescue_push_packets", "Failover redirects, sent on a path to the device or through another root."},
	RescuePins:            {"rescue_pin_packets", "Redirects that removed the dead path of a device after failover."},
	Rescued:               {"rescued_peers", "Devices that failed over to this member."},
	RescuedElsewhere:      {"rescued_elsewhere_peers", "Stranded devices that attached to another member."},
	HandoffsSent:          {"handoff_sent_peers", "Devices redirected to another member."},
	HandoffsConfirmed:     {"handoff_confirmed_peers", "Redirected devices that arrived."},
	HandoffsRolledBack:    {"handoff_rolled_back_peers", "Redirected devices that were taken back because they did not arrive in time."},
	HandoffsNotAccepted:   {"handoff_not_accepted_peers", "Handoffs that the log did not accept in time."},
	HandoffsCancelled:     {"handoff_cancelled_peers", "Handoffs cancelled because the device or the other member had changed."},
	HandoffSelfRedirects:  {"handoff_self_redirect_packets", "Redirects of devices to this member, to take them back or to keep their path in the other address family."},
	HandoffMuted:          {"handoff_muted_packets", "Packets from and to devices in a handoff that were dropped."},
	HandoffHintsDropped:   {"handoff_dropped_hints", "Handoffs postponed because too many were waiting."},
	RescuesGivenUp:        {"rescue_given_up_peers", "Stranded devices that did not arrive: they are offline or unreachable."},
	Roams:                 {"roamed_peers", "Devices that changed their external endpoint."},
	RoamsDropped:          {"roam_dropped_steps", "Always 0, because no such step is dropped. The problem repairs-overdue shows when they wait too long."},
	PathResets:            {"path_reset_peers", "Resets, which make a device test its paths, because one end of a path has changed, or a member or another root has failed."},
	PathChecks:            {"path_check_packets", "ECHOs to devices whose keepalives stopped, or in the address family that they do not use."},
	PathsBroken:           {"broken_paths", "Paths on which a device did not answer these ECHOs."},
	Reopenings:            {"reopen_packets", "Packets through another root that asked a device to open its NAT for this member."},
	Sweeps:                {"sweeps", "Events after which all devices that may be affected are reset: another root failed, this member came back, or a port closed."},
	Detours:               {"relay_detour_packets", "Packets relayed through another root or member, because the usual way was missing or in doubt."},
	Decisions:             {"steering_decisions", "Steering decisions."},
	DecisionsToMove:       {"steering_move_decisions", "Steering decisions to move a device."},
	DecisionsHeld:         {"steering_held_decisions", "Decisions to move a device that were not executed because steering is off or in shadow mode."},
	ShadowSame:            {"steering_shadow_same_decisions", "Decisions that the rules in steering_shadow would also have made."},
	ShadowMoves:           {"steering_shadow_move_decisions", "Decisions to keep a device that steering_shadow would have moved."},
	ShadowStays:           {"steering_shadow_stay_decisions", "Decisions to move a device that steering_shadow would have kept."},
	ShadowElsewhere:       {"steering_shadow_elsewhere_decisions", "Decisions to move a device for which steering_shadow would have chosen another member."},
	RTTSamples:            {"rtt_samples", "Measured round trips to devices."},
	RTTSamplesDropped:     {"rtt_dropped_samples", "Measured round trips dropped because there were too many."},
	RTTEchoes:             {"rtt_echo_packets", "Requests (ECHO, or WHOIS for old clients) sent to measure a round trip."},
	ProbesAsked:           {"probe_asked_peers", "Probes of devices that other members were asked for."},
	ProbesSent:            {"probe_sent_peers", "Devices that were asked to contact another member for a probe."},
	AccessRefused:         {"access_refused_packets", "Packets dropped because their sender or receiver may not use this root: see rootctl access."},
	ProbesDone:            {"probe_done_peers", "Probes of devices of other members that were answered."},
	Measurements:          {"steering_measurements", "Measurements of a device by all members that might be better."},
	MeasurementsFailed:    {"steering_failed_measurements", "Measurements that are repeated, because a member got no answer or the samples disagreed."},
	MeasurementsAdopted:   {"steering_adopted_measurements", "Measurements that were taken from the log, without a probe."},
	MeasurementsPostponed: {"steering_postponed_measurements", "Measurements postponed because the budget of probes was spent."},
	NATProbes:             {"nat_probe_packets", "RENDEZVOUS that asked a device to send to one of relay.prediction_ports, which shows the port of its NAT."},
	NATProbesAnswered:     {"nat_probe_answered_packets", "Answers to these probes. None arrive if a firewall closes the ports."},
	NATPortsTaken:         {"nat_taken_ports", "Times that one of relay.prediction_ports could not be opened, and was skipped."},
	NATsOrdinary:          {"nat_ordinary_devices", "Measurements of a device's NAT that found one port for all destinations, or no NAT."},
	NATsCounting:          {"nat_counting_devices", "Measurements that found the next port for each destination."},
	NATsRandom:            {"nat_random_devices", "Measurements that found a random port for each destination."},
	NATsUnknown:           {"nat_unknown_devices", "Measurements with too few answers."},
	PredictionAttempts:    {"prediction_attempts", "Attempts to get a pair of devices a direct path by predicted ports."},
	PredictedPorts:        {"prediction_packets", "RENDEZVOUS with a predicted port."},
	PredictionsDirect:     {"prediction_direct_pairs", "Pairs that stopped relaying after an attempt, for at least a minute."},
	PredictionsFailed:     {"prediction_failed_pairs", "Pairs that kept relaying after the last attempt."},
	PredictionsLimited:    {"prediction_postponed_steps", "Probes and attempts postponed because a budget was spent, no port was free, or too many were waiting."},
}

// Counters belong to one goroutine, which updates plain integers. It publishes the changed ones once per batch, so counting needs no atomic
// operation per packet.
type Counters struct {
	changed   [(NumCounters + 63) / 64]uint64 // a bit for each counter
	n         [NumCounters]uint64
	published [NumCounters]atomic.Uint64
	_         [64]byte // keeps the words of other workers out of the last cache line
}

// Add adds n to a counter.
func (c *Counters) Add(k Counter, n int) {
	c.n[k] += uint64(n)
	c.changed[k/64] |= 1 << (k % 64)
}

// Inc adds 1 to a counter.
func (c *Counters) Inc(k Counter) { c.Add(k, 1) }

// Publish shows the changed counters to other goroutines.
func (c *Counters) Publish() {
	for i, word := range c.changed {
		for ; word != 0; word &= word - 1 {
			k := 64*i + bits.TrailingZeros64(word)
			c.published[k].Store(c.n[k])
		}
		c.changed[i] = 0
	}
}

// Load returns the last published value of a counter. Any goroutine may call it.
func (c *Counters) Load(k Counter) uint64 { return c.published[k].Load() }

// Own returns the present value, for the goroutine that counts.
func (c *Counters) Own(k Counter) uint64 { return c.n[k] }
