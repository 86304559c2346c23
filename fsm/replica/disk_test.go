package replica_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// badDisk is a store whose writes can be made to fail or hang.
type badDisk struct {
	replica.Store
	mu   sync.Mutex
	err  error         // returned by writes; guarded by mu
	hang chan struct{} // if not nil, writes block until it is closed; guarded by mu

	deleted atomic.Uint64 // the most entries that one transaction has deleted
}

// put installs the disk in a replica's options.
func (d *badDisk) put(o *replica.Options) {
	o.WrapStore(func(s replica.Store) replica.Store { d.Store = s; return d })
}

func (d *badDisk) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
}

// freeze makes writes hang until the function that it returns is called.
func (d *badDisk) freeze() (thaw func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	hang := make(chan struct{})
	d.hang = hang
	return sync.OnceFunc(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.hang = nil
		close(hang)
	})
}

func (d *badDisk) write(f func() error) error {
	d.mu.Lock()
	hang, err := d.hang, d.err
	d.mu.Unlock()
	if hang != nil {
		<-hang
	}
	if err != nil {
		return err
	}
	return f()
}

func (d *badDisk) StoreLogs(logs []*raft.Log) error {
	return d.write(func() error { return d.Store.StoreLogs(logs) })
}

func (d *badDisk) Set(key, val []byte) error {
	return d.write(func() error { return d.Store.Set(key, val) })
}

func (d *badDisk) DeleteRange(from, to uint64) error {
	d.deleted.Store(max(d.deleted.Load(), to-from+1))
	return d.write(func() error { return d.Store.DeleteRange(from, to) })
}

// The disk of a single member is full for an hour. The member holds no elections, logs only a few lines, and refuses entries with the
// reason. It recovers when space is free again.
func TestFullDiskOfASingleMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the log's epoch
		disk := new(badDisk)
		n := alone(t, t.TempDir(), disk.put)
		term, lines := n.Stats().Term, strings.Count(n.log.String(), "\n")
		disk.fail(syscall.ENOSPC)
		began := time.Now()
		for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(time.Minute) {
			if _, err := n.Apply(t.Context(), encode(newPeer(1))); !errors.Is(err, replica.ErrDisk) {
				t.Fatalf("an entry on a full disk: %v", err)
			}
		}
		if took := time.Since(began); took > time.Hour+time.Minute {
			t.Errorf("entries were not refused at once: %s in total", took)
		}
		if s := n.Stats(); s.Term != term || !errors.Is(s.Trouble, syscall.ENOSPC) || !n.Stats().Running {
			t.Errorf("term %d, was %d; trouble %v", s.Term, term, s.Trouble)
		}
		if got := strings.Count(n.log.String(), "\n") - lines; got < 1 || got > 7 {
			t.Errorf("%d log lines in an hour", got)
		}
		disk.fail(nil)
		time.Sleep(5 * time.Second)
		n.must(t, newPeer(2))
		if s := n.Stats(); s.Trouble != nil || s.Term != term {
			t.Errorf("after the disk recovered: %+v", s)
		}
	})
}

// When the leader's disk hangs, another member takes over. The old leader recognizes the new one, and catches up when its disk recovers.
func TestHangingDiskOfALeader(t *testing.T) {
	disks := map[string]*badDisk{}
	nodes, _ := three(t, func(id string, o *replica.Options) {
		o.DiskLimit = time.Second
		disks[id] = new(badDisk)
		disks[id].put(o)
	})
	testenv.Eventually(t, "committed", func() bool {
		_, err := leaderOf(t, nodes).Apply(t.Context(), encode(bootstrap()))
		return err == nil || errors.Is(err, fsm.ErrBootstrapped)
	})
	old := leaderOf(t, nodes)
	thaw := disks[old.id].freeze()
	defer thaw()
	if _, err := old.Apply(t.Context(), encode(newPeer(1))); !errors.Is(err, replica.ErrNotLeader) || !errors.Is(err, replica.ErrDisk) {
		t.Errorf("entry under way when the disk hung: %v", err)
	}
	others := map[string]*node{}
	for id, n := range nodes {
		if id != old.id {
			others[id] = n
		}
	}
	testenv.Eventually(t, "another leader commits", func() bool {
		_, err := leaderOf(t, others).Apply(t.Context(), encode(newPeer(2)))
		return err == nil
	})
	testenv.Eventually(t, "the old leader knows the new one", func() bool {
		id, _ := old.Leader()
		return id == leaderOf(t, others).id
	})
	if old.IsLeader() || !old.Stats().Running {
		t.Errorf("old leader: leads %v, runs %v", old.IsLeader(), old.Stats().Running)
	}
	thaw()
	testenv.Eventually(t, "equal states", func() bool { return old.knows(2) && old.fsm.Hash() == leaderOf(t, others).fsm.Hash() })
	testenv.Eventually(t, "no trouble", func() bool { return old.Trouble() == nil })
}

// A replica stops within seconds although a write hangs.
func TestStopWithAHangingDisk(t *testing.T) {
	disk := new(badDisk)
	n := alone(t, t.TempDir(), disk.put)
	thaw := disk.freeze()
	defer thaw()
	waiting := make(chan error)
	go func() { _, err := n.Apply(t.Context(), encode(newPeer(1))); waiting <- err }()
	testenv.Eventually(t, "a write hangs", func() bool { return n.Stats().PendingWrite > 0 })
	began := time.Now()
	if err := n.stop(); !errors.Is(err, replica.ErrDisk) {
		t.Errorf("Run: %v", err)
	}
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("stopped after %s", took)
	}
	if err := n.Close(); err != nil { // must not hang either
		t.Error(err)
	}
	n.stop = func() error { return nil }
	thaw()
	if err := <-waiting; !errors.Is(err, replica.ErrNotRunning) && !errors.Is(err, replica.ErrNotLeader) {
		t.Errorf("entry under way: %v", err)
	}
}

// Temporary files of a snapshot are removed, both after a failed write and after a crash.
func TestHalfASnapshot(t *testing.T) {
	dir := t.TempDir()
	crashed := filepath.Join(dir, "snapshots", "2-7-1700000000000.tmp")
	if err := os.MkdirAll(crashed, 0o700); err != nil {
		t.Fatal(err)
	}
	n := alone(t, dir, nil)
	if _, err := os.Stat(crashed); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after a start: %v", err)
	}
	n.must(t, newPeer(1))
	// The snapshot cannot be renamed, because its target directory already exists.
	store, err := replica.OpenSnapshots(&replica.Options{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	sink, err := store.Create(1, 9, 2, raft.Configuration{}, 1, transport("a"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "snapshots", sink.ID(), "meta.json", "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err == nil {
		t.Error("Close succeeded although the target directory exists")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*.tmp")); len(left) > 0 {
		t.Errorf("after a failure: %v", left)
	}
}

// When a snapshot fails on a full disk, the older retained snapshot is deleted. The log no longer reaches back to it anyway.
func TestNoRoomForASnapshot(t *testing.T) {
	n := alone(t, t.TempDir(), nil)
	for i := range 3 {
		n.must(t, newPeer(i))
		if err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	store, err := replica.OpenSnapshots(&replica.Options{Dir: n.Dir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	before, err := store.List()
	if err != nil || len(before) != 2 {
		t.Fatalf("%d snapshots, %v", len(before), err)
	}
	store.Failed(syscall.ENOSPC)
	if after, err := store.List(); err != nil || len(after) != 1 || after[0].ID != before[0].ID {
		t.Errorf("%d snapshots, %v; want the newest one", len(after), err)
	}
}

// three runs three voters until the test ends. The channels deliver the results of Run.
func three(t *testing.T, change func(id string, o *replica.Options)) (map[string]*node, map[string]chan error) {
	t.Helper()
	ids := []string{"a", "b", "c"}
	trs := map[string]*raft.InmemTransport{}
	var servers []raft.Server
	for _, id := range ids {
		trs[id] = transport(id)
		servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	nodes, ends := map[string]*node{}, map[string]chan error{}
	for _, id := range ids {
		for _, other := range ids {
			if other != id {
				trs[id].Connect(raft.ServerAddress(other), trs[other])
			}
		}
		n := &node{fsm: newFSM(t), id: id}
		o := options(t.TempDir(), id, trs[id], n.fsm)
		o.Logger = slog.New(slog.NewTextHandler(&n.log, nil))
		o.Voters, o.Bootstrap = servers, true
		patient(&o)
		change(id, &o)
		r, err := replica.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		end := make(chan error, 1)
		n.Replica, nodes[id], ends[id] = r, n, end
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() { defer close(ended); end <- n.Run(ctx) }()
		t.Cleanup(func() {
			cancel()
			<-ended
			if t.Failed() {
				t.Logf("log of %s:\n%s", id, n.log.String())
			}
		})
	}
	return nodes, ends
}
