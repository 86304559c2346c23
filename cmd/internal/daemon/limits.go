package daemon

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

// limitText describes a limit to the operator.
type limitText struct {
	what string // is followed by the sources
	hint string
	// retried is set if devices reach the limit in a short burst, such as at their start, and repeat what was dropped.
	retried bool
}

const (
	retriedSeconds = 3 // for which a limit with retries must refuse something before it is reported
	limitLogEvery  = 10 * time.Second
)

// limitNames are the subjects of the problems. A webhook shows them when a problem has ended.
var limitNames = map[packetpath.Limit]string{
	packetpath.LimitNewIdentities:   "new devices",
	packetpath.LimitValidationQueue: "queue of new devices",
	packetpath.LimitRekeys:          "returning devices",
	packetpath.LimitRekeyQueue:      "queue of returning devices",
	packetpath.LimitSessions:        "sessions",
	packetpath.LimitFragments:       "fragments",
	packetpath.LimitHellos:          "HELLOs",
	packetpath.LimitWhois:           "WHOIS requests",
	packetpath.LimitEchoes:          "ECHOs",
	packetpath.LimitGathers:         "multicast lookups",
	packetpath.LimitGroups:          "multicast groups of a device",
	packetpath.LimitSubscriptions:   "multicast groups of all devices",
	packetpath.LimitConfigRequests:  "requests for configurations",
	packetpath.LimitIntroductions:   "RENDEZVOUS",
	packetpath.LimitRelayFrom:       "relayed traffic from a device",
	packetpath.LimitRelayTo:         "relayed traffic to a device",
	packetpath.LimitTCPClients:      "TCP connections of devices",
	packetpath.LimitTCPBrowsers:     "portal connections of one address",
	packetpath.LimitTCPTotal:        "all TCP connections",
	packetpath.LimitTCPPackets:      "packets over TCP",
	packetpath.LimitTCPQueue:        "queue of TCP devices",
	packetpath.LimitPageConnections: "all portal connections",
	packetpath.LimitPageRequests:    "portal requests",
}

func describeLimit(limit packetpath.Limit) limitText {
	const fixed = "this limit has no setting"
	const sessionsHint = "strangers give way first; close the root with rootctl access, add memory or a server, or raise peers.max_sessions"
	const scanHint = "the device scans a network, or contacts thousands of devices; if that is intended, raise "
	const subscriptionsHint = "the table of all devices is full; close the root with rootctl access, or add memory or a server"
	return map[packetpath.Limit]limitText{
		packetpath.LimitNewIdentities:   {"too many new devices from", "raise limits.new_identity_rate and limits.new_identity_burst", false},
		packetpath.LimitValidationQueue: {"too many new devices wait for validation, among them from", "raise limits.validation_workers or limits.validation_queue", false},
		packetpath.LimitRekeys:          {"too many returning devices from", "raise limits.rekey_rate and limits.rekey_burst", false},
		packetpath.LimitRekeyQueue:      {"too many returning devices wait for a session, among them from", "add CPUs, or raise udp.workers", false},
		packetpath.LimitSessions:        {"no room for the sessions of devices from", sessionsHint, false},
		packetpath.LimitFragments:       {"too many fragments for the root from", fixed, true},
		packetpath.LimitHellos:          {"too many HELLOs from", "raise limits.hello_rate", true},
		packetpath.LimitWhois:           {"too many WHOIS requests from", scanHint + "limits.whois_rate", true},
		packetpath.LimitEchoes:          {"too many ECHOs from", "raise limits.echo_rate", true},
		packetpath.LimitGathers:         {"too many multicast lookups from", scanHint + "multicast.gather_rate", true},
		packetpath.LimitGroups:          {"too many multicast groups of", "raise multicast.groups_per_peer", false},
		packetpath.LimitSubscriptions:   {"no room for the multicast groups of", subscriptionsHint, false},
		packetpath.LimitConfigRequests:  {"too many requests for network configurations from", fixed, true},
		packetpath.LimitIntroductions:   {"too many RENDEZVOUS for", scanHint + "relay.introduction_rate", true},
		packetpath.LimitRelayFrom:       {"too much relayed traffic from", "raise relay.source_rate", true},
		packetpath.LimitRelayTo:         {"too much relayed traffic to", "raise relay.destination_rate, or guest_relay_rate for a device without a network", true},
		packetpath.LimitTCPClients:      {"too many TCP connections of devices from", "raise tcp.connections", false},
		packetpath.LimitTCPBrowsers:     {"too many connections to the portal from", "raise tcp.page_connections", false},
		packetpath.LimitTCPTotal:        {"no room at this server for TCP connections from", "raise LimitNOFILE of the service, or add a server", false},
		packetpath.LimitTCPPackets:      {"too many packets over TCP from", "raise tcp.packet_rate", true},
		packetpath.LimitTCPQueue:        {"too much data waits for slow TCP devices at", "raise tcp.queue", true},
		packetpath.LimitPageConnections: {"no room at this server for connections to the portal from", fixed, false},
		packetpath.LimitPageRequests:    {"too many requests or wrong secrets at the portal from", fixed, false},
	}[limit]
}

// worthReporting removes the short bursts from hits.
func worthReporting(hits []packetpath.LimitHit) []packetpath.LimitHit {
	return slices.DeleteFunc(hits, func(hit packetpath.LimitHit) bool {
		return describeLimit(hit.Limit).retried && hit.Seconds < retriedSeconds
	})
}

// limitReason returns what a limit has refused, and from whom.
func limitReason(hit packetpath.LimitHit) string {
	sources := make([]string, len(hit.Sources))
	for i, s := range hit.Sources {
		sources[i] = s.String()
	}
	slices.Sort(sources) // the text stays the same while the sources do
	return describeLimit(hit.Limit).what + " " + strings.Join(sources, ", ")
}

// limitHits returns the limits that have refused something at this member in the last minute.
func (m *member) limitHits() []packetpath.LimitHit {
	hits := slices.Concat(m.root.LimitHits(), m.portal.Load().LimitHits())
	if m.tcp != nil {
		hits = append(hits, m.tcp.LimitHits()...)
	}
	return worthReporting(hits)
}

// limitProblems returns a problem for each of these limits.
func (m *member) limitProblems() (all []problem.Problem) {
	for _, hit := range m.limitHits() {
		all = append(all, problem.LimitReached.Newf(limitNames[hit.Limit],
			"server %s reached a limit in the last minute: %s; %s", m.cluster.Name(), limitReason(hit), describeLimit(hit.Limit).hint))
	}
	return all
}

// logLimits logs each limit when it begins to refuse, so that the cause can be found after the problem has gone.
func (m *member) logLimits(ctx context.Context) {
	var before []packetpath.LimitHit
	for wait.Tick(ctx, limitLogEvery) {
		hits := m.limitHits()
		for _, hit := range hits {
			if !slices.ContainsFunc(before, func(old packetpath.LimitHit) bool { return old.Limit == hit.Limit }) {
				m.log.Warn("a limit was reached", "reason", limitReason(hit), "hint", describeLimit(hit.Limit).hint)
			}
		}
		before = hits
	}
}
