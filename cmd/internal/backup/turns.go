package backup

import (
	"context"
	"time"

	"github.com/rootd/rootd/snapshot/agent"
)

// longestWait is how long a slow copy can delay the archive of another one.
const longestWait = 30 * time.Second

// turns lets a member write one archive at a time. Each takes some 50 MiB, and all copies are due at the same moment.
type turns chan struct{}

func newTurns() turns { return make(turns, 1) }

// before returns a function that waits for its turn, and then calls freeze. The turn ends when the state is released.
func (t turns) before(freeze func(context.Context) (*agent.State, error)) func(context.Context) (*agent.State, error) {
	return func(ctx context.Context) (*agent.State, error) {
		select {
		case t <- struct{}{}:
		case <-time.After(longestWait):
			return freeze(ctx)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		state, err := freeze(ctx)
		if err != nil {
			<-t
			return nil, err
		}
		release := state.Release
		state.Release = func() { release(); <-t }
		return state, nil
	}
}
