package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm/replica"
)

// A round outlives its callers, but not the log.
func TestRoundsEndWithTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds syncRounds
		noQuorum := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		running, _ := rounds.join(t.Context(), noQuorum)
		synctest.Wait()
		waiting, _ := rounds.join(t.Context(), noQuorum)
		began := time.Now()
		rounds.stop()
		if took := time.Since(began); took > 0 || running.err == nil || waiting.err == nil {
			t.Errorf("after %v the rounds ended with %v and %v, want errors at once", took, running.err, waiting.err)
		}
		late, _ := rounds.join(t.Context(), noQuorum)
		if <-late.done; !errors.Is(late.err, replica.ErrNotRunning) {
			t.Errorf("a round after the stop: %v", late.err)
		}
	})
}
