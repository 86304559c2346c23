package replica_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
)

// The network of a sim has no delay. So any virtual time that passes is a timeout or a poll.
func TestCommitsReachAllMembersWithoutATimeout(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(3)
		s.vote(3, fsm.VoteStandby)
		s.until("member 3 does not vote", time.Minute, func() bool { return len(s.voters()) == 2 })
		time.Sleep(time.Minute) // until no member restarts Raft for a new timing
		appliedAtOnce := func(what string, index uint64, limit time.Duration) {
			t.Helper()
			for _, m := range s.members {
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				if err := m.WaitApplied(ctx, index); err != nil || time.Since(began) > limit {
					t.Errorf("WaitApplied for %s at member %d: %v after %s, want nil within %s", what, m.id, err, time.Since(began), limit)
				}
				cancel()
			}
		}
		leader := s.leader()
		for i := range 20 {
			appliedAtOnce("a command", s.do(newPeer(i)).Index, 0)
		}
		if err := leader.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		appliedAtOnce("a barrier", leader.Stats().CommitIndex, 0)

		noop := leader.Stats().LastIndex + 1
		if _, err := leader.TransferLeadership(t.Context(), fmt.Sprint(3-leader.id)); err != nil {
			t.Fatal(err)
		}
		appliedAtOnce("the no-op of a new leader", noop, time.Millisecond)
	})
}

func TestEntryWithoutAQuorumIsNotApplied(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(5)
		time.Sleep(time.Minute)
		leader := s.leader()
		follower := s.running(fmt.Sprint(leader.id%5 + 1))
		for _, m := range s.members {
			if m != leader && m != follower {
				s.link(leader, m, false)
				s.link(follower, m, false)
			}
		}
		time.Sleep(300 * time.Millisecond) // a pipeline breaks with its next message
		index := leader.Stats().LastIndex + 1
		go func() { _, _ = leader.Apply(t.Context(), encode(newPeer(1))) }()
		synctest.Wait()
		if got := follower.Stats().LastIndex; got != index {
			t.Fatalf("the log of the follower ends at %d, want %d", got, index)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := follower.WaitApplied(ctx, index); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("WaitApplied(%d) = %v, want a timeout", index, err)
		}
	})
}
