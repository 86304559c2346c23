package daemon

import (
	"cmp"
	"math"
	"runtime/debug"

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

// maxSubscriptions returns how many multicast subscriptions strangers can make a member keep. A device has five, so on a large
// machine the limit must not end at a million.
func maxSubscriptions(memory uint64) int {
	if memory == 0 {
		return 0 // the default of the table
	}
	return shareOf(memory, 8<<10, math.MaxInt32)
}

// shareOf returns how many things fit into the memory if each reserves some bytes, but not more than most.
func shareOf(memory, each uint64, most int) int {
	if memory == 0 {
		return most
	}
	return int(min(memory/each, uint64(most)))
}

// limitHeap makes the garbage collector work harder before the heap outgrows the machine, unless GOMEMLIMIT is set. The other half of the
// memory is for the table of peers, which is outside the heap, and for the kernel's buffers.
func limitHeap(memory uint64) {
	isUnset := debug.SetMemoryLimit(-1) == math.MaxInt64
	if isUnset && memory != 0 {
		debug.SetMemoryLimit(int64(memory / 2))
	}
}
