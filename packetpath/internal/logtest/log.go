// Package logtest has a log without Raft and a member without a network, for the tests of the packet path and of the packages that serve
// networks.
package logtest

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// T is the part of testing.TB that this package needs.
type T interface {
	Helper()
	Fatal(args ...any)
	Context() context.Context
}

// Identity returns the root identity of every [Log].
func Identity(t T) *vl1.SecretIdentity {
	t.Helper()
	const text = "5ac2acf3d2:0:cceb364a0862f4a35f509887efd91b48ff451df71c7207ec2fd729b90a23765604c2811f6c5ab385bb4bc8a54756c97f56d1b95c97248cc63177171310e5e126:6fc040faa25371a960ea735b4946e84c882562adb318e9d79fccc33a3f66c637fce194658664dd74cbcc0e4375349405c75823ecea42fae291d1c041172fc58e"
	id, err := vl1.ParseSecretIdentity(text)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// Log is a log of one member, in memory.
type Log struct {
	mu      sync.Mutex
	Machine *fsm.FSM
	index   uint64
	Dated   bool          // entries have the present time
	Down    bool          // there is no leader
	Entered chan struct{} // if not nil, a change signals here that it has begun
	Proceed chan struct{} // and then waits for this channel
}

// Propose applies a command at once.
func (l *Log) Propose(_ context.Context, c fsm.Command) (fsm.Response, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Response{Err: err}, err
	}
	l.index++
	fsm.Stamp(entry, 1_700_000_000_000+int64(l.index))
	if l.Dated {
		fsm.Stamp(entry, time.Now().UnixMilli())
	}
	r := l.Machine.Apply(&raft.Log{Index: l.index, Type: raft.LogCommand, Data: entry}).(fsm.Response)
	return r, r.Err
}

// Change applies a command as a request, like the log of a cluster.
func (l *Log) Change(ctx context.Context, what string, c fsm.Command) (fsm.Response, error) {
	if l.Down {
		return fsm.Response{}, admin.ErrUnavailable
	}
	if l.Entered != nil {
		l.Entered <- struct{}{}
		<-l.Proceed
	}
	parts, request, err := (&fsm.Proposal{Command: c}).Entries()
	if err != nil {
		return fsm.Response{Err: err}, admin.Refuse(what, err.Error(), "")
	}
	request.Seen = l.Machine.View().State().RequestsSeen()
	watch := l.Machine.Watch(request.ID)
	defer watch.Stop()
	for _, part := range parts {
		_, _ = l.Propose(ctx, part)
	}
	_, _ = l.Propose(ctx, request)
	r, _ := watch.Result()
	if r.Err != nil {
		return r, admin.Refuse(what, r.Err.Error(), "")
	}
	return r, nil
}

// New returns the log of a new cluster at feature level 4, and its state machine.
func New(t T) (*fsm.FSM, *Log) {
	t.Helper()
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	l := &Log{Machine: machine}
	for _, c := range []fsm.Command{
		&fsm.Bootstrap{ID: [16]byte{1}, Created: 1, Root: Identity(t).Identity, Name: "test"},
		&fsm.Set{Key: "feature_level", Value: "4"},
	} {
		if _, err := l.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return machine, l
}
