package replica_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
)

// followers returns the members that do not lead.
func (s *sim) followers(of table.MemberID) (ids []table.MemberID) {
	leader := s.leader().id
	for id := table.MemberID(1); id <= of; id++ {
		if id != leader {
			ids = append(ids, id)
		}
	}
	return ids
}

// Four voters, of which one has just died, have a quorum without one more voter, but not without two.
func TestConcurrentDemotionsKeepTheQuorum(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(4)
		leader, others := s.leader(), s.followers(4)
		_ = s.stop(others[2])
		var errs [2]error
		var demoting sync.WaitGroup
		for i := range errs {
			s.vote(others[i], fsm.VoteStandby)
		}
		for i := range errs {
			demoting.Go(func() { errs[i] = leader.membership.Demote(t.Context(), fmt.Sprint(others[i])) })
		}
		demoting.Wait()
		if !errors.Is(errors.Join(errs[:]...), replica.ErrQuorum) || len(s.voters()) != 3 {
			t.Errorf("results %v, voters %v; want one refusal and three voters", errs, s.voters())
		}
		time.Sleep(time.Minute) // autopilot must not demote the second one either
		s.do(&fsm.Health{})
	})
}

func TestLeaderDoesNotDemoteItself(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(2)
		leader := s.leader()
		if err := leader.membership.Demote(t.Context(), fmt.Sprint(leader.id)); !errors.Is(err, replica.ErrNotLeader) {
			t.Errorf("got %v, want %v", err, replica.ErrNotLeader)
		}
	})
}

// Autopilot sees a removed member as a healthy non-voter until its next update.
func TestRemovedMemberGetsNoVote(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(2)
		leader, other := s.leader(), s.followers(2)[0]
		server := fmt.Sprint(other)
		s.vote(other, fsm.VoteStandby)
		s.until("it has no vote", time.Minute, func() bool { return !slices.Contains(s.voters(), server) })
		s.do(&fsm.MemberRemove{ID: other, Force: true})
		err := leader.membership.Promote(t.Context(), server)
		if !errors.Is(err, replica.ErrStandby) && !errors.Is(err, replica.ErrNoServer) || slices.Contains(s.voters(), server) {
			t.Errorf("promotion: %v; voters %v", err, s.voters())
		}
	})
}
