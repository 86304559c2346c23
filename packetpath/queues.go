package packetpath

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Some packets are too expensive for a reader: a key agreement takes 35 µs, the memory-hard hash of an identity 15 ms. They wait in a queue.
// Known peers have their own queue and their own workers, so unknown peers cannot delay them.
//
// A client that gets no answer asks again in its next tick, and may ask another member. If all members answered it late, each would keep a
// session for it, and they would have to agree on who serves it. So, as in CoDel, a queue takes a burst whole, but is short while more
// keeps coming than its workers can take.

const (
	knownQueue  = 65_536 // packets: all clients of a failed member may arrive at once
	floodedWait = 1_000  // ms that a packet waits at most in a flood
	// admissionPoll is the pause of a worker for which the pacer has no step. It is short beside the steps that the pacer saves up.
	admissionPoll = 20 * time.Millisecond
)

// niceness is how far a thread stands behind the readers, as in nice(1).
type niceness int

// When processors are short, peers with a session come first, then known peers without one, then unknown ones. Each step leaves a third
// of the time. No thread is behind all others, because the garbage collector waits for each when it stops the world.
const (
	niceForKnown     niceness = 5
	niceForStrangers niceness = 10
)

// job is a packet that waits for its turn. It has a buffer of its own.
type job struct {
	packet vl1.Packet
	from   session.Origin
	atMs   int64 // when it arrived
}

// queue holds jobs. Only floodedMs changes.
type queue struct {
	jobs        chan *job // pointers, because the channel has its full size from the start
	longestWait int64     // ms. A job that has waited for longer shows a flood, as a full queue does
	isPaced     bool

	queued, dropped Counter
	limit           Limit

	floodedMs atomic.Int64 // when it last had to drop a packet
}

// newKnownQueue returns the queue for peers whose identities the log has. They need only a key agreement. That is cheap beside the work that
// follows it in other goroutines, so the pacer decides how many are admitted.
func newKnownQueue() *queue {
	return &queue{
		jobs: make(chan *job, knownQueue), longestWait: timing.Tick, isPaced: true,
		queued: KnownQueued, dropped: KnownDropped, limit: LimitRekeyQueue,
	}
}

// newUnknownQueue returns the queue for identities that must be validated. The operator sets its length, and with that the longest wait.
func newUnknownQueue(length int) *queue {
	return &queue{
		jobs: make(chan *job, length), longestWait: math.MaxInt64,
		queued: NewcomersQueued, dropped: NewcomersDropped, limit: LimitValidationQueue,
	}
}

func (w *worker) enqueue(q *queue, p vl1.Packet, from session.Origin) {
	if len(q.jobs) < cap(q.jobs) { // before the copy, so that a flood stays cheap
		select {
		case q.jobs <- &job{append(vl1.Packet(nil), p...), from, w.Now}:
			w.Inc(q.queued)
			return
		default:
		}
	}
	w.dropFrom(q, from)
}

// dropFrom counts a packet for which a queue has no room or no time.
func (w *worker) dropFrom(q *queue, from session.Origin) {
	w.Inc(q.dropped)
	w.LimitedAt(q.limit, from)
	if q.floodedMs.Load() != w.Now { // in a flood, readers would fight for the cache line
		q.floodedMs.Store(w.Now)
	}
}

// isStale reports whether a job has waited too long.
func (q *queue) isStale(j *job, now int64) bool {
	waited := now - j.atMs
	return waited > q.longestWait || (waited > floodedWait && now-q.floodedMs.Load() <= floodedWait)
}

// serveQueue handles the packets of a queue until ctx ends.
func (w *worker) serveQueue(ctx context.Context, q *queue) {
	w.queued = true
	for {
		select {
		case <-ctx.Done():
			return
		case j := <-q.jobs:
			w.begin()
			if w.awaitTurn(ctx, q, j) {
				w.Budget, w.arrivedMs = len(j.packet), j.atMs
				w.newPeer(j.packet, j.from)
			} else {
				w.dropFrom(q, j.from)
			}
			w.end()
		}
	}
}

// awaitTurn waits until a job may be done. It returns false if the job gets stale first. A further packet of a peer that has just been
// admitted does not wait, because it finishes what was begun.
func (w *worker) awaitTurn(ctx context.Context, q *queue, j *job) bool {
	if !q.isPaced {
		return !q.isStale(j, w.Now)
	}
	if w.standbys.SessionOrParked(j.packet.Source()) != nil {
		return true
	}
	for !q.isStale(j, w.Now) {
		if w.Pacer.Take(pace.Admissions, 1, w.Now) {
			return true
		}
		if !wait.For(ctx, admissionPoll) {
			return false
		}
		w.begin()
	}
	return false
}
