package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
)

const (
	// A root that comes and goes must not have all clients reset all the time.
	sweepRate  = 1.0 / 5 // per second
	sweepBurst = 12
	// sweepFirst is how long, in ms, a sweep holds back the handoff of a client. That would end the reset.
	sweepFirst = 3_000
)

// sweep reports a sign for each session of this member. It fills the queue only as fast as that is emptied.
type sweep struct {
	reason     reset.Reason
	shardsLeft int
	begun      limiter.Bucket
}

func (sw *sweep) isRunning() bool { return sw.shardsLeft > 0 }

// advanceSweep begins a sweep if one waits, and goes on with the present one. A new sweep starts the present one again.
func (r *resetter) advanceSweep() {
	w, sw, queue := r.w, &r.sweep, r.w.Resets
	if w.Fenced.Load() || !w.TakesOver() {
		queue.CancelSweeps()
		sw.shardsLeft = 0
		return
	}
	if queue.HasSweep() && sw.begun.Take(w.Now, 1, sweepRate, sweepBurst) {
		var running reset.Set
		if sw.isRunning() {
			running = sw.reason.Set()
		}
		sw.reason, sw.shardsLeft = queue.TakeSweep(running), session.Shards
		if sw.reason.Rule().Scope != reset.OldClients {
			w.Inc(Sweeps)
		}
	}
	for sw.isRunning() && r.hasRoomForPrecautions() && r.hasBudget() {
		sw.shardsLeft--
		w.Sessions.Each(sw.shardsLeft, func(s *session.Session) { w.ReportSign(sw.reason, s, nil) })
		r.drain()
	}
}
