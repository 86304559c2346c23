package wait

import (
	"context"
	"time"
)

// Progress decides whether a job that counts down is worth more waiting. Set Patience before the first use. It belongs to one goroutine.
type Progress struct {
	Patience time.Duration // the longest wait without progress

	step   int       // by which the count must fall
	least  int       // the count at the last progress
	lastAt time.Time // of that
}

// progressSteps is into how many steps a job is divided. Less than one step is not progress: a large count also falls a little while the
// job is stuck, as devices go offline.
const progressSteps = 2000

// continues records how much of the job is left, and reports whether it has made progress within the patience. A negative count is
// unknown.
func (p *Progress) continues(left int) bool {
	switch {
	case left >= 0 && p.step == 0:
		p.step, p.least, p.lastAt = max(1, left/progressSteps), left, time.Now()
	case left >= 0 && left <= p.least-p.step:
		p.least, p.lastAt = left, time.Now()
	case p.lastAt.IsZero():
		p.lastAt = time.Now()
	}
	return time.Since(p.lastAt) < p.Patience
}

// Await calls count until it returns 0 or false, the job makes no more progress, or ctx ends. It returns the last count. The calls are at
// least pause apart, and take at most a fifth of the time.
func (p *Progress) Await(ctx context.Context, pause time.Duration, count func() (left int, goOn bool)) int {
	for {
		began := time.Now()
		left, goOn := count()
		if left == 0 || !goOn || !p.continues(left) || !For(ctx, max(pause, 4*time.Since(began))) {
			return left
		}
	}
}
