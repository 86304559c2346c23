package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/multicast"
	"github.com/rootd/rootd/packetpath/internal/otherroots"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/predict"
	"github.com/rootd/rootd/packetpath/internal/repair"
)

// The internal packages define and document these.
type (
	Version     = core.Version
	LinkSender  = core.LinkSender
	HandoffSink = handoff.Sink
	Steer       = handoff.Steer
	Prediction  = predict.Prediction

	FailoverReport = repair.FailoverReport
	KnownPeer      = repair.KnownPeer

	Question    = placement.Question
	Answer      = placement.Answer
	Measurement = placement.Measurement
	DrainShare  = placement.DrainShare

	OtherRoot   = otherroots.OtherRoot
	RootVerdict = otherroots.RootVerdict

	GroupTable   = multicast.GroupTable
	GroupLimits  = multicast.GroupLimits
	GroupStats   = multicast.GroupStats
	Subscription = multicast.Subscription

	Bucket        = limiter.Bucket
	PrefixLimiter = limiter.PrefixLimiter
	Limits        = limiter.Limits
	Limit         = limiter.Limit
	LimitSource   = limiter.LimitSource
	LimitHit      = limiter.LimitHit
	LimitHits     = limiter.LimitHits
)

// The constants of these packages.
const (
	ProtocolVersion = core.ProtocolVersion
	MeasuringLevel  = placement.MeasuringLevel
	LikeLifetime    = multicast.LikeLifetime

	RootUnknown     = otherroots.RootUnknown
	RootWell        = otherroots.RootWell
	RootSilent      = otherroots.RootSilent
	RootNotRelaying = otherroots.RootNotRelaying

	LimitNewIdentities   = limiter.LimitNewIdentities
	LimitValidationQueue = limiter.LimitValidationQueue
	LimitRekeys          = limiter.LimitRekeys
	LimitRekeyQueue      = limiter.LimitRekeyQueue
	LimitSessions        = limiter.LimitSessions
	LimitFragments       = limiter.LimitFragments
	LimitHellos          = limiter.LimitHellos
	LimitWhois           = limiter.LimitWhois
	LimitEchoes          = limiter.LimitEchoes
	LimitGathers         = limiter.LimitGathers
	LimitGroups          = limiter.LimitGroups
	LimitConfigRequests  = limiter.LimitConfigRequests
	LimitIntroductions   = limiter.LimitIntroductions
	LimitRelayFrom       = limiter.LimitRelayFrom
	LimitRelayTo         = limiter.LimitRelayTo
	LimitTCPClients      = limiter.LimitTCPClients
	LimitTCPBrowsers     = limiter.LimitTCPBrowsers
	LimitTCPTotal        = limiter.LimitTCPTotal
	LimitTCPPackets      = limiter.LimitTCPPackets
	LimitTCPQueue        = limiter.LimitTCPQueue
	LimitPageConnections = limiter.LimitPageConnections
	LimitPageRequests    = limiter.LimitPageRequests
	LimitSubscriptions   = limiter.LimitSubscriptions
)

// DefaultLimits are high enough for honest clients, even if many share one address.
func DefaultLimits() Limits { return limiter.DefaultLimits() }

// NewPrefixLimiter returns a limiter with at least the given number of slots of 8 bytes. rate is in tokens per second.
func NewPrefixLimiter(slots int, rate float64, burst int) *PrefixLimiter {
	return limiter.NewPrefixLimiter(slots, rate, burst)
}

// NewGroupTable returns an empty table.
func NewGroupTable(l GroupLimits) *GroupTable { return multicast.NewGroupTable(l) }
