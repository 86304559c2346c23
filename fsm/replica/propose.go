package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

// enqueueTimeout is how long a request waits for Raft's main loop when ctx sets no nearer deadline.
const enqueueTimeout = 10 * time.Second

// ProposeOnce implements [Log]. It is [Replica.Propose] with one attempt. If the state machine refuses the command, the response has the
// error, too. The error wraps [ErrNotAppended] if the entry surely reached no log.
func (r *Replica) ProposeOnce(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Response{Err: err}, err
	}
	if err := r.opts.FSM.View().State().CheckLevel(entry); err != nil {
		return fsm.Response{Err: err}, err
	}
	r.count.bytes.Add(uint64(len(entry)))
	if r.opts.Forward == nil || r.IsLeader() {
		return r.Apply(ctx, entry)
	}
	resp, err := r.opts.Forward(ctx, entry)
	if err == nil {
		err = r.WaitApplied(ctx, resp.Index)
	}
	return resp, err
}

// Apply appends an entry of [fsm.Encode] to the log of this member, the leader, and waits until it is committed and applied here. Apply
// stamps the entry with the time and keeps it. Errors: [ErrNotLeader], [ErrNotRunning], [ErrDisk], that of ctx, and the refusal
// of the state machine, which is also in the response. They also wrap [ErrNotAppended] if the entry surely is not in the log.
func (r *Replica) Apply(ctx context.Context, entry []byte) (fsm.Response, error) {
	if err := r.check.Check(entry); err != nil {
		return fsm.Response{}, NotAppended(fmt.Errorf("refuse to log an entry: %w", err))
	}
	ms := r.entryTime(ctx)
	r.opts.FSM.View().State().Stamp(entry, ms)
	timeout := enqueueTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = max(min(timeout, time.Until(d)), time.Millisecond)
	}
	f, err := ask(ctx, r, needsDisk, func(node *raft.Raft) raft.ApplyFuture { return node.Apply(entry, timeout) })
	if err != nil {
		return fsm.Response{}, err
	}
	resp, _ := f.Response().(fsm.Response)
	resp.Index = f.Index()
	return resp, resp.Err
}

// entryTime returns the time for the next entry, in ms.
func (r *Replica) entryTime(ctx context.Context) int64 {
	if r.opts.EntryTime != nil {
		return r.opts.EntryTime(ctx)
	}
	return max(0, r.opts.FSM.View().State().SteadyAt(time.Now().UnixMilli()))
}

// Barrier waits until all entries committed before are applied here. It works at the leader only.
func (r *Replica) Barrier(ctx context.Context) error {
	_, err := ask(ctx, r, needsDisk, func(node *raft.Raft) raft.Future { return node.Barrier(enqueueTimeout) })
	r.notifyCommit()
	return err
}

// need is whether a request to Raft writes to the log.
type need bool

const (
	needsDisk   need = true // the request fails while the log cannot be written
	withoutDisk need = false
)

// ask makes a request to Raft and waits for the answer. It also returns when Raft ends, because Raft never answers some of the requests that
// it had not finished by then. Errors are those of this package.
func ask[F raft.Future](ctx context.Context, r *Replica, needs need, begin func(*raft.Raft) F) (F, error) {
	var none F
	if err := ctx.Err(); err != nil {
		return none, NotAppended(err)
	}
	now := r.run.Load()
	if now == nil {
		return none, NotAppended(ErrNotRunning)
	}
	now.calls.Add(1)
	if r.run.Load() != now { // Raft is shutting down, and may not wait for this call
		now.calls.Add(-1)
		return none, NotAppended(ErrNotRunning)
	}
	var trouble <-chan struct{}
	if disk := r.stores.disk.state(); needs == needsDisk {
		if disk.err != nil {
			now.calls.Add(-1)
			return none, NotAppended(fmt.Errorf("%w: %w", ErrNotLeader, disk.err))
		}
		trouble = disk.changed
	}
	type answer struct {
		future F
		err    error
	}
	answers := make(chan answer, 1)
	go func() {
		f := begin(now.node)
		// begin has woken Raft, and Go would run it next. A new goroutine takes that turn, so other callers that are ready get their
		// entries into the same write. With 64 callers, the log is a third slower without it (make long NAME=bench-log).
		go func() {
			defer now.calls.Add(-1)
			answers <- answer{f, f.Error()}
		}()
	}()
	select {
	case a := <-answers:
		return a.future, fromRaft(a.err)
	case <-ctx.Done():
		return none, ctx.Err()
	case <-now.ended:
		return none, ErrNotRunning
	case <-trouble:
		return none, fmt.Errorf("%w: %w", ErrNotLeader, ErrDisk)
	}
}

// fromRaft wraps Raft's errors in those of this package.
func fromRaft(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return NotAppended(fmt.Errorf("%w: %w", ErrNotLeader, err))
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return NotAppended(err)
	case errors.Is(err, raft.ErrLeadershipLost):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	return err
}

// NotAppended adds [ErrNotAppended] to an error and keeps its text.
func NotAppended(err error) error { return notAppended{err} }

type notAppended struct{ error }

func (e notAppended) Unwrap() []error { return []error{e.error, ErrNotAppended} }

// WaitReady waits until there is a leader and this member has applied all entries that it knows to be committed. The view can be read before
// that.
func (r *Replica) WaitReady(ctx context.Context) error {
	if !wait.Until(ctx, 5*time.Millisecond, func() bool {
		node := r.node()
		if node == nil {
			return false
		}
		_, leader := node.LeaderWithID()
		commit := node.CommitIndex()
		return leader != "" && commit > 0 && node.AppliedIndex() >= commit && (node.State() != raft.Leader || r.Barrier(ctx) == nil)
	}) {
		return fmt.Errorf("wait for a leader: %w", ctx.Err())
	}
	return nil
}

// IsLeader reports whether this member leads, as far as it knows. A member that cannot write its log does not lead, unless it is the only
// voter.
func (r *Replica) IsLeader() bool {
	now := r.run.Load()
	return now != nil && now.node.State() == raft.Leader && (r.Trouble() == nil || r.onlyVoter())
}

// Leader returns the ID and address of the leader. They are empty if none is known.
func (r *Replica) Leader() (id, addr string) {
	now := r.run.Load()
	if now == nil {
		return "", ""
	}
	if r.Trouble() != nil && !r.onlyVoter() {
		if l := r.transport.leader.Load(); l != nil && l.term >= now.node.CurrentTerm() {
			return l.id, l.addr
		}
		if now.node.State() == raft.Leader {
			return "", ""
		}
	}
	a, i := now.node.LeaderWithID()
	return string(i), string(a)
}
