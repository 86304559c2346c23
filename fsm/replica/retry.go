package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// LeaderWithin is how long a command waits for a leader. An election takes a few seconds, and a cluster that grows from one member
	// to two has none for a moment.
	LeaderWithin = 15 * time.Second
	proposeAgain = 100 * time.Millisecond // the pause between two attempts
)

// ErrRefused is wrapped when the log has the command, and the state machine refused it. A retry does not help.
var ErrRefused = errors.New("refused")

// Propose puts a command into the log, wherever the leader is, and returns when it is applied here: then the view shows it. This is the
// one way into the log.
//
// While there is no leader it tries again for some seconds. So the command may be in the log twice: use it only where that is harmless,
// else [Replica.ProposeOnce].
//
// Errors: [ErrRefused]; [ErrDisk] while this member is the only voter and cannot write; all others are temporary. After any error but ErrRefused,
// the command may or may not be in the log.
func (r *Replica) Propose(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	for until := time.Now().Add(LeaderWithin); ; {
		resp, err := r.ProposeOnce(ctx, c)
		switch {
		case resp.Err != nil:
			return resp, fmt.Errorf("log %v: %w: %w", c.Kind(), ErrRefused, err)
		case err == nil:
			return resp, nil
		case errors.Is(err, ErrDisk) && r.onlyVoter(), time.Now().After(until), !wait.For(ctx, proposeAgain):
			return resp, fmt.Errorf("log %v: %w", c.Kind(), err)
		}
	}
}
