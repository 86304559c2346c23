package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

// Log writes to the cluster's log: directly while this member leads, otherwise through the leader. Any goroutine may use it.
type Log struct {
	view    *fsm.View
	replica *replica.Replica // set once it is open
	calls   *Calls
	logger  *slog.Logger
}

const (
	callApply Call[[]byte, applied]           = "apply/1" // a log entry for the leader
	callStats Call[None, replica.ServerStats] = "stats/1"
)

// applied is the result of an entry at the leader.
type applied struct {
	Epoch  uint16         `json:"epoch,omitempty"`
	Member table.MemberID `json:"member,omitempty"`
	Index  uint64         `json:"index"`
}

func (l *Log) handleCalls() {
	callApply.Handle(l.calls, l.handleApply)
	callStats.Handle(l.calls, func(context.Context, pki.Peer, None) (replica.ServerStats, error) {
		return l.replica.ServerStats(), nil
	})
}

// Propose is [replica.Replica.Propose].
func (l *Log) Propose(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	return l.replica.Propose(ctx, c)
}

// Change is [Log.Propose] for the admin API. Its error begins with the attempted action. After a refusal, the local view already shows the
// state that caused it.
func (l *Log) Change(ctx context.Context, what string, c fsm.Command) (fsm.Response, error) {
	r, err := l.Propose(ctx, c)
	if r.Err != nil {
		l.CatchUp(ctx)
		return r, admin.Refuse(what, r.Err.Error(), "")
	}
	return r, unavailable(what, err)
}

// unavailable marks temporary errors.
func unavailable(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, replica.ErrNotLeader) || errors.Is(err, replica.ErrNotRunning) || errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s: %w: %w", what, admin.ErrUnavailable, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// ProposeOnce is [replica.Replica.ProposeOnce].
func (l *Log) ProposeOnce(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	return l.replica.ProposeOnce(ctx, c)
}

func (l *Log) IsLeader() bool { return l.replica.IsLeader() }

// leaderID returns the leader's ID in Raft's configuration, "" if no leader is known.
func (l *Log) leaderID() string {
	id, _ := l.replica.Leader()
	return id
}

// forward puts an entry into the log of the leader, another member.
func (l *Log) forward(ctx context.Context, entry []byte) (fsm.Response, error) {
	a, err := callApply.AskLeader(ctx, l.calls, entry)
	if rpc.CodeOf(err) == rpc.CodeRefused {
		return fsm.Response{Err: err}, err
	}
	return fsm.Response{Epoch: a.Epoch, Member: a.Member, Index: a.Index}, err
}

func (l *Log) handleApply(ctx context.Context, _ pki.Peer, entry []byte) (applied, error) {
	if err := l.view.State().CheckLevel(entry); err != nil {
		return applied{}, &rpc.Error{Code: rpc.CodeRefused, Text: err.Error()}
	}
	r, err := l.replica.Apply(ctx, entry)
	if r.Err != nil {
		err = &rpc.Error{Code: rpc.CodeRefused, Text: r.Err.Error()}
	}
	return applied{r.Epoch, r.Member, r.Index}, err
}

// WaitLeader waits some seconds for the end of an election, and reports whether there is a leader.
func (l *Log) WaitLeader(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, replica.LeaderWithin/3)
	defer cancel()
	return wait.Until(ctx, 100*time.Millisecond, func() bool { return l.leaderID() != "" })
}

// catchUpWithin is how long [Log.CatchUp] waits.
const catchUpWithin = 3 * time.Second

// CatchUp waits a few seconds at most until this member has applied all entries that the leader has now.
func (l *Log) CatchUp(ctx context.Context) {
	if l.calls == nil || l.replica.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	leader, err := callStats.AskLeader(ctx, l.calls, None{})
	if err == nil {
		err = l.replica.WaitApplied(ctx, leader.LastIndex)
	}
	if err != nil {
		l.logger.Debug("not caught up with the leader", "error", err)
	}
}

// noQuorum explains why nothing can be changed without a leader, with or without force.
func noQuorum(what string) error {
	return &admin.Error{
		Status: 503, What: what, Why: "no quorum: most of the voters are down or unreachable, and --force cannot help",
		Hint: "start voters until most of them run; if they are lost permanently: rootctl recover, on the last survivor",
	}
}
