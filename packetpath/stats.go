package packetpath

import (
	"context"
	"math/bits"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Stats is the state of the packet path at one moment.
type Stats struct {
	Counters       [numCounters]uint64 // indexed by Counter, described by CounterDefs
	Sessions       int                 // peers with a session here, also those of which this member is the standby
	KnownWaiting   int                 // packets of known peers that wait for a key agreement
	UnknownWaiting int                 // HELLOs of unknown identities that wait for validation
	Sockets        []SocketStats
	Groups         GroupStats
	Refused        int // peers that may not use this root and sent something
}

// SocketStats are the counters of the kernel for one socket.
type SocketStats struct {
	Addr netip.AddrPort
	udp.Stats
}

// Stats adds up the counters of all workers. Any goroutine may call it.
func (r *Root) Stats() Stats {
	s := Stats{
		Sessions:     r.peersHere(),
		KnownWaiting: len(r.queues.known), UnknownWaiting: len(r.queues.unknown),
		Groups: r.groups.Stats(), Refused: int(r.access.count.Load()),
	}
	for _, l := range r.sockets.listeners {
		for _, c := range l.conns {
			s.Sockets = append(s.Sockets, SocketStats{l.addr, c.Stats()})
		}
	}
	if r.lane != nil {
		s.addLane(r.lane)
	}
	r.counting.Lock()
	defer r.counting.Unlock()
	for _, c := range r.counters {
		for i := range s.Counters {
			s.Counters[i] += c.published[i].Load()
		}
	}
	return s
}

// PeerInfo is what this member measured or received itself from a peer.
type PeerInfo struct {
	Identity        vl1.Identity
	Protocol        uint8
	Major, Minor    uint8
	Revision        uint16
	PlanetTimestamp uint64 // ms; 0: unknown
	LastHeard       time.Time
	Paths           []PathInfo
	Reachable       bool // relays reach it on a confirmed path
}

// PathInfo is one path of a peer.
type PathInfo struct {
	Endpoint  netip.AddrPort
	Local     netip.AddrPort // the end at this member; the address is unspecified if the socket has only one
	LastHeard time.Time
	// HeardTick rises with each millisecond in which a packet came. Compare this between calls: LastHeard follows the cluster's date.
	HeardTick int64
	RTT       time.Duration // of the last answered ECHO; 0: unknown
	Confirmed bool
	Preferred bool // relays use it
	TCP       bool // it is a TCP connection, because UDP is blocked
}

// date converts a time of [Root.clock], which keeps the error that the machine's clock had at the start.
func (r *Root) date(ms int64) time.Time {
	return r.view.Clock().Now().Add(time.Duration(ms-r.clock()) * time.Millisecond)
}

// Peer returns what this member knows about a peer, or false if there is no session.
func (r *Root) Peer(a vl1.Address) (PeerInfo, bool) {
	s := r.sessions.get(a)
	if s == nil {
		return PeerInfo{}, false
	}
	p := PeerInfo{Identity: s.id, PlanetTimestamp: s.planet.Load(), LastHeard: r.date(s.heard.Load())}
	p.Protocol, p.Major, p.Minor, p.Revision = unpackVersion(s.version.Load())
	s.mu.Lock()
	defer s.mu.Unlock()
	best := s.route(r.clock())
	p.Reachable = best != nil
	for _, at := range s.paths {
		local := UnpackEndpoint(at.local)
		if !at.tcp {
			local = r.here(at.origin)
		}
		p.Paths = append(p.Paths, PathInfo{
			Endpoint: at.addr, Local: local, TCP: at.tcp,
			LastHeard: r.date(at.heard.Load()), RTT: time.Duration(at.rtt.Load()) * time.Millisecond,
			HeardTick: at.heard.Load(), Confirmed: at.confirmed.Load(), Preferred: at == best,
		})
	}
	return p, true
}

// Traffic returns the number of sessions, and of packets received so far.
func (r *Root) Traffic() (sessions int, received uint64) {
	return r.sessions.len(), r.total(Received)
}

// Heard returns the timestamp of the planet that a peer has, 0 if unknown, and the endpoints that it sends from.
func (r *Root) Heard(peer vl1.Address) (planet uint64, from []netip.AddrPort) {
	p, ok := r.Peer(peer)
	if !ok {
		return 0, nil
	}
	for _, at := range p.Paths {
		from = append(from, at.Endpoint)
	}
	return p.PlanetTimestamp, from
}

// Census counts sessions.
type Census struct {
	Confirmed int // peers that relays reach
	OnPlanet  int // peers that have the given planet
}

// Census counts all sessions. It takes a few milliseconds per hundred thousand.
func (r *Root) Census(planet uint64) (c Census) {
	now := r.clock()
	for i := range sessionShards {
		r.sessions.each(i, func(s *session) {
			if s.route(now) != nil {
				c.Confirmed++
			}
			if planet != 0 && s.planet.Load() == planet {
				c.OnPlanet++
			}
		})
	}
	return c
}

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
	numCounters
)

// CounterDef describes a counter for the metrics.
type CounterDef struct {
	Name string // in snake_case, without the prefix and "_total"
	Help string // one sentence
}

// CounterDefs describes every [Counter], in order.
var CounterDefs = [numCounters]CounterDef{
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
	KnownDropped:          {"rekey_dropped_packets", "Packets of known devices without a session, dropped because their queue was full."},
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
	RescuePushes:          {"rescue_push_packets", "Failover redirects sent through another root."},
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
	RoamsDropped:          {"roam_dropped_steps", "Introductions after a change of endpoint, and tests of paths, dropped because too many were waiting. Resets are never dropped."},
	PathResets:            {"path_reset_peers", "Devices made to test their direct paths, because one end of a path has moved or a root has failed."},
	PathChecks:            {"path_check_packets", "ECHOs to devices whose keepalives stopped, or in the address family that they do not use."},
	PathsBroken:           {"broken_paths", "Paths on which a device did not answer these ECHOs."},
	Reopenings:            {"reopen_packets", "Packets through another root that asked a device to open its NAT for this member."},
	Sweeps:                {"sweeps", "Resets of all devices that may be affected, because another root or this member failed or came back, or a port closed."},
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

// counters belong to one goroutine, which updates plain integers. It publishes the changed ones once per batch, so counting needs no atomic
// operation per packet.
type counters struct {
	changed   [(numCounters + 63) / 64]uint64 // a bit for each counter
	n         [numCounters]uint64
	published [numCounters]atomic.Uint64
	_         [64]byte // keeps the words of other workers out of the last cache line
}

func (c *counters) add(k Counter, n int) {
	c.n[k] += uint64(n)
	c.changed[k/64] |= 1 << (k % 64)
}

func (c *counters) inc(k Counter) { c.add(k, 1) }

func (c *counters) publish() {
	for i, word := range c.changed {
		for ; word != 0; word &= word - 1 {
			k := 64*i + bits.TrailingZeros64(word)
			c.published[k].Store(c.n[k])
		}
		c.changed[i] = 0
	}
}

// rateWindow is the time over which the rates in the status are averaged.
const rateWindow = 10 * time.Second

// Rates keeps the latest averages for the status. Any goroutine may use it.
type Rates struct {
	latest atomic.Pointer[admin.Rates]
}

// Latest returns the latest averages; nil: there are none yet.
func (r *Rates) Latest() *admin.Rates { return r.latest.Load() }

// Run samples until ctx ends, twice per window, so that the first values appear early. applied returns the index of the last log entry that
// this member has applied.
func (r *Rates) Run(ctx context.Context, root *Root, applied func() uint64) {
	tick := time.NewTicker(rateWindow / 2)
	defer tick.Stop()
	type sample struct {
		at    time.Time
		s     Stats
		index uint64
	}
	samples := []sample{{time.Now(), root.Stats(), applied()}}
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-tick.C:
			samples = append(samples, sample{at, root.Stats(), applied()})
			first, last := samples[0], samples[len(samples)-1]
			d := last.at.Sub(first.at)
			now := ratesBetween(&first.s, &last.s, d)
			now.LogEntries = float64(last.index-first.index) / d.Seconds()
			r.latest.Store(now)
			if len(samples) > 2 {
				samples = samples[1:]
			}
		}
	}
}

func ratesBetween(a, b *Stats, d time.Duration) *admin.Rates {
	per := func(counters ...Counter) (rate float64) {
		for _, c := range counters {
			rate += float64(b.Counters[c]-a.Counters[c]) / d.Seconds()
		}
		return rate
	}
	return &admin.Rates{
		Window:          d.Seconds(),
		PacketsReceived: per(Received), PacketsSent: per(Sent),
		BytesReceived: per(ReceivedBytes), BytesSent: per(SentBytes),
		Hellos: per(HelloReceived), Whois: per(WhoisReceived),
		Relayed: per(Relayed), Introductions: per(Introductions),
		Dropped: per(drops[:]...),
	}
}

// Dropped returns the number of packets that clients might have expected to be answered or relayed. Copies do not count: a
// healthy client sends the same HELLO from each of its sockets.
func (s *Stats) Dropped() (n uint64) {
	for _, c := range drops {
		n += s.Counters[c]
	}
	return n
}

var drops = [...]Counter{
	Junk, RelayNoRoute, RelayHopLimit, RelayLimited,
	FragmentsDropped, HelloLimited, HelloOld, BadMAC, BadPacket,
	UnknownPeer, SuiteRefused, UnconfirmedWithheld,
	NewcomersLimited, NewcomersDropped, NewcomersInvalid, KnownDropped,
	SessionsFull, WhoisLimited, EchoLimited, GatherLimited,
}
