package packetpath

import (
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
)

// This file tells the pacer how this member keeps up. A member that is behind loses answers by itself. So it judges no path and no
// endpoint meanwhile: each wrong verdict would cause resets or a failover, and so more load.

const (
	// lateTick is the time, in ms, between two ticks of the maintenance loop that shows a lack of CPU time.
	lateTick = 400
	// bytesOfADatagram is about the most that a datagram takes of a receive buffer.
	bytesOfADatagram = 4 << 10
)

// loadMeter has what the last look at the load has left for the next one. The maintenance loop owns it.
type loadMeter struct {
	lookedMs          int64 // 0: the last tick has not looked
	dropped, received uint64
	backlog           backlog
}

// backlog finds out how long datagrams wait in the sockets. A slow member needs seconds for a small part of a large buffer.
type backlog struct {
	sinceMs int64  // when some datagrams were waiting
	readBy  uint64 // the number of received datagrams at which those are read, at the earliest
}

// waitedMs returns a time for which some datagram has certainly waited.
func (b *backlog) waitedMs(waitingBytes int, received uint64, now int64) int64 {
	if waitingBytes == 0 || received >= b.readBy {
		fewest := (waitingBytes + bytesOfADatagram - 1) / bytesOfADatagram
		*b = backlog{sinceMs: now, readBy: received + uint64(fewest)}
	}
	return now - b.sinceMs
}

// adjustPace looks at the load. A member with few sessions has no work to pace, and saves the system calls.
func (w *worker) adjustPace(m *loadMeter) {
	r := w.root
	if w.standbys.PeersHere() <= core.RestingSessions {
		*m = loadMeter{}
		w.Pacer.Adjust(pace.Load{}, w.Now)
		return
	}
	load := pace.Load{Newcomers: len(r.known.jobs), AnyoneBusy: isAnyMemberBusy(w.View.State())}
	var dropped, capacity uint64
	waitingBytes := 0
	for _, l := range w.Listeners {
		for _, conn := range l.Conns {
			socket := conn.Stats()
			dropped, capacity = dropped+socket.Overflowed, uint64(socket.RecvBuffer/bytesOfADatagram)
			waitingBytes += socket.Waiting
			load.Fill = max(load.Fill, float64(socket.Waiting)/float64(max(1, socket.RecvBuffer)))
		}
	}
	received := w.Total(Received)
	if m.lookedMs != 0 {
		load.Loss = lossShare(dropped-min(dropped, m.dropped), received-m.received, capacity)
		load.IsLate = w.Now-m.lookedMs > lateTick
	}
	load.WaitedMs = m.backlog.waitedMs(waitingBytes, received, w.Now)
	m.lookedMs, m.dropped, m.received = w.Now, dropped, received
	w.Pacer.Adjust(load, w.Now)
}

// lossShare returns the share of the datagrams that found a socket full. The kernel also counts those with a wrong checksum as dropped,
// which anybody can send. So drops count only if enough datagrams have come to fill a buffer.
func lossShare(dropped, received, capacity uint64) float64 {
	if dropped == 0 || received < capacity {
		return 0
	}
	return float64(dropped) / float64(dropped+received)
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

// WasBehind reports whether this member has lost packets within a time, because it read them too slowly.
func (r *Root) WasBehind(within time.Duration) bool {
	return r.shared.Pacer.IsBehind(r.shared.Clock() - within.Milliseconds())
}

// IsOverloaded reports whether this member has been behind for many seconds within the last minute.
func (r *Root) IsOverloaded() bool { return r.shared.Pacer.IsOverloaded(r.shared.Clock()) }
