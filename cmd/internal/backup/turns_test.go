package backup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/snapshot/agent"
)

func TestArchivesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := newTurns()
		failing := turns.before(func(context.Context) (*agent.State, error) { return nil, errors.New("no leader") })
		freeze := turns.before(func(context.Context) (*agent.State, error) { return &agent.State{Release: func() {}}, nil })
		waits := func(why string, want time.Duration) *agent.State {
			t.Helper()
			began := time.Now()
			state, err := freeze(t.Context())
			if err != nil || time.Since(began) != want {
				t.Fatalf("%s: waited %v, want %v: %v", why, time.Since(began), want, err)
			}
			return state
		}
		if _, err := failing(t.Context()); err == nil {
			t.Fatal("the error is lost")
		}
		time.AfterFunc(time.Second, waits("after a failure", 0).Release)
		hanging := waits("after another archive", time.Second)
		waits("beside a store that hangs", longestWait).Release()
		hanging.Release()
		waits("alone", 0).Release()
	})
}
