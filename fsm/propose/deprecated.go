// Package propose is the former import path of the proposer and the supervisor. Their delays and timeouts are no longer options.
//
// Deprecated: Use [replica.Proposer] and [replica.Supervisor].
package propose

import (
	"context"
	"log/slog"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
)

// Types that have moved.
type (
	Metrics    = replica.ProposerMetrics
	Proposer   = replica.Proposer
	Supervisor = replica.Supervisor
)

// EndpointInterval is [replica.EndpointInterval].
const EndpointInterval = replica.EndpointInterval

// Sink takes observations from the packet path. [Proposer] is one.
type Sink interface {
	Offer([]fsm.Observation)
}

// Applier is [replica.Log] for encoded entries.
type Applier interface {
	Apply(ctx context.Context, entry []byte) (fsm.Response, error)
	IsLeader() bool
}

// Options are [replica.ProposerOptions] with an [Applier].
type Options struct {
	View         *fsm.View
	Applier      Applier
	Logger       *slog.Logger
	Locator      geo.Locator
	Member       table.MemberID
	RelocateRate int
	MaxBatch     int
	MaxPending   int
}

// New calls [replica.NewProposer].
func New(o Options) *Proposer {
	return replica.NewProposer(replica.ProposerOptions{
		View: o.View, Log: logOf(o.Applier), Logger: o.Logger, Locator: o.Locator, Member: o.Member,
		RelocateRate: o.RelocateRate, MaxBatch: o.MaxBatch, MaxPending: o.MaxPending,
	})
}

// SupervisorOptions are [replica.SupervisorOptions] with an [Applier].
type SupervisorOptions struct {
	View    *fsm.View
	Applier Applier
	Logger  *slog.Logger
	Self    func() (fsm.HealthReport, bool)
}

// NewSupervisor calls [replica.NewSupervisor].
func NewSupervisor(o SupervisorOptions) *Supervisor {
	return replica.NewSupervisor(replica.SupervisorOptions{View: o.View, Log: logOf(o.Applier), Logger: o.Logger, Self: o.Self})
}

func logOf(a Applier) replica.Log {
	if log, ok := a.(replica.Log); ok {
		return log // a replica forwards to the leader in ProposeOnce, but not in Apply
	}
	return encodingLog{a}
}

type encodingLog struct{ Applier }

func (l encodingLog) ProposeOnce(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Response{Err: err}, err
	}
	return l.Apply(ctx, entry)
}
