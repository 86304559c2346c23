package fsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

// alreadyChanged is closed.
var alreadyChanged = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Changed returns a channel that is closed when the view has another state than seen.
func (v *View) Changed(seen *State) <-chan struct{} {
	next := v.published.Next()
	if v.State() != seen {
		return alreadyChanged
	}
	return next
}

// Poll is the pause of a loop that follows the view, and has last seen the given state. The loop notices a change within period, runs
// no more often than that, and only once a second while nothing changes. Poll returns false if ctx ended.
func (v *View) Poll(ctx context.Context, seen *State, period time.Duration) bool {
	return wait.TickAfter(ctx, v.Changed(seen), period)
}

// LastChange returns an index after which the log has had only [Health] entries. It stands still while the cluster is idle.
func (v *View) LastChange() uint64 { return v.lastChange.Load() }

func isHealthEntry(l *raft.Log) bool {
	return l.Type == raft.LogCommand && len(l.Data) >= entryHeader && Kind(l.Data[1]) == KindHealth
}
