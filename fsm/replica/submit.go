package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// partsAtOnce is how many parts of a large proposal are in flight. One at a time would take minutes between continents.
	partsAtOnce = 16
	// answerGrace is how long a call to the leader may go on after its entry was applied here. Cancelling it costs a connection.
	answerGrace = 200 * time.Millisecond
)

// Submit puts a proposal into the log, and returns when it is applied here. It takes effect once and whole, however often it must be sent
// and however large it is. The response has the states before and after it. Submit needs feature level 4. Errors are those of
// [Replica.Propose].
func (r *Replica) Submit(ctx context.Context, p *fsm.Proposal) (fsm.Response, error) {
	kind, state := p.Command.Kind(), r.opts.FSM.View().State()
	parts, request, err := p.Entries()
	if err == nil {
		err = errors.Join(state.CheckCommand(request), state.CheckCommand(p.Command))
	}
	if state.Halted != "" {
		err = fmt.Errorf("%w: %s", fsm.ErrHalted, state.Halted)
	}
	if err != nil {
		return fsm.Response{Err: err}, refusal(kind, err)
	}
	if err := r.upload(ctx, parts); err != nil {
		return fsm.Response{}, fmt.Errorf("log %v: %w", kind, err)
	}
	request.Seen = r.opts.FSM.View().State().RequestsSeen()
	watch := r.opts.FSM.Watch(request.ID)
	defer watch.Stop()
	return r.retry(ctx, kind, true, func() (fsm.Response, error) { return r.send(ctx, request, watch) })
}

// upload puts the parts of a request into the log. They change nothing, so the outcome of the proposal is known if that fails.
func (r *Replica) upload(ctx context.Context, parts []*fsm.RequestPart) error {
	if len(parts) == 0 {
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(partsAtOnce)
	for _, part := range parts {
		g.Go(func() error {
			_, err := r.retry(ctx, part.Kind(), true, func() (fsm.Response, error) { return r.proposeHarmless(ctx, part) })
			return err
		})
	}
	err := g.Wait()
	if unknown, ok := errors.AsType[outcomeUnknown](err); ok {
		return unknown.error
	}
	return err
}

// send sends one copy of a request, and returns its result if this member has applied any copy.
func (r *Replica) send(ctx context.Context, request *fsm.Request, watch *fsm.Watch) (fsm.Response, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if r.opts.Forward != nil && !r.IsLeader() {
		go func() { // the log may bring the result while the leader's answer is lost
			select {
			case <-watch.Done():
				wait.For(ctx, answerGrace)
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	_, err := r.proposeHarmless(ctx, request)
	result, ok := watch.Result()
	switch {
	case ok && errors.Is(result.Err, fsm.ErrForgotten), !ok && err == nil:
		return fsm.Response{}, fsm.ErrForgotten
	case ok:
		return result, result.Err
	}
	return fsm.Response{}, err
}

// proposeHarmless proposes an entry that the state machine never refuses. A refusal then comes from a leader that has halted, or that has
// not applied the new feature level yet. It says nothing about the change in the entry.
func (r *Replica) proposeHarmless(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	_, err := r.ProposeOnce(ctx, c)
	return fsm.Response{}, err
}
