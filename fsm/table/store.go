package table

import (
	"runtime"
	"sync/atomic"
	"unsafe"
)

// fill writes a word that readers do not use until a later call of store publishes it. So the stores may happen in any order. Under
// the race detector, which cannot know that, it is atomic.
//
// A reader of a replaced segment can see such words in a block that was reused. It then also sees another segment in the directory,
// because the lock of [pool.get] orders the two, and discards what it read.
func fill(p *atomic.Uint64, x uint64) {
	if raceDetector {
		p.Store(x)
		return
	}
	*(*uint64)(unsafe.Pointer(p)) = x
}

// store writes a word that readers may load concurrently. All earlier writes become visible before it. The single writer needs
// nothing more, because readers store nothing.
//
// On amd64 a plain store has this property: stores become visible in program order. An atomic store is a locked exchange that also
// waits until the store is visible, which can cost a cache miss. The load that follows the store only keeps the compiler from
// removing or reordering it: see TestStoreOrder.
func store(p *atomic.Uint64, x uint64) {
	if raceDetector || runtime.GOARCH != "amd64" {
		p.Store(x)
		return
	}
	*(*uint64)(unsafe.Pointer(p)) = x
	_ = p.Load()
}
