package core

import (
	"time"

	"github.com/rootd/rootd/packetpath/internal/session"
)

// Times, in ms.
const (
	ProveEvery   = 1_000   // ms between two ECHOs to a peer that must prove that it receives
	proveFaster  = 400     // the same if the client may have ignored the last one; old ones answer one a second, from all members together
	hurriedPause = 4_000   // ms, so one with each visit of the maintenance loop
	reopenedIn   = 3_000   // ms within which an ECHO counts as the answer to a request to open the NAT
	ReopenFor    = 120_000 // ms of silence after which the client counts as offline
	FailureInLog = 10_000  // ms after which the log shows that a member or its endpoint has failed
)

// The maintenance loop.
const (
	MaintainTick  = 100 * time.Millisecond
	ShardsPerTick = 5                                      // each session is visited every 256/5 ticks, about 5 s
	VisitEvery    = session.Shards*100/ShardsPerTick + 100 // ms
)

// RestingSessions is so small that the limits of one tick are enough for the visits of a second. Only a replay changes it.
var RestingSessions = 128
