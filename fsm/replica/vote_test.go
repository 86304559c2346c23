package replica_test

import (
	"sync/atomic"
	"testing"
)

// A member crashes before each write of a vote. It has voted for b earlier, but b now lacks an entry (hashicorp/raft#746).
func TestCrashDuringAVote(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		var voting atomic.Bool
		var crashed []string
		crash := func() {
			if voting.Load() {
				crashed = append(crashed, copyDir(t, dir))
			}
		}
		p := newPuppet(t, dir, watchedStore{beforeSet: crash}.put)
		if !p.grantsVote("b", 5, 1) || !p.acceptsEntry("c", 6) {
			t.Fatal("the vote or the entry was refused")
		}
		voting.Store(true)
		if !p.grantsVote("c", 7, 6) || len(crashed) < 3 {
			t.Fatalf("no vote for c, or only %d writes", len(crashed))
		}
		voting.Store(false)
		for i, image := range crashed {
			if newPuppet(t, image, nil).grantsVote("b", 7, 1) {
				t.Errorf("after a crash before write %d: a vote for a candidate that lacks an entry", i+1)
			}
		}
		restarted := newPuppet(t, copyDir(t, dir), nil)
		if restarted.grantsVote("b", 7, 6) || !restarted.grantsVote("c", 7, 6) {
			t.Error("a vote that was answered is lost after a crash")
		}
	})
}
