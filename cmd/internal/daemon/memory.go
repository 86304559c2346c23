package daemon

import (
	"cmp"
	"math"

	"github.com/rootd/rootd/packetpath"
)

// The limits of one member that follow its memory. Those of the cluster are in package fsm. 0 bytes of memory mean that it is unknown.

// MaxSessions returns peers.max_sessions, or its default for some bytes of memory.
func (c *Config) MaxSessions(memory uint64) int {
	if memory == 0 {
		return cmp.Or(c.Peers.MaxSessions, packetpath.DefaultLimits().MaxSessions)
	}
	return cmp.Or(c.Peers.MaxSessions, shareOf(memory, 8<<10, math.MaxInt32))
}

// maxSubscriptions returns how many multicast subscriptions strangers can make a member keep. The first GiB has little room for them.
// Beyond it, there is room for the ten that each session causes at a second cluster, to which all devices are strangers.
func maxSubscriptions(memory uint64) int {
	if memory == 0 {
		return 0 // the default of the table
	}
	first := min(memory, 1<<30)
	return int(min(first/(8<<10)+(memory-first)/800, math.MaxInt32/2))
}

// shareOf returns how many things fit into the memory if each reserves some bytes, but not more than most.
func shareOf(memory, each uint64, most int) int {
	if memory == 0 {
		return most
	}
	return int(min(memory/each, uint64(most)))
}
