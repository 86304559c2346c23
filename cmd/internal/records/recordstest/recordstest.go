// Package recordstest is a log for tests of code that uses records. It has a real state machine, but no Raft and no files.
package recordstest

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// IDs for networks.
const (
	Home vl2.NetworkID = 1<<24 + iota
	Office
	Club
)

// T is the part of a test or a benchmark that a [Log] uses.
type T interface {
	Helper()
	Fatal(args ...any)
	Context() context.Context
}

// Log applies each change at once. Any goroutine may use it.
type Log struct {
	*fsm.FSM
	// Overtake, if set, runs once before the next change is applied, as if another member had been faster.
	Overtake func()

	t     T
	mu    sync.Mutex // guards index
	index uint64
}

// New returns a log at a feature level, with some private networks.
func New(t T, level int, networks ...vl2.NetworkID) *Log {
	t.Helper()
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	l := &Log{FSM: machine, t: t}
	l.Must(&fsm.Bootstrap{ID: [16]byte{1}, Name: "alice", Root: vl1.Identity{Address: 1, Key: vl1.PublicKey{1}}, Created: 1})
	l.Must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(level)})
	for _, id := range networks {
		l.Must(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: id}})
	}
	return l
}

// Must applies a command, or fails the test.
func (l *Log) Must(c fsm.Command) {
	l.t.Helper()
	if _, err := l.Change(l.t.Context(), "change", c); err != nil {
		l.t.Fatal(err)
	}
}

// Change applies a command as a cluster does.
func (l *Log) Change(_ context.Context, what string, c fsm.Command) (fsm.Response, error) {
	if first := l.Overtake; first != nil {
		l.Overtake = nil
		first()
	}
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Response{}, err
	}
	fsm.Stamp(entry, time.Now().UnixMilli())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index++
	r := l.Apply(&raft.Log{Index: l.index, Type: raft.LogCommand, Data: entry}).(fsm.Response)
	if r.Err != nil {
		return r, admin.Refuse(what, r.Err.Error(), "")
	}
	return r, nil
}

// Confirm returns at once: the log has all changes.
func (*Log) Confirm(context.Context, string) error { return nil }
