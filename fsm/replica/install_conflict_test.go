package replica_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

const firstStalePeer = 100

// diverge leaves a with entries that are not committed. Its successor has five others and a no-op, and only in a snapshot.
func diverge(t *testing.T, s *switchboard, stale int) (successor *node) {
	t.Helper()
	s.set(isolate("a"))
	var writers sync.WaitGroup
	for i := range stale {
		writers.Go(func() { _, _ = s.nodes["a"].Apply(t.Context(), encode(newPeer(firstStalePeer+i))) })
	}
	writers.Wait()
	successor = s.successor(t)
	for i := range 5 {
		successor.must(t, newPeer(i))
	}
	if err := successor.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	return successor
}

// A former leader gets a snapshot. Its own entries end before the snapshot, with it, or after it (hashicorp/raft#697).
func TestSnapshotOverAConflictingLog(t *testing.T) {
	for _, stale := range []int{2, 6, 20} {
		t.Run(fmt.Sprint(stale), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				s := newSwitchboard(t, nil)
				old, successor := s.nodes["a"], diverge(t, s, stale)
				var snapshots atomic.Int32
				s.set(func(_, to string, message any) error {
					_, isSnapshot := message.(*raft.InstallSnapshotRequest)
					if isSnapshot && to == "a" && snapshots.Add(1) > 1 {
						return errCut // a loop without pauses would stop the virtual time
					}
					return nil
				})
				successor.must(t, newPeer(5))
				testenv.Eventually(t, "the entry after the snapshot", func() bool { return old.knows(5) })
				if snapshots.Load() != 1 || old.fsm.Hash() != successor.fsm.Hash() {
					t.Errorf("%d snapshots were sent, or the states differ", snapshots.Load())
				}
				first, last := old.Bounds()
				if want := successor.Stats(); first != want.SnapshotIndex+1 || last != want.LastIndex {
					t.Errorf("the log has the entries %d to %d, want %d to %d", first, last, want.SnapshotIndex+1, want.LastIndex)
				}
			})
		})
	}
}

// A member crashes when it has stored the snapshot, but not yet deleted its stale entries.
func TestCrashBeforeStaleEntriesAreDeleted(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		deletion := newTrap()
		defer deletion.release()
		s := newSwitchboard(t, func(id string, o *replica.Options) {
			if id == "a" {
				watchedStore{beforeDelete: deletion.pass}.put(o)
			}
		})
		successor := diverge(t, s, 20)
		deletion.set()
		s.set(openLines)
		testenv.Eventually(t, "the deletion", deletion.sprung)
		synctest.Wait()
		restarted := open(t, copyDir(t, s.nodes["a"].Dir()), "a", nil)
		if restarted.fsm.Hash() != successor.fsm.Hash() {
			t.Error("the state differs from the leader's")
		}
		first, _ := restarted.Bounds()
		if snapshot := successor.Stats().SnapshotIndex; first != snapshot+1 {
			t.Errorf("the log begins at %d, and the snapshot ends at %d", first, snapshot)
		}
	})
}
