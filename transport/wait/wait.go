// Package wait provides pauses that end early when a context ends, and the backoff for retries.
package wait

import (
	"context"
	"time"
)

// For waits, and returns false if ctx ended.
func For(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// Until calls done until it returns true, with a pause between two calls. It returns false if ctx ended before that.
func Until(ctx context.Context, pause time.Duration, done func() bool) bool {
	for !done() {
		if !For(ctx, pause) {
			return false
		}
	}
	return true
}
