package replica_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/scripts/testenv"
)

// failTwoTransfers holds a message from a to b, so that two transfers of the leadership to b fail.
func failTwoTransfers(t *testing.T, s *switchboard, stuck *trap) {
	t.Helper()
	s.set(func(_, to string, message any) error {
		if _, isOrder := message.(*raft.TimeoutNowRequest); isOrder && to == "c" {
			return errCut
		}
		if to == "b" && !isHeartbeat(message) {
			stuck.pass()
		}
		return nil
	})
	stuck.set()
	testenv.Eventually(t, "a message is stuck", stuck.sprung)
	s.nodes["a"].must(t, newPeer(1))
	for range 2 {
		if to, err := s.nodes["a"].TransferLeadership(t.Context(), "b"); err == nil {
			t.Fatalf("%s took over", to)
		}
	}
}

// The term ends while transfers wait for a successor that lags. Later the member leads again (hashicorp/raft#696).
func TestLeadsAgainAfterInterruptedTransfers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s, stuck := newSwitchboard(t, nil), newTrap()
		defer stuck.release()
		failTwoTransfers(t, s, stuck)
		s.set(isolate("a"))
		s.successor(t).must(t, newPeer(2))
		s.set(openLines)
		stuck.release()
		s.lead(t, "a")
		s.nodes["a"].must(t, newPeer(3))
	})
}

func TestTransferToASuccessorThatHasCaughtUp(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s, stuck := newSwitchboard(t, nil), newTrap()
		defer stuck.release()
		failTwoTransfers(t, s, stuck)
		stuck.release()
		time.Sleep(time.Second) // a round of replication takes 10 to 20 ms
		if to, err := s.nodes["a"].TransferLeadership(t.Context(), "b"); to != "b" {
			t.Errorf("%q leads: %v", to, err)
		}
	})
}
