package replica_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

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

// Many small entries get a snapshot of a small state, but not one of a state that is larger than they are.
func TestSnapshotsFollowBytes(t *testing.T) {
	const kib, mib, gib = 1 << 10, 1 << 20, 1 << 30
	for name, c := range map[string]struct {
		state, entries, size uint64
		want                 bool
	}{
		"few entries":                  {mib, 8000, 200, false},
		"many entries":                 {mib, 9000, 200, true},
		"large entries":                {mib, 600, 128 * kib, true},
		"an hour beside a large state": {2 * gib, 130 * 3600, 200, false},
		"four hours":                   {2 * gib, 4 * 130 * 3600, 200, true},
		"large entries, a large state": {2 * gib, 9000, 128 * kib, false},
	} {
		if got := replica.IsSnapshotDue(c.state, c.entries, c.size); got != c.want {
			t.Errorf("%s: a snapshot is due: %t", name, got)
		}
	}
}

// narrowLine passes so many bytes a second.
type narrowLine struct {
	*raft.InmemTransport
	rate      int
	snapshots atomic.Int32
}

func (l *narrowLine) carry(bytes int) {
	time.Sleep(time.Duration(bytes) * time.Second / time.Duration(l.rate))
}

func (l *narrowLine) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	for _, entry := range args.Entries {
		l.carry(len(entry.Data))
	}
	return l.InmemTransport.AppendEntries(id, to, args, resp)
}

func (*narrowLine) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (l *narrowLine) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	l.snapshots.Add(1)
	l.carry(int(args.Size))
	return l.InmemTransport.InstallSnapshot(id, to, args, resp, data)
}

// The snapshot takes as long as one of 2 GB over 100 Mbit/s. Writes fill a quarter of the line, and the leader takes more snapshots.
func TestSlowMemberCatchesUpWithOneSnapshot(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const transfer, pause = 150 * time.Second, 200 * time.Millisecond
		first, second := connectedPair()
		line := &narrowLine{InmemTransport: first, rate: 2000}
		n := alone(t, t.TempDir(), func(o *replica.Options) { patient(o); o.Transport, o.SnapshotBytes = line, 1 })
		for batch, first := 0, uint64(1); first == 1; batch++ { // the state has 300 kB
			n.must(t, largeChange(batch%2))
			time.Sleep(time.Second)
			first, _ = n.Bounds()
		}

		late := open(t, t.TempDir(), "b", func(o *replica.Options) { patient(o); o.Transport = second }).run(t)
		if err := n.AddNonvoter(t.Context(), "b", "b"); err != nil {
			t.Fatal(err)
		}
		began, before := time.Now(), n.snapshotsTaken()
		for late.fsm.View().State().Index+1 < n.fsm.View().State().Index {
			if time.Since(began) > 4*transfer {
				t.Fatalf("the member has not caught up after %d snapshots", line.snapshots.Load())
			}
			n.must(t, newPeer(0))
			time.Sleep(pause)
		}
		if sent, taken := line.snapshots.Load(), n.snapshotsTaken()-before; sent != 1 || taken < 3 {
			t.Errorf("%d snapshots were sent and %d taken, want 1 and at least 3", sent, taken)
		}
		testenv.Eventually(t, "a short log", func() bool {
			first, last := n.Bounds()
			return last-first < uint64(transfer/pause)
		})
	})
}
