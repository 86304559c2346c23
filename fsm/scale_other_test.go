//go:build !linux

package fsm_test

import "time"

// threadTime is not available on this system.
func threadTime() time.Duration { return 0 }
