package replica_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// Raft restarts six times while entries are in flight. Every entry must get an answer. TestMain detects leaked goroutines.
func TestRestartAnswersEveryEntry(t *testing.T) {
	n := alone(t, t.TempDir(), func(o *replica.Options) {
		o.Heartbeat, o.Election, o.LeaderLease = 0, 0, 0 // the lease depends on the number of servers
	})
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var applied atomic.Int64
	for i := range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				switch _, err := n.Apply(t.Context(), encode(newPeer(i))); { // t's context does not end
				case err == nil:
					applied.Add(1)
				case !errors.Is(err, replica.ErrNotRunning) && !errors.Is(err, replica.ErrNotLeader):
					t.Error(err)
				}
			}
		})
	}
	for i := range uint64(6) {
		testenv.Eventually(t, "a server is added or removed", func() bool {
			if i%2 == 0 {
				return n.AddNonvoter(t.Context(), "b", "b") == nil
			}
			return n.Remove(t.Context(), "b") == nil
		})
		testenv.Eventually(t, "raft restarts", func() bool { return n.Stats().Restarts > i })
	}
	cancel()
	writers.Wait()
	if applied.Load() == 0 {
		t.Error("no entry was applied")
	}
}

// busyBounds is a store that calls a hook right after each read of the first or last index.
type busyBounds struct {
	replica.Store
	then atomic.Pointer[func()]
}

func (s *busyBounds) FirstIndex() (uint64, error) { return s.read(s.Store.FirstIndex) }
func (s *busyBounds) LastIndex() (uint64, error)  { return s.read(s.Store.LastIndex) }

func (s *busyBounds) read(f func() (uint64, error)) (uint64, error) {
	i, err := f()
	if then := s.then.Load(); then != nil {
		(*then)()
	}
	return i, err
}

// An entry appended during compaction must count as part of the log. Otherwise Raft overwrites it after a restart.
func TestAppendWhileTheLogIsCompacted(t *testing.T) {
	store := new(busyBounds)
	n := alone(t, t.TempDir(), func(o *replica.Options) {
		o.WrapStore(func(s replica.Store) replica.Store { store.Store = s; return store })
	})
	for i := range 10 {
		n.must(t, newPeer(i))
	}
	appended := 0
	then := func() { appended++; n.must(t, newPeer(10+appended)) }
	store.then.Store(&then)
	if err := n.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	store.then.Store(nil)
	first, last := n.Bounds()
	if onDisk, err := store.LastIndex(); err != nil || last != onDisk || appended == 0 {
		t.Errorf("the log ends at %d, on the disk at %d, %v; %d entries appended", last, onDisk, err, appended)
	}
	if onDisk, err := store.FirstIndex(); err != nil || first != onDisk || first < 10 {
		t.Errorf("the log begins at %d, on the disk at %d, %v", first, onDisk, err)
	}
}

// A long log is compacted in parts, so that entries need not wait until all of it is deleted.
func TestEntriesWhileALongLogIsCompacted(t *testing.T) {
	disk := new(badDisk)
	n := alone(t, t.TempDir(), disk.put)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for k := range 500 {
				n.must(t, newPeer(i*500+k))
			}
		})
	}
	wg.Wait()
	disk.deleted.Store(0)
	if err := n.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if first, _ := n.Bounds(); first != 0 && first < 4000 {
		t.Errorf("the log begins at %d", first)
	}
	if most := disk.deleted.Load(); most == 0 || most > 1000 {
		t.Errorf("%d entries were deleted at once", most)
	}
}

// lostHost is a transport to a host that has vanished: messages get no answer.
type lostHost struct {
	*raft.InmemTransport
	lost atomic.Pointer[raft.ServerID]
	end  <-chan struct{} // closed when the test ends
}

const noAnswer = 10 * time.Second // Raft's transport waits that long

func (l *lostHost) is(id raft.ServerID) bool { p := l.lost.Load(); return p != nil && *p == id }

func (l *lostHost) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if l.is(id) {
		return errors.New("no answer")
	}
	return l.InmemTransport.AppendEntries(id, to, args, resp)
}

func (l *lostHost) TimeoutNow(id raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if l.is(id) {
		select {
		case <-time.After(noAnswer):
		case <-l.end:
		}
		return errors.New("no answer")
	}
	return l.InmemTransport.TimeoutNow(id, to, args, resp)
}

// A leadership transfer to a vanished voter goes to another one, and does not hold up entries.
func TestTransferToAVanishedVoter(t *testing.T) {
	trs := map[string]*lostHost{}
	nodes, _ := three(t, func(id string, o *replica.Options) {
		trs[id] = &lostHost{InmemTransport: o.Transport.(*raft.InmemTransport), end: t.Context().Done()}
		o.Transport = trs[id]
	})
	var lead *node
	testenv.Eventually(t, "committed", func() bool {
		lead = leaderOf(t, nodes)
		_, err := lead.Apply(t.Context(), encode(bootstrap()))
		return err == nil || errors.Is(err, fsm.ErrBootstrapped)
	})
	gone := raft.ServerID("a")
	if lead.id == "a" {
		gone = "b"
	}
	trs[lead.id].lost.Store(&gone)
	ctx, cancel := context.WithCancel(t.Context())
	var worst time.Duration
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			began := time.Now()
			_, _ = lead.Apply(t.Context(), encode(newPeer(i))) // refused at once when another voter leads
			worst = max(worst, time.Since(began))
		}
	})
	began := time.Now()
	to, err := lead.TransferLeadership(t.Context(), string(gone))
	took := time.Since(began)
	cancel()
	writer.Wait()
	if err != nil || to == "" || to == string(gone) || took > noAnswer/2 || worst > noAnswer/2 {
		t.Errorf("to %q after %v, %v; an entry took %v", to, took, err, worst)
	}
}

// The gauges of a leader are reset when it stops leading.
func TestGaugesOfAFormerLeader(t *testing.T) {
	sink := metrics.NewInmemSink(time.Hour, time.Hour)
	conf := metrics.DefaultConfig("")
	conf.EnableHostname, conf.EnableRuntimeMetrics = false, false
	if _, err := metrics.NewGlobal(conf, sink); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = metrics.NewGlobal(conf, &metrics.BlackholeSink{}) })
	peers := func() float32 {
		all := sink.Data()
		last := all[len(all)-1]
		last.RLock()
		defer last.RUnlock()
		return last.Gauges["raft.peers"].Value
	}
	n := alone(t, t.TempDir(), nil)
	testenv.Eventually(t, "raft counts its peers", func() bool { return peers() == 1 })
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	if got := peers(); got != 0 {
		t.Errorf("after the stop it reports %v peers", got)
	}
}
