// Package handoff attaches peers to this member, measures their round trips, and moves them to better members.
//
// A handoff moves a peer from this member to another one; docs/internals/steering.md has the steps. The workers do little for it: they find
// peers that should move ([Worker.Consider]), do not answer peers that are moving ([session.Session.Away]), and recognize peers that arrive
// ([Worker.Place]). The handoff manager does the rest in one goroutine. It proposes the intent, redirects the peer when the view shows that
// the log accepted the intent, waits for the target, and takes the peer back if the target does not see it.
//
// The log holds what must survive this member. A peer has at most one intent. It expires after 30 s, or ends with the change that attaches
// the peer to the target. The state of the manager may be lost at any time.
package handoff

import (
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// Options configure [Handoffs]. All are optional.
type Options struct {
	Log           Sink                  // nil: this member makes no handoffs
	SteerForTests Steer                 // nil: the steering rules of the log decide
	RoundTrips    func([]fsm.RoundTrip) // nil: this member starts no measurements
}

// Handoffs is the state that the workers share with the handoff manager.
type Handoffs struct {
	options Options
	shared  *core.Shared

	hinted   chan *session.Session // to the manager: peers that another member should serve; nil: there is no manager
	arrivals chan *session.Session // to the manager: peers that arrive or have arrived
	wake     chan struct{}         // wakes the manager; holds one
	samples  chan rttSample        // to the manager
	rows     chan measuredRow      // to the maintenance loop
}

// New returns the handoffs of a member.
func New(shared *core.Shared, o Options) *Handoffs {
	h := &Handoffs{options: o, shared: shared, samples: make(chan rttSample, sampleQueue), rows: make(chan measuredRow, rowQueue)}
	if o.Log != nil && shared.NewLink != nil {
		h.hinted, h.arrivals, h.wake = make(chan *session.Session, hintQueue), make(chan *session.Session, hintQueue), make(chan struct{}, 1)
	}
	return h
}

// HasManager reports whether this member makes handoffs. A [Manager] must run then.
func (r *Handoffs) HasManager() bool { return r.hinted != nil }

// Propose offers steps to the log, if this member makes handoffs.
func (r *Handoffs) Propose(steps []fsm.Handoff) {
	if len(steps) > 0 && r.options.Log != nil {
		r.options.Log.OfferHandoffs(steps)
	}
}

// Worker is the part of a goroutine's worker that places peers.
type Worker struct {
	*core.Worker
	*Handoffs
	standbys *standby.Worker

	steering  []toSteer
	hints     []*session.Session // peers that another member should serve
	waiting   []*session.Session // peers that the handoff manager should watch
	rec       table.Record       // scratch space for the record of a peer
	rivals    []uint16           // scratch space for the rivals of a peer
	offeredMs int64              // of the last round trips for the log
}

// NewWorker extends the worker of a goroutine.
func (r *Handoffs) NewWorker(standbys *standby.Worker) *Worker {
	const peers = 4 * core.BatchSize
	return &Worker{
		Worker: standbys.Worker, Handoffs: r, standbys: standbys, steering: make([]toSteer, 0, peers),
		hints: make([]*session.Session, 0, peers), waiting: make([]*session.Session, 0, peers), rivals: make([]uint16, 0, vl1.MaxEndpoints),
	}
}

// End is [core.Worker.End]. It also decides where the peers of the batch should be, after their answers have left.
func (w *Worker) End() {
	w.Flush()
	if w.Guard != nil {
		w.steering = slices.DeleteFunc(w.steering, func(p toSteer) bool { return w.Refuses(p.s.ID.Address) })
	}
	w.steer()
	w.Worker.End()
	if len(w.hints)+len(w.waiting) > 0 {
		w.passToManager()
		w.Publish()
	}
}

// Sink takes the steps of handoffs that this member proposes. OfferHandoffs must not block or retain the slice. It need not check
// the epoch, because the log refuses steps of an earlier one.
type Sink interface {
	OfferHandoffs(steps []fsm.Handoff)
}

// passToManager passes the peers of the batch to the handoff manager. It drops those that do not fit into the queue; the next visit or a
// later packet of the peer queues it again.
func (w *Worker) passToManager() {
	for _, s := range w.hints {
		select {
		case w.hinted <- s:
		default:
			s.ConsiderSoon(w.Now)
			w.Inc(stats.HandoffHintsDropped)
		}
	}
	for _, s := range w.waiting {
		select {
		case w.arrivals <- s:
		default:
			s.Marks.Set(session.MarkWaits, false)
			w.Inc(stats.HandoffHintsDropped)
		}
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
	clear(w.hints)
	clear(w.waiting)
	w.hints, w.waiting = w.hints[:0], w.waiting[:0]
}
