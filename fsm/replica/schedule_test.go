package replica_test

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// This file has what tests need to force an order of messages and writes.

// inVirtualTime runs f in a bubble.
func inVirtualTime(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the log's epoch
		f(t)
	})
}

var errCut = errors.New("the line is cut")

// switchboard connects three voters, a, b and c. A filter can drop or delay each message.
type switchboard struct {
	nodes  map[string]*node
	lines  map[string]*switchedTransport
	filter atomic.Pointer[messageFilter]
}

// messageFilter returns an error to drop a message. It blocks to delay it.
type messageFilter func(from, to string, message any) error

func openLines(_, _ string, _ any) error { return nil }

// isolate drops all messages from and to a member.
func isolate(id string) messageFilter {
	return func(from, to string, _ any) error {
		if from == id || to == id {
			return errCut
		}
		return nil
	}
}

func isHeartbeat(message any) bool {
	m, ok := message.(*raft.AppendEntriesRequest)
	return ok && m.PrevLogEntry == 0 && len(m.Entries) == 0
}

// newSwitchboard returns a cluster in which a leads.
func newSwitchboard(t *testing.T, change func(id string, o *replica.Options)) *switchboard {
	t.Helper()
	s := &switchboard{lines: map[string]*switchedTransport{}}
	s.set(openLines)
	for _, id := range []string{"a", "b", "c"} {
		s.lines[id] = &switchedTransport{board: s}
	}
	s.nodes, _ = three(t, func(id string, o *replica.Options) {
		s.lines[id].InmemTransport = o.Transport.(*raft.InmemTransport)
		o.Transport = s.lines[id]
		if change != nil {
			change(id, o)
		}
	})
	leaderOf(t, s.nodes).must(t, bootstrap())
	s.lead(t, "a")
	return s
}

func (s *switchboard) set(f messageFilter) { s.filter.Store(&f) }

// lead makes a member the leader, and waits until all have its entries.
func (s *switchboard) lead(t *testing.T, id string) {
	t.Helper()
	testenv.Eventually(t, id+" leads", func() bool {
		if leader := leaderOf(t, s.nodes); leader.id != id {
			_, _ = leader.TransferLeadership(t.Context(), id)
		}
		return s.nodes[id].IsLeader()
	})
	synctest.Wait() // the leader has written its first entry
	for _, n := range s.nodes {
		testenv.Eventually(t, "equal logs", func() bool { return n.Stats().CommitIndex == s.nodes[id].Stats().LastIndex })
	}
}

// successor waits until b or c leads.
func (s *switchboard) successor(t *testing.T) *node {
	t.Helper()
	return leaderOf(t, map[string]*node{"b": s.nodes["b"], "c": s.nodes["c"]})
}

// fastPath gives the in-memory transport what the one for TCP has: a handler that gets heartbeats outside Raft's main loop.
type fastPath struct {
	*raft.InmemTransport
	handler atomic.Pointer[func(raft.RPC)]
}

func (f *fastPath) SetHeartbeatHandler(handler func(raft.RPC)) { f.handler.Store(&handler) }

func (f *fastPath) heartbeat(request *raft.AppendEntriesRequest) (raft.AppendEntriesResponse, error) {
	handler := f.handler.Load()
	if handler == nil {
		return raft.AppendEntriesResponse{}, errCut
	}
	answers := make(chan raft.RPCResponse, 1)
	(*handler)(raft.RPC{Command: request, RespChan: answers})
	answer := <-answers
	if answer.Error != nil {
		return raft.AppendEntriesResponse{}, answer.Error
	}
	return *answer.Response.(*raft.AppendEntriesResponse), nil
}

// switchedTransport sends what the filter of its switchboard lets through.
type switchedTransport struct {
	fastPath
	board *switchboard
}

func (s *switchedTransport) pass(to raft.ServerID, message any) error {
	return (*s.board.filter.Load())(string(s.LocalAddr()), string(to), message)
}

func (*switchedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (s *switchedTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	err := s.pass(id, q)
	switch {
	case err != nil:
	case isHeartbeat(q):
		*r, err = s.board.lines[string(id)].heartbeat(q)
	default:
		err = s.InmemTransport.AppendEntries(id, to, q, r)
	}
	return err
}

func (s *switchedTransport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	if err := s.pass(id, q); err != nil {
		return err
	}
	return s.InmemTransport.RequestPreVote(id, to, q, r)
}

func (s *switchedTransport) TimeoutNow(
	id raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse,
) error {
	if err := s.pass(id, q); err != nil {
		return err
	}
	return s.InmemTransport.TimeoutNow(id, to, q, r)
}

func (s *switchedTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := s.pass(id, q); err != nil {
		return err
	}
	return s.InmemTransport.InstallSnapshot(id, to, q, r, data)
}

// trap holds the first goroutine that passes it after it was set.
type trap struct {
	armed   atomic.Bool
	open    chan struct{}
	release func()
}

func newTrap() *trap {
	t := &trap{open: make(chan struct{})}
	t.release = sync.OnceFunc(func() { close(t.open) })
	return t
}

func (t *trap) set() { t.armed.Store(true) }

func (t *trap) sprung() bool { return !t.armed.Load() }

func (t *trap) pass() {
	if t.armed.CompareAndSwap(true, false) {
		<-t.open
	}
}

// watchedStore calls a function before each write that is not an append.
type watchedStore struct {
	replica.Store
	beforeSet, beforeDelete func()
}

func (w watchedStore) put(o *replica.Options) {
	o.WrapStore(func(s replica.Store) replica.Store { w.Store = s; return w })
}

func (w watchedStore) Set(key, value []byte) error {
	if w.beforeSet != nil {
		w.beforeSet()
	}
	return w.Store.Set(key, value)
}

func (w watchedStore) DeleteRange(from, to uint64) error {
	if w.beforeDelete != nil {
		w.beforeDelete()
	}
	return w.Store.DeleteRange(from, to)
}

// puppet is the voter a. The test sends it the messages of b and c.
type puppet struct {
	*node
	fastPath
	others   *raft.InmemTransport
	decoding *trap // holds Raft after it has accepted the term of a message
}

func (p *puppet) DecodePeer(address []byte) raft.ServerAddress {
	p.decoding.pass()
	return raft.ServerAddress(address)
}

func newPuppet(t *testing.T, dir string, change func(*replica.Options)) *puppet {
	t.Helper()
	p := &puppet{decoding: newTrap()}
	p.InmemTransport = transport("a")
	_, p.others = raft.NewInmemTransportWithTimeout("others", time.Minute)
	p.others.Connect("a", p.InmemTransport)
	p.node = open(t, dir, "a", func(o *replica.Options) {
		patient(o)
		o.Transport, o.Bootstrap = p, true
		o.Voters = []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}, {ID: "c", Address: "c"}}
		if change != nil {
			change(o)
		}
	}).run(t)
	synctest.Wait()
	return p
}

// Close closes the transport. Without it, the methods of the replica and of the transport would hide each other.
func (p *puppet) Close() error { return p.InmemTransport.Close() }

func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

func (p *puppet) acceptsHeartbeat(leader string, term uint64) bool {
	answer, err := p.heartbeat(&raft.AppendEntriesRequest{RPCHeader: headerOf(leader), Term: term})
	return err == nil && answer.Success
}

// acceptsEntry sends the second entry of the log.
func (p *puppet) acceptsEntry(leader string, term uint64) bool {
	request := raft.AppendEntriesRequest{
		RPCHeader: headerOf(leader), Term: term, PrevLogEntry: 1, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: 2, Term: term, Type: raft.LogNoop}},
	}
	var answer raft.AppendEntriesResponse
	return p.others.AppendEntries("a", "a", &request, &answer) == nil && answer.Success
}

// grantsVote asks for a vote. The candidate's log ends with an entry of lastTerm. As after a transfer, a known leader does not matter.
func (p *puppet) grantsVote(candidate string, term, lastTerm uint64) bool {
	request := raft.RequestVoteRequest{
		RPCHeader: headerOf(candidate), Term: term, LastLogIndex: 2, LastLogTerm: lastTerm, LeadershipTransfer: true,
	}
	var answer raft.RequestVoteResponse
	return p.others.RequestVote("a", "a", &request, &answer) == nil && answer.Granted
}

// inBackground runs f until it ends or blocks.
func inBackground(f func() bool) <-chan bool {
	result := make(chan bool, 1)
	go func() { result <- f() }()
	synctest.Wait()
	return result
}
