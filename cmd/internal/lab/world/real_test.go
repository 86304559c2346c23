package world

import (
	"syscall"
	"time"
)

// now returns the real time, outside of the synctest bubble.
func now() time.Duration {
	var tv syscall.Timeval
	_ = syscall.Gettimeofday(&tv)
	return time.Duration(tv.Nano())
}
