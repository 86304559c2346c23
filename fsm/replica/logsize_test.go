package replica_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// largeChange returns a command that creates or changes a thousand peers. Each batch has its own peers.
func largeChange(batch int) fsm.Changes {
	changes := make(fsm.Changes, fsm.MaxChanges)
	for i := range changes {
		changes[i] = fsm.Change{Address: address(batch*fsm.MaxChanges + i), HasKey: true}
	}
	return changes
}

// logBytes returns the size of a log of large changes.
func (n *node) logBytes() int {
	first, last := n.Bounds()
	return int(last+1-first) * len(encode(largeChange(0)))
}

func (n *node) snapshotsTaken() int { return strings.Count(n.log.String(), "snapshot complete up to") }

const smallLimit = 1 << 20

func withSmallLimit(o *replica.Options) { o.SnapshotBytes = smallLimit }

// Few but large entries change a small state. Neither the log nor its file grows with them.
func TestLogIsLimitedByBytes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		n := alone(t, dir, withSmallLimit)
		entry := largeChange(0)
		for range 12 * smallLimit / len(encode(entry)) {
			n.must(t, entry)
			time.Sleep(500 * time.Millisecond)
			if size := n.logBytes(); size > 3*smallLimit {
				t.Fatalf("the log has %d bytes", size)
			}
		}
		if size := n.logBytes(); size < smallLimit {
			t.Errorf("only %d bytes are left for members that lag", size)
		}
		if file, err := os.Stat(filepath.Join(dir, "raft.db")); err != nil || file.Size() > 8*smallLimit {
			t.Errorf("raft.db: %+v, %v", file, err)
		}
		if again := open(t, copyDir(t, dir), "a", nil); again.fsm.Hash() != n.fsm.Hash() {
			t.Error("the state differs after a crash")
		}
	})
}

// The entries from before a start count, too.
func TestLongLogIsCompactedAfterAStart(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		n := alone(t, dir, nil)
		for n.logBytes() < 4*smallLimit {
			n.must(t, largeChange(0))
		}
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		n = alone(t, dir, withSmallLimit)
		testenv.Eventually(t, "a short log", func() bool { return n.logBytes() < 2*smallLimit })
	})
}

// The state is several times the limit. Snapshots do not write more than the log does.
func TestLargeStateCausesFewSnapshots(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const limit, batches, entries = smallLimit / 4, 15, 90
		n := alone(t, t.TempDir(), func(o *replica.Options) { o.SnapshotBytes = limit })
		for batch := range batches {
			n.must(t, largeChange(batch))
		}
		testenv.Eventually(t, "a snapshot", func() bool { return n.snapshotsTaken() == 1 })
		for range entries {
			n.must(t, largeChange(0))
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		if taken := n.snapshotsTaken() - 1; taken < 1 || taken > entries/batches {
			t.Errorf("%d snapshots for entries that write the state %d times", taken, entries/batches)
		}
	})
}

// The state machine refuses snapshots during a restore. That is no reason for an error in the member's log.
func TestNoSnapshotIsTriedDuringARestore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		n := alone(t, t.TempDir(), func(o *replica.Options) { o.SnapshotBytes = 1 })
		n.must(t, &fsm.Restore{ID: fsm.RestoreID{1}, Step: fsm.RestoreBegin, Peers: 1})
		time.Sleep(5 * time.Second)
		if strings.Contains(n.log.String(), "take snapshot") {
			t.Error("a snapshot was tried")
		}
	})
}
