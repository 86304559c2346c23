// Package steering is the control side of the packet path. It writes the handoffs and round trips of the packet path to the log. It also
// serves the admin calls that explain steering decisions and drain members.
//
// [New] takes a member's packet path and its cluster. [Steering.Run] runs the failover and the reconnect, and [Reporter.Run] writes to the
// log. The other methods serve the admin API, and any goroutine may call them. This package does not decide where a peer belongs:
// packetpath and geo/steer do.
package steering

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// Calls between members.
const (
	callDecisions   cluster.Call[cluster.None, admin.SteeringDecisions]     = "steering/1"
	callFailovers   cluster.Call[cluster.None, []packetpath.FailoverReport] = "rescues/1"
	callStaying     cluster.Call[cluster.None, staying]                     = "drain/1"
	callMeasurement cluster.Call[peerFamily, packetpath.Measurement]        = "measurement/1"

	callTimeout = 5 * time.Second
)

// Steering is a member's control side. See the package documentation.
type Steering struct {
	root     *packetpath.Root
	failover *packetpath.Failover // nil: this root is alone
	checker  *endpointChecker
	retirer  *retirer
	cluster  *cluster.Cluster
	dir      *datadir.Dir
	log      *slog.Logger
}

var (
	_ admin.Steering = (*Steering)(nil)
	_ admin.Drains   = (*Steering)(nil)
)

// New returns the control side of a packet path. Call it before [cluster.Cluster.Run].
func New(root *packetpath.Root, c *cluster.Cluster, dir *datadir.Dir, log *slog.Logger) *Steering {
	s := &Steering{root: root, cluster: c, dir: dir, log: log, checker: newEndpointChecker(root, c, log), retirer: newRetirer(root, c)}
	if c.Network == nil {
		return s
	}
	s.failover = root.NewFailover(c.Roots.Answering)
	c.Failovers, c.DrainBeforeRemoval = s.failovers, s.drainBeforeRemoval
	callDecisions.Handle(c.Calls, func(context.Context, pki.Peer, cluster.None) (admin.SteeringDecisions, error) {
		return s.decisions(), nil
	})
	callFailovers.Handle(c.Calls, func(context.Context, pki.Peer, cluster.None) ([]packetpath.FailoverReport, error) {
		return s.failover.Reports(), nil
	})
	callStaying.Handle(c.Calls, func(context.Context, pki.Peer, cluster.None) (staying, error) { return staying{root.Staying()}, nil })
	callMeasurement.Handle(c.Calls, func(_ context.Context, _ pki.Peer, q peerFamily) (packetpath.Measurement, error) {
		return root.Measurement(q.Peer, q.V6), nil
	})
	return s
}

// Run reconnects the peers that this member served before it started, checks that clients reach its endpoints, and brings the peers of
// dead members here, until ctx ends.
func (s *Steering) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.reconnect(ctx) })
	wg.Go(func() { s.checker.run(ctx) })
	wg.Go(func() { s.retirer.run(ctx) })
	if s.failover != nil {
		s.failover.Run(ctx)
	}
	return nil
}

// SteeringStats implements [admin.Steering]. It sums the counters of all members that answer.
func (s *Steering) SteeringStats(ctx context.Context) (*admin.SteeringStats, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	state := s.cluster.View().State()
	st := &state.Settings.Steering
	out := &admin.SteeringStats{Steering: st.Mode.String(), Rules: st.Shadow, Members: make([]admin.SteeringDecisions, len(state.Members))}
	var asking sync.WaitGroup
	for i := range state.Members {
		asking.Go(func() { out.Members[i] = s.decisionsOf(ctx, &state.Members[i]) })
	}
	asking.Wait()
	for i := range out.Members {
		out.Total.Add(out.Members[i])
	}
	return out, nil
}

// decisions counts what this member decided.
func (s *Steering) decisions() admin.SteeringDecisions {
	c := s.root.Stats().Counters
	return admin.SteeringDecisions{
		Decisions: c[packetpath.Decisions], Moves: c[packetpath.DecisionsToMove], Held: c[packetpath.DecisionsHeld],
		Same: c[packetpath.ShadowSame], More: c[packetpath.ShadowMoves], Fewer: c[packetpath.ShadowStays], Elsewhere: c[packetpath.ShadowElsewhere],
	}
}

// decisionsOf returns the counters of a member, which may be this one.
func (s *Steering) decisionsOf(ctx context.Context, m *fsm.Member) (d admin.SteeringDecisions) {
	var err error
	switch {
	case m.ID == s.cluster.ID():
		d = s.decisions()
	case m.Status != fsm.StatusUp || s.cluster.Calls == nil:
		err = errors.New("it is " + m.Status.String())
	default:
		d, err = callDecisions.Ask(ctx, s.cluster.Calls, m.ID, cluster.None{})
	}
	if err != nil {
		d = admin.SteeringDecisions{Error: err.Error()}
	}
	d.Member = m.Name
	return d
}
