package packetpath

import "github.com/rootd/rootd/packetpath/internal/stats"

// Counter is one of the counters of the packet path.
type Counter = stats.Counter

// CounterDef describes a counter for the metrics.
type CounterDef = stats.CounterDef

// CounterDefs describes every [Counter], in order.
var CounterDefs = stats.CounterDefs

// [CounterDefs] has their names and meanings.
const (
	Received              = stats.Received
	ReceivedBytes         = stats.ReceivedBytes
	Sent                  = stats.Sent
	SentBytes             = stats.SentBytes
	SendErrors            = stats.SendErrors
	Junk                  = stats.Junk
	Relayed               = stats.Relayed
	RelayedBytes          = stats.RelayedBytes
	RelayExpress          = stats.RelayExpress
	RelayNoRoute          = stats.RelayNoRoute
	RelayHopLimit         = stats.RelayHopLimit
	RelayLimited          = stats.RelayLimited
	Introductions         = stats.Introductions
	IntroductionsLimited  = stats.IntroductionsLimited
	FragmentsReceived     = stats.FragmentsReceived
	FragmentsDropped      = stats.FragmentsDropped
	Assembled             = stats.Assembled
	HelloReceived         = stats.HelloReceived
	HelloAnswered         = stats.HelloAnswered
	HelloLimited          = stats.HelloLimited
	HelloOld              = stats.HelloOld
	ExtendedHello         = stats.ExtendedHello
	BadMAC                = stats.BadMAC
	BadPacket             = stats.BadPacket
	UnknownPeer           = stats.UnknownPeer
	SuiteRefused          = stats.SuiteRefused
	UnconfirmedWithheld   = stats.UnconfirmedWithheld
	Replayed              = stats.Replayed
	NewcomersQueued       = stats.NewcomersQueued
	NewcomersLimited      = stats.NewcomersLimited
	NewcomersDropped      = stats.NewcomersDropped
	NewcomersInvalid      = stats.NewcomersInvalid
	NewcomersAccepted     = stats.NewcomersAccepted
	KnownQueued           = stats.KnownQueued
	KnownLimited          = stats.KnownLimited
	KnownDropped          = stats.KnownDropped
	SessionsFull          = stats.SessionsFull
	Collisions            = stats.Collisions
	WhoisReceived         = stats.WhoisReceived
	WhoisAnswered         = stats.WhoisAnswered
	WhoisUnknown          = stats.WhoisUnknown
	WhoisLimited          = stats.WhoisLimited
	EchoAnswered          = stats.EchoAnswered
	EchoLimited           = stats.EchoLimited
	Likes                 = stats.Likes
	LikesRefused          = stats.LikesRefused
	GatherAnswered        = stats.GatherAnswered
	GatherLimited         = stats.GatherLimited
	ConfigRefused         = stats.ConfigRefused
	ConfigLimited         = stats.ConfigLimited
	Ignored               = stats.Ignored
	Challenges            = stats.Challenges
	PathsConfirmed        = stats.PathsConfirmed
	PathsEvicted          = stats.PathsEvicted
	KeepWarmSent          = stats.KeepWarmSent
	WorldsSent            = stats.WorldsSent
	ObservationsOffered   = stats.ObservationsOffered
	LinkSent              = stats.LinkSent
	LinkReceived          = stats.LinkReceived
	LinkNoRoute           = stats.LinkNoRoute
	LinkFailed            = stats.LinkFailed
	LinkMessages          = stats.LinkMessages
	FencedDropped         = stats.FencedDropped
	RescuesBegun          = stats.RescuesBegun
	RescuePushes          = stats.RescuePushes
	RescuePins            = stats.RescuePins
	Rescued               = stats.Rescued
	RescuedElsewhere      = stats.RescuedElsewhere
	RescuesGivenUp        = stats.RescuesGivenUp
	Decisions             = stats.Decisions
	DecisionsToMove       = stats.DecisionsToMove
	DecisionsHeld         = stats.DecisionsHeld
	ShadowSame            = stats.ShadowSame
	ShadowMoves           = stats.ShadowMoves
	ShadowStays           = stats.ShadowStays
	ShadowElsewhere       = stats.ShadowElsewhere
	RTTSamples            = stats.RTTSamples
	RTTSamplesDropped     = stats.RTTSamplesDropped
	RTTEchoes             = stats.RTTEchoes
	ProbesAsked           = stats.ProbesAsked
	ProbesSent            = stats.ProbesSent
	ProbesDone            = stats.ProbesDone
	HandoffsSent          = stats.HandoffsSent
	HandoffsConfirmed     = stats.HandoffsConfirmed
	HandoffsRolledBack    = stats.HandoffsRolledBack
	HandoffsNotAccepted   = stats.HandoffsNotAccepted
	HandoffsCancelled     = stats.HandoffsCancelled
	HandoffSelfRedirects  = stats.HandoffSelfRedirects
	HandoffMuted          = stats.HandoffMuted
	HandoffHintsDropped   = stats.HandoffHintsDropped
	AccessRefused         = stats.AccessRefused
	Roams                 = stats.Roams
	RoamsDropped          = stats.RoamsDropped
	PathResets            = stats.PathResets
	PathChecks            = stats.PathChecks
	PathsBroken           = stats.PathsBroken
	Reopenings            = stats.Reopenings
	Sweeps                = stats.Sweeps
	Detours               = stats.Detours
	NATProbes             = stats.NATProbes
	NATProbesAnswered     = stats.NATProbesAnswered
	NATPortsTaken         = stats.NATPortsTaken
	NATsOrdinary          = stats.NATsOrdinary
	NATsCounting          = stats.NATsCounting
	NATsRandom            = stats.NATsRandom
	NATsUnknown           = stats.NATsUnknown
	PredictionAttempts    = stats.PredictionAttempts
	PredictedPorts        = stats.PredictedPorts
	PredictionsDirect     = stats.PredictionsDirect
	PredictionsFailed     = stats.PredictionsFailed
	PredictionsLimited    = stats.PredictionsLimited
	Measurements          = stats.Measurements
	MeasurementsFailed    = stats.MeasurementsFailed
	MeasurementsAdopted   = stats.MeasurementsAdopted
	MeasurementsPostponed = stats.MeasurementsPostponed
	HelloRepeated         = stats.HelloRepeated
)
