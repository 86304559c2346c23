package admin

import (
	"context"
	"fmt"
	"math"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Diagnoser is implemented by a [Source] that finds out why a device does not reach something.
type Diagnoser interface {
	// Why sends test packets through the devices, which takes up to five seconds. It stores nothing.
	Why(ctx context.Context, q *WhyQuery) (*Diagnosis, error)
}

// WhyQuery names a connection in a network.
type WhyQuery struct {
	Network  vl2.NetworkID `path:"id"`
	From     string        `query:"from"`     // a device: its name, its address, or one of its IP addresses
	To       string        `query:"to"`       // the same, or a service, any IP address, or "internet"
	Protocol string        `query:"protocol"` // tcp/PORT, udp/PORT, icmp, or a name such as ssh; empty: icmp
}

// Diagnosis is the answer to a [WhyQuery].
type Diagnosis struct {
	From     string `json:"from"`
	To       string `json:"to"`
	Protocol string `json:"protocol"`
	// OK is true only if test packets have made the whole way.
	OK      bool   `json:"ok"`
	Cause   string `json:"cause,omitempty"` // such as [CauseSilent]; empty if OK is true
	Finding string `json:"finding"`         // the cause, or that all is well
	Hint    string `json:"hint,omitempty"`  // what to do
	Command string `json:"command,omitempty"`
	// Device is the device of the network at which the cause lies, if there is one.
	Device vl1.Address `json:"device,omitzero"`
	// Source and Dest are the IP addresses of the connection, once they are known.
	Source netip.Addr `json:"source,omitzero"`
	Dest   netip.Addr `json:"dest,omitzero"`
	// Checks are in the order in which they were made. They end at the first that has failed.
	Checks []WhyCheck `json:"checks"`
	Path   *WhyPath   `json:"path,omitempty"` // missing: no frame was seen to arrive
}

// WhyCheck is one step of a [Diagnosis].
type WhyCheck struct {
	What   string `json:"what"`
	Result string `json:"result"` // [CheckPassed], [CheckFailed] or [CheckNotMade]
	Detail string `json:"detail"`
}

// Values of [WhyCheck.Result].
const (
	CheckPassed  = "ok"
	CheckFailed  = "failed"
	CheckNotMade = "not checked"
)

// WhyPath is the way of the frames between two devices.
type WhyPath struct {
	Relayed bool     `json:"relayed"`           // by this cluster, in at least one direction
	Members []string `json:"members,omitempty"` // that relay
	Why     string   `json:"why,omitempty"`     // they have no direct path
	// Direct and ThroughServers are missing if they were not measured.
	Direct         *PathQuality `json:"direct,omitempty"`
	ThroughServers *PathQuality `json:"through_servers,omitempty"`
	RelayIsBetter  bool         `json:"relay_is_better,omitempty"` // the hint then has the setting for it
}

// PathQuality is what a ping would show on a path, from 50 frames in each direction.
type PathQuality struct {
	LossPercent int     `json:"loss_percent"`
	RoundTripMS float64 `json:"round_trip_ms,omitempty"` // missing: unknown
}

func (q PathQuality) String() string {
	if q.RoundTripMS == 0 {
		return fmt.Sprintf("%d %% loss", q.LossPercent)
	}
	return fmt.Sprintf("%d %% loss, %.0f ms", q.LossPercent, math.Ceil(q.RoundTripMS))
}

// Values of [Diagnosis.Cause].
const (
	CauseNotAuthorized = "not-authorized"
	CauseAccessEnded   = "access-ended"
	CausePlanet        = "other-planet"
	CauseNotJoined     = "not-joined"
	CauseCloned        = "cloned"
	CauseNoAddress     = "no-address"
	CauseNoRoute       = "no-route"
	CauseSilent        = "silent"
	CauseOldConfig     = "old-configuration"
	CauseRule          = "rule"
	CauseGateway       = "gateway"
	CausePath          = "path"     // frames leave one device, and do not arrive at the other
	CauseLoss          = "loss"     // the path works, but loses many packets
	CauseFirewall      = "firewall" // of the receiver
	CauseClosed        = "closed"   // nothing listens on the port
	CauseHost          = "host"     // a host behind a gateway, or the target of a service, does not answer
	CauseUnknown       = "unknown"  // no check has failed, but some could not be made
)

var diagnose = declare("GET /v1/networks/{id}/why", "why", "Why a device does not reach another, a service or an IP address", Diagnoser.Why)

func (c *Client) Why(ctx context.Context, q *WhyQuery) (*Diagnosis, error) {
	return diagnose.do(ctx, c, q)
}
