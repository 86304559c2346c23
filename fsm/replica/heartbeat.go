package replica

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Raft handles heartbeats outside its main loop, so that a slow disk causes no election. But that handler also changes the term and the
// state, without a lock. A deposed leader can then append an entry in its successor's term (hashicorp/raft#695), and the term can go
// backwards, which allows a second vote (hashicorp/raft#742). So only heartbeats that change neither take the fast path.

// termGate keeps the term from rising while a heartbeat is on the fast path. Otherwise the main loop could begin an election after the
// check, and the heartbeat would set the old term again.
type termGate struct {
	held chan struct{} // a lock; it is never held during I/O
	term atomic.Uint64 // the last term that Raft has begun to store; changed only with the lock
}

func newTermGate() *termGate { return &termGate{held: make(chan struct{}, 1)} }

func (g *termGate) lock()   { g.held <- struct{}{} }
func (g *termGate) unlock() { <-g.held }

// announce is called before Raft stores a term. It waits for the heartbeat that is on the fast path.
func (g *termGate) announce(term uint64) {
	if term == g.term.Load() { // the caller may be that heartbeat
		return
	}
	g.lock()
	defer g.unlock()
	g.term.Store(term)
}

// changesNothing reports whether a heartbeat leaves Raft's term and state as they are. announced is above current while a term is stored.
func changesNothing(heartbeatTerm, current, announced uint64, state raft.RaftState) bool {
	if heartbeatTerm < current {
		return true // Raft refuses it
	}
	return heartbeatTerm == current && announced == current && state == raft.Follower
}

// SetHeartbeatHandler implements [raft.Transport].
func (t *transport) SetHeartbeatHandler(fastPath func(raft.RPC)) {
	t.fastPath.Store(&fastPath)
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if t.replica.Trouble() != nil {
			t.respond(rpc)
			return
		}
		answered := t.tryFastPath(fastPath, rpc)
		if !answered {
			t.deliver(rpc)
		}
	})
}

// tryFastPath reports whether the heartbeat was answered outside the main loop.
func (t *transport) tryFastPath(fastPath func(raft.RPC), rpc raft.RPC) bool {
	heartbeat, ok := rpc.Command.(*raft.AppendEntriesRequest)
	node := t.replica.node()
	if !ok || node == nil {
		return false
	}
	t.terms.lock()
	defer t.terms.unlock()
	if !changesNothing(heartbeat.Term, node.CurrentTerm(), t.terms.term.Load(), node.State()) {
		return false
	}
	answers := make(chan raft.RPCResponse, 1)
	fastPath(raft.RPC{Command: heartbeat, RespChan: answers})
	select {
	case answer := <-answers:
		rpc.Respond(answer.Response, answer.Error)
		return true
	default: // Raft has shut down. After a restart, the next main loop answers.
		return false
	}
}
