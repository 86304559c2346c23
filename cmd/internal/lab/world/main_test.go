package world

import (
	"runtime/debug"
	"testing"
)

// worldsMemory limits the heap of the tests. A member that has ended is freed only by the second collection. With the high GOGC of make
// test, a world that restarts members often would otherwise multiply its heap from one collection to the next.
const worldsMemory = 3 << 30

func TestMain(m *testing.M) {
	if !isReplay() { // a crowd needs more
		debug.SetMemoryLimit(worldsMemory)
	}
	m.Run()
}
