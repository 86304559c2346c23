package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/admin"
)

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

// noQuorum explains why nothing can be changed without a leader, with or without force.
func noQuorum(what string) error {
	return &admin.Error{
		Status: 503, What: what, Why: "no quorum: most of the voters are down or unreachable, and --force cannot help",
		Hint: "start voters until most of them run; if they are lost permanently: rootctl recover, on the last survivor",
	}
}
