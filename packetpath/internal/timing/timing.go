// Package timing has the timers of ZeroTier's client, and the times of the packet path that follow from them.
package timing

// The clock of the packet path counts milliseconds, so all durations are in these units.
const (
	Millisecond = 1
	Second      = 1000 * Millisecond
	Minute      = 60 * Second
)

// The client's timers. The places are those in the folder node of version 1.14.1.
const (
	// Tick is the period of its background work (Constants.hpp:368). Since 1.10.3, each tick sends a WHOIS for its roots to the root, the
	// member and the address family that it relays through. That is its keepalive.
	Tick     = 5 * Second
	SlowTick = 5 * Tick // in low-bandwidth mode (Node.cpp:340)

	Heartbeat  = 14 * Second          // between two ECHOs on a path to a peer, and before 1.10.3 to a root (Constants.hpp:378)
	Alive      = Heartbeat + 5*Second // without a packet, after which it prefers any other path (Path.hpp:272)
	HelloAfter = 16 * Heartbeat       // the first tick after this time sends a HELLO in place of the keepalive (Node.cpp:269)

	PathExpiry  = 4*Minute + 3*Second // without a packet, after which it stops using a path (Constants.hpp:393)
	PeerTimeout = 500 * Second        // the same, after which a root counts as the worst (Constants.hpp:512)

	FallbackAfter = Minute // without any UDP packet, after which it connects to its TCP relay (../service/OneService.cpp:143)

	PushWindow     = 30 * Second // without a redirect, after which it follows eight more (Constants.hpp:578)
	EchoGap        = Second / 6  // between two ECHOs that it answers on a path (Path.hpp:305)
	OldEchoGap     = Second      // the same before 1.6, for all paths of a root together (Constants.hpp:633)
	CredentialsGap = Second      // between two packets with credentials that it takes from a peer (Constants.hpp:618)

	ConfigEvery   = Minute      // between two requests for the configuration of a network (Constants.hpp:533)
	AnnounceEvery = Minute      // its multicast groups (Constants.hpp:351)
	LikeLifetime  = 10 * Minute // of a multicast subscription (Constants.hpp:346)
)

// Jitter is the difference that the network and the client's own loop may make between two delays.
const Jitter = 500 * Millisecond

// The times that several parts of the packet path derive from those.
const (
	KeepaliveOverdue = Tick + Jitter
	// SameKeepalive is the time within which the requests of one keepalive arrive.
	SameKeepalive = 2 * Jitter
	// CallTakes is the time in which a client acts on a redirect or an offer.
	CallTakes = 2 * Second
	// GateReopens is the time after the last redirect from which the client certainly follows more. The log counts in whole seconds,
	// and learns of a redirect some seconds late.
	GateReopens = PushWindow + 6*Second
	// EchoEvery is the least time between two ECHOs that must both be answered, and OldEchoEvery the same before 1.6.
	EchoEvery    = EchoGap + 134*Millisecond
	OldEchoEvery = OldEchoGap + 100*Millisecond
)
