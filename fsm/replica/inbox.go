package replica

import (
	"context"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
)

// Consumer implements [raft.Transport]: the messages for Raft's main loop.
func (t *transport) Consumer() <-chan raft.RPC { return t.inbox }

// receive passes the messages of other members to the inbox, until ctx ends.
func (t *transport) receive(ctx context.Context) {
	messages := t.Transport.Consumer()
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-messages:
			t.deliver(t.prepare(rpc))
		}
	}
}

// prepare returns a message in the form in which Raft gets it.
func (t *transport) prepare(rpc raft.RPC) raft.RPC {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = t.replica.continueSnapshot(request)
	case *raft.RequestPreVoteRequest:
		rpc.RespChan = t.measurePreVote(rpc.RespChan)
	}
	return rpc
}

// deliver waits until the message is taken from the inbox, or the transport is closed.
func (t *transport) deliver(rpc raft.RPC) {
	select {
	case t.inbox <- rpc:
	case <-t.closed:
		rpc.Respond(&raft.AppendEntriesResponse{}, ErrNotRunning) // the pipeline of Raft's in-memory transport needs this type
	}
}

// measurePreVote returns a channel that passes one answer on, and records the time until then. Raft 1.7 has no metric for pre-votes alone.
func (t *transport) measurePreVote(sender chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	began := time.Now()
	answers := make(chan raft.RPCResponse, 1)
	go func() {
		select {
		case answer := <-answers:
			metrics.MeasureSince([]string{"raft", "rpc", "requestPreVote"}, began)
			sender <- answer
		case <-t.closed:
		}
	}()
	return answers
}
