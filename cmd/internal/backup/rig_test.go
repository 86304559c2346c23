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
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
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
	logging sync.Mutex // guards index and history: the member writes to the log, too
	index   uint64
	history []recorded
	name    string
	kind    string
	seal    snapshot.Seal
	ca      *pki.Authority // of the cluster
	lacksCA bool           // the member does not have its key
	forgets bool           // history stays empty
	notes   bool           // archives are recorded in the log
	disk    *memory
	place   Place

	every   time.Duration
	leads   atomic.Bool
	running atomic.Pointer[copier]
	stop    func()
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
	inBubble(t, rootIdentity(t, 0), test)
}

func inBubble(t *testing.T, root *vl1.SecretIdentity, test func(*rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		log, err := fsm.New(fsm.Options{})
		if err != nil {
			t.Fatal(err)
		}
		disk := &memory{files: map[string][]byte{}}
		r := &rig{
			T: t, random: rand.New(rand.NewPCG(40, 1)), root: root, log: log, disk: disk, every: time.Hour, stop: func() {},
			place: Place{&folder{disk, "archives/"}, &folder{disk, "changes/"}}, name: "m1", kind: admin.CopyStore,
		}
		defer func() { r.stop() }()
		r.leads.Store(true)
		r.do(&fsm.Bootstrap{ID: [16]byte{7}, Name: "alice", Root: root.Identity, Created: 1})
		r.do(&fsm.MemberUp{ID: 1, Name: "m1"})
		r.do(&fsm.Set{Key: "feature_level", Value: fmt.Sprint(fsm.RecordsLevel)})
		r.do(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
		r.setPolicy(func(p *Policy) { p.History, p.Seal = day, new(false) })
		test(r)
	})
}

func (r *rig) do(c fsm.Command) {
	r.Helper()
	r.logging.Lock()
	defer r.logging.Unlock()
	entry, err := fsm.Encode(c)
	if err != nil {
		r.Fatal(err)
	}
	fsm.Stamp(entry, time.Now().UnixMilli())
	r.index++
	if response, _ := r.log.Apply(&raft.Log{Index: r.index, Type: raft.LogCommand, Data: entry}).(fsm.Response); response.Err != nil {
		r.Fatal(response.Err)
	}
	if !r.forgets {
		r.history = append(r.history, recorded{time.Now(), decisionsOf(r.log.View().State())})
	}
}

func (r *rig) state() *fsm.State        { return r.log.View().State() }
func (*rig) now() time.Time             { return time.Now() }
func (r *rig) isLeader() bool           { return r.leads.Load() }
func (*rig) sync(context.Context) error { return nil }
func (*rig) wrongStateUntil() time.Time { return time.Time{} }

func (r *rig) authority() string {
	if r.ca == nil {
		return ""
	}
	return r.ca.Fingerprint().String()
}

func (r *rig) machine() string { return r.name }

func (r *rig) edit(_ context.Context, _ string, decide func(*records.Tx) error) error {
	tx := records.Begin(r.state())
	if err := decide(tx); err != nil {
		return err
	}
	commands, err := tx.Commands()
	if err == nil && len(commands) > 0 {
		r.do(&fsm.Batch{Commands: commands})
	}
	return err
}

func (r *rig) setPolicy(change func(*Policy)) {
	r.Helper()
	if err := r.edit(r.Context(), "", func(tx *records.Tx) error {
		p := policyIn(tx)
		change(&p)
		records.Backups.Put(tx, p.record())
		return nil
	}); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) copier() *copier { return r.running.Load() }

// status returns the warnings of rootctl backup status.
func (r *rig) status() []string {
	return verdict(r.state(), []admin.BackupCopy{r.copier().checkNow(r.Context())})
}

// reported returns what the member says by itself, as to a webhook.
func (r *rig) reported() []string {
	return problem.Texts(failures(r.state(), []admin.BackupCopy{r.copier().report()}, lateAfter))
}

func (r *rig) pieces() []string {
	return slices.DeleteFunc(r.disk.names("changes/"), func(name string) bool { return !strings.HasSuffix(name, ".changes") })
}

func (r *rig) setRecord(value string) {
	r.Helper()
	r.do(&fsm.SetRecords{Changes: []record.Record{{Collection: "notes", Value: value}}})
}

// change makes one random decision, and lets some time pass.
func (r *rig) change(pause time.Duration) {
	r.Helper()
	device, note := vl1.Address(1+r.random.IntN(30)), fmt.Sprint("n", r.random.Uint32())
	switch r.random.IntN(5) {
	case 0:
		r.do(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: device, Verdict: fsm.AccessDeny, Note: note}}})
	case 1:
		r.do(&fsm.Set{Key: "max_peers", Value: fmt.Sprint(1000 + r.random.IntN(1e6))})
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

// start starts the member. It has nothing in memory. Like the service, it replaces its copier when a new history begins.
func (r *rig) start() {
	feed := r.log.Follow()
	journal, log := newJournal(feed), slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(r.Context())
	secrets := snapshot.Secrets{Identity: r.root}
	if !r.lacksCA {
		secrets.Authority = r.ca
	}
	begin := func() {
		c := newCopier(copyOptions{
			kind: r.kind, label: "the store", place: r.place, seal: r.seal, pace: metered, line: lineOf(r.state()), member: r, journal: journal,
			key: records.NewKey(r.root), log: log,
			agent: agent.Options{
				Cluster: clusterID, Every: r.every, Keep: agent.Keep{Last: 2}, State: r.freeze, Note: r.note, Now: time.Now, Logger: log,
				Secrets: secrets, Seal: r.seal,
			},
		})
		r.running.Store(c)
		c.start(ctx)
	}
	begin()
	var wg sync.WaitGroup
	wg.Go(func() { journal.follow(ctx) })
	wg.Go(func() {
		for wait.For(ctx, 4*planEvery) {
			if c := r.copier(); c.line.name() != HistoryOf(r.state()) {
				c.stop()
				begin()
			}
		}
		r.copier().stop()
	})
	r.stop = func() { cancel(); wg.Wait(); feed.Stop() }
}

func (r *rig) note(_ context.Context, m *snapshot.Meta) error {
	if r.notes {
		r.do(&fsm.Backup{Index: m.Index, Taken: m.Created.UnixMilli(), Where: "store"})
	}
	return nil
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
	return r.loadFrom(r.unsealed(Place{&folder{files, "archives/"}, &folder{files, "changes/"}}), at)
}

func (r *rig) unsealed(p Place) Place {
	return WithKeys(p, fixedKeys(RootIdentity{records.NewKey(r.root)}))
}

func (r *rig) loadFrom(p Place, at time.Time) (*Moment, error) {
	q := r.request(p)
	q.At = at
	return Load(r.Context(), q)
}

func (r *rig) request(p Place) Request {
	q := RequestAsRoot(r.root, "")
	q.Place = p
	return q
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
	mu            sync.Mutex // guards all
	files         map[string][]byte
	failure       error
	hangs         bool
	latency       time.Duration
	room          int // bytes; 0: unlimited
	requests      int
	written, read int // bytes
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
		f.written += file.Len()
		return nil
	})
}

func (f *folder) Open(ctx context.Context, name string) (r io.ReadCloser, err error) {
	err = f.request(ctx, func() error {
		file, ok := f.files[f.prefix+name]
		f.read += len(file)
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
		f.requests += len(all) / 1000 // the pages of a bucket
		return nil
	})
	slices.SortFunc(all, func(a, b agent.File) int { return strings.Compare(a.Name, b.Name) })
	return all, err
}

func (f *folder) Remove(ctx context.Context, name string) error {
	return f.request(ctx, func() error { delete(f.files, f.prefix+name); return nil })
}

func (f *folder) String() string { return "memory" }
