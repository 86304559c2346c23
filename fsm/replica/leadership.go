package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

// ErrNoTransfer is returned when no other member took over.
var ErrNoTransfer = errors.New("leadership not transferred")

var (
	errOvertaken = errors.New("another leadership transfer won; retry")
	errSilent    = errors.New("it does not answer")
)

// TransferLeadership hands the leadership to the server with the ID to. If to is empty or does not take over, it tries the other voters,
// beginning with those in prefer, and then the best placed. It returns the new leader. Each attempt takes at most two election timeouts.
//
// Raft refuses entries during an attempt. So servers that do not answer are skipped.
//
// Errors: [ErrNotLeader]; [ErrNoTransfer], also if another transfer was running and chose a server other than to.
func (r *Replica) TransferLeadership(ctx context.Context, to string, prefer ...string) (leader string, err error) {
	targets, err := r.successors(to, prefer)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoTransfer, err)
	}
	var tried []error
	for _, s := range targets {
		err := r.transfer(ctx, s)
		if id, _ := r.Leader(); id != "" && id != r.opts.ID {
			if to != "" && id != to && errors.Is(err, errOvertaken) {
				return "", fmt.Errorf("%w to %s, %s leads now: %w", ErrNoTransfer, to, id, err)
			}
			return id, nil
		}
		if err == nil {
			err = errors.New("it did not become the leader")
		}
		r.log.Info("leadership not transferred", "to", string(s.ID), "error", err)
		tried = append(tried, fmt.Errorf("to %s: %w", s.ID, err))
		if ctx.Err() != nil {
			break
		}
	}
	return "", fmt.Errorf("%w: %w", ErrNoTransfer, errors.Join(tried...))
}

// successors returns the other voters: to, then those of prefer, then the rest, the best placed first. Slow ones come last, unless to
// names them.
func (r *Replica) successors(to string, prefer []string) ([]raft.Server, error) {
	if !r.IsLeader() {
		return nil, ErrNotLeader
	}
	servers, err := r.Servers()
	if err != nil {
		return nil, err
	}
	servers = slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter || s.ID == raft.ServerID(r.opts.ID)
	})
	order := append([]string{to}, prefer...)
	slow := r.slowVoters()
	rank := func(s raft.Server) int {
		if slow[s.ID] && string(s.ID) != to {
			return len(order) + 1
		}
		if i := slices.Index(order, string(s.ID)); i >= 0 {
			return i
		}
		return len(order)
	}
	asLeaders := r.compareAsLeaders()
	slices.SortStableFunc(servers, func(a, b raft.Server) int { return cmp.Or(rank(a)-rank(b), asLeaders(string(a.ID), string(b.ID))) })
	switch {
	case len(servers) == 0:
		return nil, errors.New("there is no other voter")
	case to != "" && rank(servers[0]) != 0:
		return nil, fmt.Errorf("%s is not another voter", to)
	}
	return servers, nil
}

// hasFastSuccessor reports whether another voter that is not slow has answered this leader within the given time.
func (r *Replica) hasFastSuccessor(within time.Duration) bool {
	slow := r.slowVoters()
	return slices.ContainsFunc(r.voters(), func(s raft.Server) bool {
		return s.ID != raft.ServerID(r.opts.ID) && !slow[s.ID] && time.Since(r.transport.lastAnswer(s.ID)) < within
	})
}

// transfer tries one successor and waits for the new leader. If another transfer is running, it waits for its end first, and returns
// errOvertaken if that one succeeded.
func (r *Replica) transfer(ctx context.Context, s raft.Server) error {
	ctx, cancel := context.WithTimeout(ctx, 2*r.now.Load().Election)
	defer cancel()
	if !r.answers(ctx, s.ID) && r.IsLeader() {
		return errSilent
	}
	for begun, overtaken := false, false; ; {
		if !begun {
			r.transport.transferMS.Store(time.Now().UnixMilli())
			_, err := ask(ctx, r, withoutDisk, func(node *raft.Raft) raft.Future { return r.transport.transfers.begin(node, s) })
			begun = !errors.Is(err, raft.ErrLeadershipTransferInProgress)
			if begun && err != nil && r.IsLeader() {
				return err
			}
			overtaken = errors.Is(err, ErrNotLeader)
		}
		// Raft reports success when this member has stepped down. There may be no leader yet.
		if id, _ := r.Leader(); id != "" && id != r.opts.ID {
			if overtaken {
				return errOvertaken
			}
			return nil
		}
		if !wait.For(ctx, 5*time.Millisecond) {
			return fmt.Errorf("no new leader seen: %w", ctx.Err())
		}
	}
}

// answers reports whether a server answers the heartbeats of this member while it leads. It waits for the next one if the last answer is too old.
func (r *Replica) answers(ctx context.Context, id raft.ServerID) bool {
	timing := r.now.Load()
	ctx, cancel := context.WithTimeout(ctx, timing.Lease)
	defer cancel()
	due := time.Now().Add(-timing.Heartbeat * 3 / 10) // heartbeats come every tenth or fifth of the timeout
	return wait.Until(ctx, 5*time.Millisecond, func() bool { return !r.transport.lastAnswer(id).Before(due) || !r.IsLeader() })
}

// clearLeaderGauges resets the metrics that Raft sets only at the leader. A former leader would keep their last values.
func clearLeaderGauges() {
	for _, name := range [][]string{{"raft", "peers"}, {"raft", "commitNumLogs"}, {"raft", "leader", "oldestLogAge"}, {"raft", "leader", "dispatchNumLogs"}} {
		metrics.SetGauge(name, 0)
	}
}
