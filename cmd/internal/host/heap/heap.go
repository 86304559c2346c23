// Package heap sets up the garbage collector for the size of the machine and of the heap.
package heap

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// Limit makes the garbage collector work harder before the heap outgrows the machine, unless GOMEMLIMIT is set. The other half of the
// memory is for the table of peers, which is outside the heap, and for the kernel's buffers.
func Limit(memory uint64) {
	isUnset := debug.SetMemoryLimit(-1) == math.MaxInt64
	if isUnset && memory != 0 {
		debug.SetMemoryLimit(int64(memory / 2))
	}
	if os.Getenv("GOGC") == "" {
		limitGarbageOnce()
	}
}

var limitGarbageOnce = sync.OnceFunc(func() { limitGarbage(usualGarbagePercent) })

const (
	usualGarbagePercent = 100 // Go's default
	leastGarbagePercent = 30
	// garbageInAnyCase is the garbage, in bytes, that is not worth more runs of the collector.
	garbageInAnyCase = 32 << 20
)

// limitGarbage keeps a large heap from doubling between two runs of the collector. Most of it is devices that stay, and these make little
// garbage. It runs again after each run of the collector. percent is the present value of GOGC.
func limitGarbage(percent int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if next := garbagePercent(live[0].Value.Uint64()); next != percent {
		percent = next
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), limitGarbage, percent)
}

// garbagePercent returns GOGC for a live heap. It changes in steps, because each change stops all goroutines for a moment.
func garbagePercent(live uint64) int {
	const step = 10
	percent := min(100*garbageInAnyCase/max(live, 1), usualGarbagePercent)
	return max(int(percent)/step*step, leastGarbagePercent)
}
