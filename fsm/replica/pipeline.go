package replica

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"
)

// pipeline is the stream of messages from the leader to one follower that keeps up.
//
// Raft sends its commit index only with the next entries, or after the commit timeout: up to half a second later. So the pipeline adds a
// commit notice as soon as the index rises. A notice is the message without entries that Raft would send after the timeout. Followers of
// every version check it against their log, like any other message.
type pipeline struct {
	inner     raft.AppendPipeline
	transport *transport
	answers   chan raft.AppendFuture // for Raft
	ctx       context.Context        // ends with Close
	cancel    context.CancelFunc
	helpers   sync.WaitGroup

	sending chan struct{}             // a lock that may be held during I/O: it guards sent, and keeps the messages in order
	sent    raft.AppendEntriesRequest // see afterMessage
}

func (t *transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if err := t.mayLead(); err != nil {
		return nil, err
	}
	inner, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	p := &pipeline{inner: inner, transport: t, answers: make(chan raft.AppendFuture), sending: make(chan struct{}, 1), sent: t.lastAccepted(id)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.helpers.Go(p.sendNotices)
	p.helpers.Go(p.passAnswers)
	return p, nil
}

// afterMessage returns a message without entries that continues the given one. It has the same term and commit index.
func afterMessage(m *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	next := *m
	next.Entries = nil
	if n := len(m.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm = m.Entries[n-1].Index, m.Entries[n-1].Term
	}
	next.LeaderCommitIndex = min(next.LeaderCommitIndex, next.PrevLogEntry)
	return next
}

// AppendEntries holds messages back while the log cannot be written: followers treat any message as a heartbeat, even one without entries.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.transport.mayLead(); err != nil {
		return nil, err
	}
	shorten(args)
	p.sending <- struct{}{}
	defer func() { <-p.sending }()
	p.sent = afterMessage(args)
	p.sent.LeaderCommitIndex = max(p.sent.LeaderCommitIndex, p.commitIndex()) // it may have risen since Raft made the message
	args.LeaderCommitIndex = p.sent.LeaderCommitIndex
	return p.inner.AppendEntries(args, resp)
}

// commitIndex returns how far the follower may commit after the messages that were sent, or 0. The caller holds sending.
func (p *pipeline) commitIndex() uint64 {
	node := p.transport.replica.node()
	if node == nil {
		return 0
	}
	// The term is read last. A later leader may have replaced the entries that were sent, and its commit index is not valid for them.
	index := node.CommitIndex()
	if node.CurrentTerm() != p.sent.Term {
		return 0
	}
	// The follower compares its log only up to the last entry that was sent, but it would commit entries after that, too.
	return min(index, p.sent.PrevLogEntry)
}

// sendNotices runs until the pipeline is closed or broken. Raft finds a broken pipeline with its own next message.
func (p *pipeline) sendNotices() {
	for {
		committed := p.transport.replica.committed.Next()
		if err := p.sendNotice(); err != nil {
			return
		}
		select {
		case <-committed:
		case <-p.ctx.Done():
			return
		}
	}
}

func (p *pipeline) sendNotice() error {
	p.sending <- struct{}{}
	defer func() { <-p.sending }()
	index := p.commitIndex()
	if index <= p.sent.LeaderCommitIndex || p.transport.replica.Trouble() != nil {
		return nil
	}
	p.sent.LeaderCommitIndex = index
	notice := p.sent
	_, err := p.inner.AppendEntries(&notice, new(raft.AppendEntriesResponse))
	return err
}

// passAnswers passes the follower's answers to Raft, except those that confirm a notice.
func (p *pipeline) passAnswers() {
	// Raft reads no answer after a failure. A sender that waits for room in the pipeline would wait forever.
	defer p.inner.Close()
	for {
		var answer raft.AppendFuture
		select {
		case answer = <-p.inner.Consumer():
		case <-p.ctx.Done():
			return
		}
		accepted, notice := answer.Response().Success, answer.Request().Entries == nil
		if accepted && notice {
			continue
		}
		select {
		case p.answers <- answer:
		case <-p.ctx.Done():
			return
		}
		if !accepted {
			return
		}
	}
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *pipeline) Close() error {
	p.cancel()
	p.helpers.Wait()
	return nil
}
