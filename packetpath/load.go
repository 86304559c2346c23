package packetpath

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/pace"
)

// This file tells the pacer how this member keeps up. A member that is behind loses answers by itself. So it judges no path and no
// endpoint meanwhile: each wrong verdict would cause resets or a failover, and so more load.

// lateTick is the time, in ms, between two ticks of the maintenance loop that shows a lack of CPU time.
const lateTick = 400

// loadMeter has what the last look at the load has left for the next one. The maintenance loop owns it.
type loadMeter struct {
	lookedMs int64 // 0: the last tick has not looked
	dropped  uint64
}

// adjustPace looks at the load. A member with few sessions has no work to pace, and saves the system calls.
func (w *worker) adjustPace(m *loadMeter) {
	r := w.root
	if r.sessions.len() <= restingSessions {
		m.lookedMs = 0
		r.pacer.Adjust(pace.Load{}, w.now)
		return
	}
	load := pace.Load{Newcomers: len(r.queues.known), AnyoneBusy: isAnyMemberBusy(r.view.State())}
	var dropped uint64
	for _, l := range r.sockets.listeners {
		for _, conn := range l.conns {
			stats := conn.Stats()
			dropped += stats.Overflowed
			load.Fill = max(load.Fill, float64(stats.Waiting)/float64(max(1, stats.RecvBuffer)))
		}
	}
	if m.lookedMs != 0 {
		load.Dropped, load.IsLate = dropped-min(dropped, m.dropped), w.now-m.lookedMs > lateTick
	}
	m.lookedMs, m.dropped = w.now, dropped
	r.pacer.Adjust(load, w.now)
}

func isAnyMemberBusy(state *fsm.State) bool {
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status == fsm.StatusUp && m.Health != nil && int(m.Health.Load) >= 10*state.Settings.Steering.LoadFrom {
			return true
		}
	}
	return false
}

// rateIfSet returns the value of a setting that limits a job, or 0 if no operator has set it.
func rateIfSet(state *fsm.State, key string, rate int) int {
	if state.Settings.ExplicitValue(key) == "" {
		return 0
	}
	return rate
}

func (w *worker) isBehind() bool { return w.root.pacer.IsBehind(w.now) }

// excuseMissedEcho keeps a path from counting as broken while this member may have lost the answer.
func (w *worker) excuseMissedEcho(at *path) {
	if w.isBehind() {
		at.missed.CompareAndSwap(1, 0)
	}
}

// IsBehind reports whether this member has lost packets in the last seconds, because it read them too slowly.
func (r *Root) IsBehind() bool { return r.pacer.IsBehind(r.clock()) }

// IsOverloaded reports whether this member has been behind for many seconds within the last minute.
func (r *Root) IsOverloaded() bool { return r.pacer.IsOverloaded(r.clock()) }
