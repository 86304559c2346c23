//go:build !replay

package packetpath

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// lowerPriority runs the goroutine on a thread that the kernel serves after the readers. The thread ends with the goroutine: a higher
// priority would need a privilege. A replay does without it: its goroutines take turns, so such a thread would hold up all members.
func lowerPriority(by niceness) {
	runtime.LockOSThread()  // never unlocked, so the runtime ends the thread
	const kernelOffset = 20 // getpriority(2) returns 20 minus the nice value
	if now, err := unix.Getpriority(unix.PRIO_PROCESS, unix.Gettid()); err == nil {
		_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), kernelOffset-now+int(by))
	}
}
