package steering

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/wait"
)

const (
	handoffDelay    = 20 * time.Millisecond // how long the first step of an entry waits for more steps
	handoffsFlying  = 4                     // entries in flight
	handoffsWaiting = 100_000               // steps
	// roundTripsFlying entries let a member that is 0.4 s from the leader write the rows of all its probes.
	roundTripsFlying = 4
	// reportTimeout is how long an entry may take. After that, the packet path has dropped the intent, and offers its round trips again.
	reportTimeout = 5 * time.Second
)

// Reporter writes the steps of handoffs and the measured round trips to the log, many in one entry. It never blocks the packet path. It
// drops reports that fail or do not fit; the packet path compares with the log and offers them again.
type Reporter struct {
	logger *slog.Logger
	log    replica.Log
	member table.MemberID
	epoch  func() uint16 // of this member; 0: none yet
	wake   chan struct{} // holds one
	rtts   chan []fsm.RoundTrip

	mu      sync.Mutex // guards waiting
	waiting []fsm.Handoff
}

var _ packetpath.HandoffSink = (*Reporter)(nil)

// NewReporter returns a reporter for a member.
func NewReporter(l replica.Log, member table.MemberID, epoch func() uint16, logger *slog.Logger) *Reporter {
	return &Reporter{
		logger: logger, log: l, member: member, epoch: epoch, wake: make(chan struct{}, 1),
		rtts: make(chan []fsm.RoundTrip, roundTripsFlying),
	}
}

// OfferRoundTrips takes rows for one entry.
func (r *Reporter) OfferRoundTrips(rows []fsm.RoundTrip) {
	select {
	case r.rtts <- rows:
	default:
	}
}

func (r *Reporter) OfferHandoffs(steps []fsm.Handoff) {
	r.mu.Lock()
	for _, h := range steps {
		// This member may hand off only peers of its current epoch.
		if h.Epoch == r.epoch() && len(r.waiting) < handoffsWaiting {
			r.waiting = append(r.waiting, h)
		}
	}
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *Reporter) take() (all []fsm.Handoff) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(r.waiting), fsm.MaxChanges)
	all, r.waiting = r.waiting[:n:n], r.waiting[n:]
	return all
}

// Run reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range roundTripsFlying {
		wg.Go(func() { r.runRoundTrips(ctx) })
	}
	flying := make(chan struct{}, handoffsFlying)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		}
		if !wait.For(ctx, handoffDelay) {
			return nil
		}
		for steps := r.take(); len(steps) > 0; steps = r.take() {
			select {
			case <-ctx.Done():
				return nil
			case flying <- struct{}{}:
			}
			wg.Go(func() {
				defer func() { <-flying }()
				r.propose(ctx, fsm.Handoffs(steps))
			})
		}
	}
}

// runRoundTrips proposes one entry after the other.
func (r *Reporter) runRoundTrips(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case rows := <-r.rtts:
			if epoch := r.epoch(); epoch != 0 {
				r.propose(ctx, &fsm.RoundTrips{Member: r.member, Epoch: epoch, Rows: rows})
			}
		}
	}
}

func (r *Reporter) propose(ctx context.Context, c fsm.Command) {
	bounded, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, err := r.log.ProposeOnce(bounded, c); err != nil && ctx.Err() == nil {
		r.logger.Debug("report of the packet path not logged", "reason", c.Kind().String(), "error", err)
	}
}
