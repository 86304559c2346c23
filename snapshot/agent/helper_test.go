package agent_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/vl1"
)

const cluster = "07000000000000000000000000000000"

// source is a state machine to make backups of.
type source struct {
	*fsm.FSM
	t      testing.TB
	index  uint64
	mu     sync.Mutex // guards the following fields
	leads  bool
	noted  []snapshot.Meta
	failed error
}

func newSource(t testing.TB, peers int) *source {
	t.Helper()
	return newSourceOf(t, 7, peers)
}

// newSourceOf returns a source of the cluster whose ID begins with the byte.
func newSourceOf(t testing.TB, id byte, peers int) *source {
	t.Helper()
	f, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := &source{FSM: f, t: t, leads: true}
	s.do(&fsm.Bootstrap{ID: [16]byte{id}, Name: "alice & bob", Root: vl1.Identity{Address: 5}, Created: 1})
	s.do(&fsm.MemberUp{ID: 1, Name: "m1"})
	s.addPeers(1, peers)
	return s
}

func (s *source) addPeers(first, n int) {
	for ; n > 0; first, n = first+1000, n-1000 {
		batch := make(fsm.Changes, min(n, 1000))
		for i := range batch {
			a := first + i
			batch[i] = fsm.Change{Address: vl1.Address(a), HasKey: true, Key: vl1.PublicKey{byte(a), byte(a >> 8), byte(a >> 16)}}
		}
		s.do(batch)
	}
}

func (s *source) do(c fsm.Command) {
	s.t.Helper()
	b, err := fsm.Encode(c)
	if err != nil {
		s.t.Fatal(err)
	}
	fsm.Stamp(b, 1_700_000_000_000)
	s.index++
	if r := s.Apply(&raft.Log{Index: s.index, Type: raft.LogCommand, Data: b}).(fsm.Response); r.Err != nil {
		s.t.Fatal(r.Err)
	}
}

func (s *source) state(context.Context) (*agent.State, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return nil, s.failed
	}
	f, err := s.Freeze()
	if err != nil {
		return nil, err
	}
	return &agent.State{Meta: snapshot.Describe(f), Write: f.Write, Release: f.Release}, nil
}

// options returns the options of an agent that backs up s.
func (s *source) options(store agent.Store) agent.Options {
	return agent.Options{
		Store: store, Cluster: cluster, Every: time.Hour, Keep: agent.Keep{Last: 3},
		Leads: s.isLeader, State: s.state, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Note: s.note,
	}
}

func (s *source) isLeader() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leads
}

func (s *source) lead(leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leads = leads
}

func (s *source) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = err
}

func (s *source) note(_ context.Context, m *snapshot.Meta) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noted = append(s.noted, *m)
	return nil
}

// backups returns the number of recorded backups.
func (s *source) backups() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.noted)
}

// memStore is a store in memory.
type memStore struct {
	mu     sync.Mutex // guards all
	files  map[string][]byte
	put    error // the error of the next puts
	damage bool  // Put corrupts the archive
	slow   time.Duration
	room   int                                            // bytes; 0: unlimited
	read   func(name string, b []byte) (io.Reader, error) // replaces what Open returns
	gone   chan struct{}                                  // the store does not answer until this is closed; nil: it answers
}

func (m *memStore) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	var b bytes.Buffer
	if err := write(&b); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(m.slow):
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.put != nil {
		return m.put
	}
	used := b.Len()
	for _, f := range m.files {
		used += len(f)
	}
	if m.room != 0 && used > m.room {
		return agent.ErrFull
	}
	if m.damage {
		b.Bytes()[b.Len()/2] ^= 4
	}
	m.files[name] = b.Bytes()
	return nil
}

func (m *memStore) Open(_ context.Context, name string) (io.ReadCloser, error) {
	m.answer()
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.files[name]
	if !ok {
		return nil, errors.New("no such file")
	}
	if m.read != nil {
		r, err := m.read(name, b)
		return io.NopCloser(r), err
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (m *memStore) List(context.Context) (files []agent.File, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, b := range m.files {
		files = append(files, agent.File{Name: name, Size: int64(len(b))})
	}
	return files, nil
}

func (m *memStore) Remove(_ context.Context, name string) error {
	m.answer()
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return nil
}

// answer waits until the store answers.
func (m *memStore) answer() {
	m.mu.Lock()
	gone := m.gone
	m.mu.Unlock()
	if gone != nil {
		<-gone
	}
}

// set changes how the store behaves.
func (m *memStore) set(change func(*memStore)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(m)
}

func (m *memStore) fail(put error, damage bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.put, m.damage = put, damage
}

func (*memStore) String() string { return "memory" }

// restored returns the state of an archive in a store.
func restored(t testing.TB, store agent.Store, name string) *fsm.FSM {
	t.Helper()
	r, err := store.Open(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	a, err := snapshot.Open(r)
	if err != nil {
		t.Fatal(err)
	}
	f, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Restore(io.NopCloser(a.State())); err != nil {
		t.Fatal(err)
	}
	return f
}
