package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	clusterID = "07000000000000000000000000000000"
	lan       = vl2.NetworkID(0x8056c2e21c000001)
)

// rig is a log, a member that copies it, and a place for the copy. It lives in simulated time.
type rig struct {
	*testing.T
	random  *rand.Rand
	root    *vl1.SecretIdentity
	log     *fsm.FSM
	index   uint64
	history []recorded
	disk    *memory
	place   Place

	every, keepsHistory time.Duration
	leads               atomic.Bool
	shipper             *shipper
	stop                func()
}

// recorded is what people had decided from some time on.
type recorded struct {
	at        time.Time
	decisions string
}

func decisionsOf(s *fsm.State) string {
	return fmt.Sprintf("%x %x %v %s", s.Networks.AppendHash(nil), s.Records.Version(), s.Access.Rules, s.Settings.ExplicitValue("max_peers"))
}

func rootIdentity(t testing.TB, n int) *vl1.SecretIdentity {
	t.Helper()
	all, err := os.ReadFile("../../../transport/vl1/testdata/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	id, err := vl1.ParseSecretIdentity(strings.Fields(string(all))[n])
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// inRig runs a test with a member that is not started yet.
func inRig(t *testing.T, test func(*rig)) {
	t.Helper()
	t.Parallel()
	root := rootIdentity(t, 0)
	synctest.Test(t, func(t *testing.T) {
		log, err := fsm.New(fsm.Options{})
		if err != nil {
			t.Fatal(err)
		}
		disk := &memory{files: map[string][]byte{}}
		r := &rig{
			T: t, random: rand.New(rand.NewPCG(40, 1)), root: root, log: log, disk: disk, every: time.Hour, keepsHistory: day, stop: func() {},
			place: Place{&folder{disk, "archives/"}, &folder{disk, "changes/"}},
		}
		defer func() { r.stop() }()
		r.leads.Store(true)
		r.do(&fsm.Bootstrap{ID: [16]byte{7}, Name: "alice", Root: root.Identity, Created: 1})
		r.do(&fsm.MemberUp{ID: 1, Name: "m1"})
		r.do(&fsm.Set{Key: "feature_level", Value: fmt.Sprint(fsm.RecordsLevel)})
		r.do(&fsm.Network{Change: network.Change{Op: network.NetworkCreate, To: network.Network{ID: lan}}})
		test(r)
	})
}

func (r *rig) do(c fsm.Command) {
	r.Helper()
	entry, err := fsm.Encode(c)
	if err != nil {
		r.Fatal(err)
	}
	fsm.Stamp(entry, time.Now().UnixMilli())
	r.index++
	if response, _ := r.log.Apply(&raft.Log{Index: r.index, Type: raft.LogCommand, Data: entry}).(fsm.Response); response.Err != nil {
		r.Fatal(response.Err)
	}
	r.history = append(r.history, recorded{time.Now(), decisionsOf(r.log.View().State())})
}

func (r *rig) setRecord(value string) {
	r.Helper()
	r.do(&fsm.SetRecords{Edit: record.Edit{Changes: []record.Record{{Collection: "notes", Value: value}}}})
}

// change makes one random decision, and lets some time pass.
func (r *rig) change(pause time.Duration) {
	r.Helper()
	device, note := vl1.Address(1+r.random.IntN(30)), fmt.Sprint("n", r.index)
	switch r.random.IntN(5) {
	case 0:
		r.do(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: device, Verdict: fsm.AccessDeny, Note: note}}})
	case 1:
		r.do(&fsm.Set{Key: "max_peers", Value: fmt.Sprint(1000 + r.index)})
	default:
		to := network.Device{Network: lan, Address: device, Authorized: r.random.IntN(2) == 0, Name: note}
		r.do(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceName, To: to}}})
	}
	r.pass(pause)
}

// work makes n changes with random pauses.
func (r *rig) work(n int, longestPause time.Duration) {
	r.Helper()
	for range n {
		r.change(time.Millisecond + time.Duration(r.random.Int64N(int64(longestPause))).Truncate(time.Millisecond))
	}
}

func (*rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// start starts the member. It has nothing in memory.
func (r *rig) start() {
	s := &shipper{
		Place: r.place, journal: newJournal(), key: records.NewKey(r.root), cluster: clusterID, epoch: r.log.View().State().Cluster.Epoch.String(),
		history: r.keepsHistory, leads: r.leads.Load, log: slog.New(slog.DiscardHandler),
	}
	s.archiver = agent.New(agent.Options{
		Store: s.Archives, Cluster: clusterID, Every: r.every, Keep: agent.Keep{Last: 2}, Leads: s.leads, Spare: s.spare, State: r.freeze,
		Note: func(context.Context, *snapshot.Meta) error { return nil }, Now: time.Now, Logger: s.log,
	})
	feed := r.log.Follow()
	s.journal.take(feed)
	ctx, cancel := context.WithCancel(r.Context())
	var wg sync.WaitGroup
	wg.Go(func() { s.journal.follow(ctx, feed) })
	wg.Go(func() { s.run(ctx) })
	wg.Go(func() { s.tidy(ctx) })
	wg.Go(func() { _ = s.archiver.Run(ctx) })
	r.shipper, r.stop = s, func() { cancel(); wg.Wait(); feed.Stop() }
}

// kill ends the member so that nothing more reaches the store.
func (r *rig) kill() {
	r.disk.set(func() { r.disk.failure = errors.New("killed") })
	r.stop()
	r.disk.set(func() { r.disk.failure = nil })
}

func (r *rig) freeze(context.Context) (*agent.State, error) {
	frozen, err := r.log.Freeze()
	if err != nil {
		return nil, err
	}
	return &agent.State{Meta: snapshot.Describe(frozen), Write: frozen.Write, Release: frozen.Release}, nil
}

// load reads a moment from the files as they are now, whatever the store does to the member.
func (r *rig) load(at time.Time) (*Moment, error) {
	files := new(memory)
	r.disk.set(func() { files.files = maps.Clone(r.disk.files) })
	return r.loadFrom(Place{&folder{files, "archives/"}, &folder{files, "changes/"}}, at)
}

func (r *rig) loadFrom(p Place, at time.Time) (*Moment, error) {
	secrets := func(*snapshot.Archive) (snapshot.Secrets, error) { return snapshot.Secrets{Identity: r.root}, nil }
	return Load(r.Context(), Request{Place: p, At: at, Secrets: secrets, Note: func(string) {}})
}

// decisionsAt returns what the log had at a time.
func (r *rig) decisionsAt(at time.Time) (decisions string) {
	for _, h := range r.history {
		if !h.at.After(at) {
			decisions = h.decisions
		}
	}
	return decisions
}

// expect checks that a moment can be restored exactly. The zero time is the latest moment.
func (r *rig) expect(at time.Time) {
	r.Helper()
	m, err := r.load(at)
	if at.IsZero() {
		at = time.Now()
	}
	if err != nil {
		r.Fatalf("moment %v: %v", at, err)
	} else if decisionsOf(m.State()) != r.decisionsAt(at) {
		r.Fatalf("moment %v has the state of %v", at, ExactTime(m.State().Time))
	}
}

// expectTrue checks that the latest state in the copy is one that the log has had at its time, which it returns.
func (r *rig) expectTrue() time.Time {
	r.Helper()
	m, err := r.load(time.Time{})
	if gap, ok := errors.AsType[*Gap](err); ok {
		m = gap.Moment
	} else if err != nil {
		r.Fatal(err)
	}
	at := time.UnixMilli(m.State().Time)
	if decisionsOf(m.State()) != r.history[m.State().Index-1].decisions {
		r.Fatalf("the log never had the state that the copy has for %v", at)
	}
	return at
}

func (r *rig) momentAfter(first time.Time) time.Time {
	return first.Add(time.Duration(r.random.Int64N(int64(time.Since(first))))).Truncate(time.Millisecond)
}

// memory has the files of a store.
type memory struct {
	mu       sync.Mutex // guards all
	files    map[string][]byte
	failure  error
	hangs    bool
	latency  time.Duration
	room     int // bytes; 0: unlimited
	requests int
}

func (m *memory) set(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func (m *memory) names(prefix string) (names []string) {
	m.set(func() { names = slices.Sorted(maps.Keys(m.files)) })
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

func (m *memory) used() (size int) {
	for _, file := range m.files {
		size += len(file)
	}
	return size
}

// request runs one request after the latency. Its effect may come although the caller has given up.
func (m *memory) request(ctx context.Context, do func() error) (err error) {
	var hangs bool
	var latency time.Duration
	if m.set(func() { hangs, latency, m.requests = m.hangs, m.latency, m.requests+1 }); hangs {
		latency = time.Minute
	}
	select {
	case <-ctx.Done():
	case <-time.After(latency):
	}
	m.set(func() {
		if err = m.failure; hangs {
			err = os.ErrDeadlineExceeded
		} else if err == nil {
			err = do()
		}
	})
	return errors.Join(err, ctx.Err())
}

// folder is a store in a [memory].
type folder struct {
	*memory
	prefix string
}

func (f *folder) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	var file bytes.Buffer
	if err := write(&file); err != nil {
		return err
	}
	return f.request(ctx, func() error {
		if f.room != 0 && f.used()+file.Len() > f.room {
			return agent.ErrFull
		}
		f.files[f.prefix+name] = file.Bytes()
		return nil
	})
}

func (f *folder) Open(ctx context.Context, name string) (r io.ReadCloser, err error) {
	err = f.request(ctx, func() error {
		file, ok := f.files[f.prefix+name]
		if r = io.NopCloser(bytes.NewReader(file)); !ok {
			return fs.ErrNotExist
		}
		return nil
	})
	return r, err
}

func (f *folder) List(ctx context.Context) (all []agent.File, err error) {
	err = f.request(ctx, func() error {
		for name, file := range f.files {
			if name, ok := strings.CutPrefix(name, f.prefix); ok {
				all = append(all, agent.File{Name: name, Size: int64(len(file))})
			}
		}
		return nil
	})
	return all, err
}

func (f *folder) Remove(ctx context.Context, name string) error {
	return f.request(ctx, func() error { delete(f.files, f.prefix+name); return nil })
}

func (f *folder) String() string { return "memory" }
