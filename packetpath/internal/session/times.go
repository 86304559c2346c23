package session

import "github.com/rootd/rootd/packetpath/internal/timing"

// Times that follow from the client's timers, in ms.
const (
	// PathExpiry is the silence after which relays stop using a path. It is a little more than two of the client's regular HELLOs.
	PathExpiry = timing.PeerTimeout
	// PathStale is the silence after which relays move to another confirmed path with a recent packet. The client has done so by then.
	PathStale = timing.Alive + timing.Second
	// KeptShorter is the time for three ECHOs of a client on a path that it keeps.
	KeptShorter = 3 * (timing.Heartbeat + timing.Second)
	// keptLonger is the time for two announcements of multicast groups.
	keptLonger = 2 * (timing.AnnounceEvery + timing.Tick)
)

// Other times of sessions, in ms.
const (
	FreshEnough    = 60_000    // ms since the last packet on the path of a redirect: the NAT must still be open
	newsInLog      = 3_000     // ms after which the log has what this member has reported
	StillHeard     = 30_000    // ms of silence after which a member releases a peer; its own peers send something every 14 to 25 s
	ChallengeEvery = 2_000     // ms between two challenges of one path
	ProvedFor      = 2_000     // ms after an ECHO in which its answer counts as proof
	ProveFor       = 3_000     // ms for which an arriving peer gets ECHOs
	hurryFor       = 1_800_000 // ms for which the keep-alives are more frequent; the cause may also have been a short sleep
	StandbyEvery   = 30_000    // ms between two choices of the standby of a peer
)
