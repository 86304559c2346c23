package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

// Call is a call between members: its name on the wire, with the types of question and answer. The name ends in the version of its bodies;
// an old version stays as long as the previous release uses it.
//
// Bodies are JSON. Strings and bytes are sent unchanged, and [None] is an empty body.
type Call[Q, A any] string

// None is the question or the answer of a call that needs none.
type None struct{}

// Ask calls another member and waits for its answer. If the member refuses, the error wraps its [rpc.Error].
func (c Call[Q, A]) Ask(ctx context.Context, calls *Calls, member table.MemberID, question Q) (answer A, err error) {
	at, err := calls.target(member)
	if err != nil {
		return answer, err
	}
	return c.askWith(ctx, calls, calls.caller, at, question)
}

// askAt calls a member at the given address.
func (c Call[Q, A]) askAt(ctx context.Context, calls *Calls, member table.MemberID, address string, question Q) (A, error) {
	return c.askWith(ctx, calls, calls.caller, rpc.Target{ID: pki.MemberID(member), Address: address}, question)
}

// AskLeader calls the leader, which must be another member.
func (c Call[Q, A]) AskLeader(ctx context.Context, calls *Calls, question Q) (answer A, err error) {
	leader, err := calls.leader()
	if err != nil {
		return answer, err
	}
	return c.Ask(ctx, calls, leader, question)
}

// DuringElection repeats a call to the leader for a few seconds, as long as retry returns true for its error. Elections take that long.
func DuringElection[A any](ctx context.Context, pause time.Duration, retry func(error) bool, ask func() (A, error)) (A, error) {
	for until := time.Now().Add(replica.LeaderWithin); ; {
		answer, err := ask()
		if time.Now().After(until) || !retry(err) || !wait.For(ctx, pause) {
			return answer, err
		}
	}
}

// reply is what a member answered.
type reply[A any] struct {
	member *fsm.Member
	answer A
	err    error
}

// askOthers calls the other members that are up, in parallel. It skips one given member.
func (c Call[Q, A]) askOthers(ctx context.Context, calls *Calls, state *fsm.State, except table.MemberID, question Q) (all []reply[A]) {
	if calls == nil {
		return nil
	}
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != calls.self && m.ID != except && m.Status == fsm.StatusUp {
			all = append(all, reply[A]{member: m})
		}
	}
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i].answer, all[i].err = c.Ask(ctx, calls, all[i].member.ID, question) })
	}
	wg.Wait()
	return all
}

// Handle registers the handler of the call. Call it before [Cluster.Run]. An [rpc.Error] reaches the caller unchanged.
func (c Call[Q, A]) Handle(calls *Calls, answer func(ctx context.Context, from pki.Peer, question Q) (A, error)) {
	if calls == nil {
		return
	}
	calls.server.Handle(string(c), func(ctx context.Context, from pki.Peer, body []byte) ([]byte, error) {
		var question Q
		if err := decode(body, &question); err != nil {
			return nil, err
		}
		a, err := answer(ctx, from, question)
		if err != nil {
			return nil, err
		}
		return encode(a)
	})
}

func (c Call[Q, A]) askWith(ctx context.Context, calls *Calls, caller *rpc.Caller, at rpc.Target, question Q) (answer A, err error) {
	body, err := encode(question)
	if err != nil {
		return answer, err
	}
	b, err := caller.Call(ctx, at, string(c), body)
	if err != nil {
		calls.expulsion.checkRefusal(err)
		return answer, err
	}
	if err := decode(b, &answer); err != nil {
		return answer, fmt.Errorf("answer of server %v to %s: %w", at.ID, c, err)
	}
	return answer, nil
}

// startCaller runs an additional caller until stop is called.
func startCaller(ctx context.Context, caller *rpc.Caller) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { _ = caller.Run(ctx) }) // always returns nil
	return func() { cancel(); wg.Wait() }
}

func encode(v any) ([]byte, error) {
	switch v := v.(type) {
	case None:
		return nil, nil
	case string:
		return []byte(v), nil
	case []byte:
		return v, nil
	}
	return json.Marshal(v)
}

func decode(b []byte, v any) error {
	switch v := v.(type) {
	case *None:
		return nil
	case *string:
		*v = string(b)
		return nil
	case *[]byte:
		*v = b
		return nil
	}
	return json.Unmarshal(b, v)
}

// Calls is this member's connection to the others. It is nil without a cluster port; then all calls fail.
type Calls struct {
	self      table.MemberID
	view      *fsm.View
	log       *Log
	caller    *rpc.Caller
	server    *rpc.Server
	expulsion *expulsion
	presence  *Presence
}

// errAlone is returned for calls of a root that has no cluster port.
var errAlone = errors.New("this server has no cluster port (cluster.listen is off)")

func (c *Calls) target(id table.MemberID) (rpc.Target, error) {
	if c == nil {
		return rpc.Target{}, errAlone
	}
	at, ok := c.presence.addressOf(c.view.State(), id)
	if !ok {
		return rpc.Target{}, fmt.Errorf("call server %d: its address is not known", id)
	}
	return rpc.Target{ID: pki.MemberID(id), Address: at}, nil
}

// leader returns the leader, which is another member.
func (c *Calls) leader() (table.MemberID, error) {
	if c == nil {
		return 0, errAlone
	}
	switch id := fsm.ServerMember(c.log.leaderID()); id {
	case 0:
		return 0, fmt.Errorf("%w: no leader is known", replica.ErrNotLeader)
	case c.self:
		return 0, fmt.Errorf("%w: leadership is changing", replica.ErrNotLeader)
	default:
		return id, nil
	}
}

func (c *Calls) leaderTarget() (rpc.Target, error) {
	leader, err := c.leader()
	if err != nil {
		return rpc.Target{}, err
	}
	return c.target(leader)
}

// StreamFromLeader calls the leader, whose answer is a stream. The stream ends when it is closed, or with ctx.
func (c *Calls) StreamFromLeader(ctx context.Context, name string) (io.ReadCloser, error) {
	at, err := c.leaderTarget()
	if err != nil {
		return nil, err
	}
	stream, err := c.caller.Stream(ctx, at, name, nil)
	if err != nil {
		c.expulsion.checkRefusal(err)
	}
	return stream, err
}

// HandleStream registers a call whose answer is a stream. The stream is what f writes.
func (c *Calls) HandleStream(name string, f func(ctx context.Context, w io.Writer) error) {
	if c != nil {
		c.server.HandleStream(name, func(ctx context.Context, _ pki.Peer, _ []byte, w io.Writer) error { return f(ctx, w) })
	}
}

func (c *Calls) stats(ctx context.Context, id, address string) (replica.ServerStats, error) {
	member, err := pki.ParseMemberID(id)
	if err != nil {
		return replica.ServerStats{}, err
	}
	return callStats.askAt(ctx, c, table.MemberID(member), address, None{})
}

func (c *Calls) Metrics() rpc.ServerMetrics { return c.server.Metrics() }
