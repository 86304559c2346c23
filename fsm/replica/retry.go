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

var (
	// ErrRefused is wrapped when the state machine has refused a command. A retry does not help.
	ErrRefused = errors.New("refused")
	// ErrOutcomeUnknown is wrapped when a command may be in the log, or may still get there.
	ErrOutcomeUnknown = errors.New("outcome unknown")
)

type outcomeUnknown struct{ error }

func (e outcomeUnknown) Unwrap() []error { return []error{e.error, ErrOutcomeUnknown} }

// Propose puts a command into the log, wherever the leader is, and returns when it is applied here: then the view shows it. While there
// is no leader it tries again for some seconds.
//
// Once the view has feature level 4 it is [Replica.Submit], so the command takes effect once. Before, it may be in the log twice:
// where that is not harmless, use [Replica.ProposeAtMostOnce].
//
// Errors: [ErrRefused]; [ErrDisk] while this member is the only voter and cannot write; all others are temporary. They wrap
// [ErrOutcomeUnknown] unless the command surely has no effect.
func (r *Replica) Propose(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	if r.opts.FSM.View().State().Feature() >= fsm.KindRequest.Level() {
		return r.Submit(ctx, &fsm.Proposal{Command: c})
	}
	return r.retry(ctx, c.Kind(), true, func() (fsm.Response, error) { return r.ProposeOnce(ctx, c) })
}

// ProposeAtMostOnce is [Replica.Propose] for feature levels below 4. It tries again only while the command has surely reached no log.
func (r *Replica) ProposeAtMostOnce(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	return r.retry(ctx, c.Kind(), false, func() (fsm.Response, error) { return r.ProposeOnce(ctx, c) })
}

// retry calls attempt until the state machine has answered. If repeat is false, it stops once the outcome of an attempt is unknown.
func (r *Replica) retry(ctx context.Context, kind fsm.Kind, repeat bool, attempt func() (fsm.Response, error)) (fsm.Response, error) {
	unknown := false
	for until := time.Now().Add(LeaderWithin); ; {
		resp, err := attempt()
		switch {
		case resp.Err != nil:
			return resp, refusal(kind, resp.Err)
		case err == nil:
			return resp, nil
		}
		unknown = unknown || !errors.Is(err, ErrNotAppended)
		hopeless := errors.Is(err, fsm.ErrHalted) || errors.Is(err, fsm.ErrForgotten) || errors.Is(err, ErrDisk) && r.onlyVoter()
		if hopeless || unknown && !repeat || time.Now().After(until) || !wait.For(ctx, proposeAgain) {
			if err = fmt.Errorf("log %v: %w", kind, err); unknown {
				err = outcomeUnknown{err}
			}
			return resp, err
		}
	}
}

func refusal(kind fsm.Kind, why error) error {
	return fmt.Errorf("log %v: %w: %w", kind, ErrRefused, why)
}
