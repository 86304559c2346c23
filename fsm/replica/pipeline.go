package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

// pipeline is the stream of messages from the leader to one follower that keeps up. It sends two kinds of messages earlier than Raft would:
//
//   - New entries. Raft sends them after the leader has written them, so a commit would wait for two disks in a row. The pipeline sends
//     them when the write begins (section 10.2.1 of Ongaro's thesis). Raft gets the answer only after the write.
//   - The commit index. Raft sends it with the next entries, or after the commit timeout: up to half a second later. The pipeline sends a
//     notice, a message without entries, as soon as the index rises.
//
// Both are ordinary messages of Raft. Followers of every version check them against their log.
type pipeline struct {
	inner     raft.AppendPipeline
	follower  raft.ServerID
	transport *transport
	replica   *Replica
	answers   chan raft.AppendFuture // for Raft
	ctx       context.Context        // ends with Close
	cancel    context.CancelFunc
	helpers   sync.WaitGroup

	sending     chan struct{}             // a lock that may be held during I/O: it guards the following, and keeps the messages in order
	next        raft.AppendEntriesRequest // continues the last message that was sent
	earlyIndex  uint64                    // of the last entry that was sent early
	earlyFuture raft.AppendFuture         // of its message
}

func (t *transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if err := t.mayLead(); err != nil {
		return nil, err
	}
	inner, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		inner: inner, follower: id, transport: t, replica: t.replica,
		answers: make(chan raft.AppendFuture), sending: make(chan struct{}, 1), next: t.contactWith(id).accepted,
	}
	p.ctx, p.cancel = context.WithCancel(context.Background()) //nolint:forbidigo // Raft passes no context, and calls Close
	p.helpers.Go(p.keepSendingEarly)
	p.helpers.Go(p.passAnswers)
	return p, nil
}

// afterMessage returns a message without entries that continues the given one.
func afterMessage(m *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	next := *m
	next.Entries = nil
	if n := len(m.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm = m.Entries[n-1].Index, m.Entries[n-1].Term
	}
	// The follower compares its log only up to the last entry that was sent, but it would commit entries after that, too.
	next.LeaderCommitIndex = min(next.LeaderCommitIndex, next.PrevLogEntry)
	return next
}

// AppendEntries sends a message of Raft, without the entries that were sent early. It holds the message back while the log cannot be
// written: followers treat any message as a heartbeat, even one without entries.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if len(args.Entries) == 0 {
		p.rest(args.PrevLogEntry)
	}
	if err := p.transport.mayLead(); err != nil {
		return nil, err
	}
	p.transport.transfers.countRound(p.follower)
	shorten(args)
	p.sending <- struct{}{}
	defer func() { <-p.sending }()
	message := *args // Raft continues after the entries of args
	if args.PrevLogEntry < p.earlyIndex {
		sent := min(p.earlyIndex-args.PrevLogEntry, uint64(len(args.Entries)))
		if sent > 0 && sent == uint64(len(args.Entries)) {
			return p.earlyFuture, nil
		}
		message.PrevLogEntry, message.PrevLogTerm, message.Entries = p.next.PrevLogEntry, p.next.PrevLogTerm, args.Entries[sent:]
	}
	return p.send(&message, resp)
}

// rest holds back a message without entries while the log ends at the given index, for a second or longer. Raft sends up to twenty a
// second, only to tell the commit index, which notices do here. Heartbeats take another way.
func (p *pipeline) rest(last uint64) {
	now := p.replica.run.Load()
	if now == nil || p.transport.transfers.isDraining(p.follower) {
		return
	}
	pause := wait.UntilTick(wait.Rest)
	if p.transport.datagrams() != nil { // otherwise the answers help to keep the lease while a heartbeat is retransmitted
		pause = idleMessageAfter
	}
	for tick := time.After(pause); ; {
		appending := p.replica.toSend.Next()
		writing := p.replica.beingWritten() // before the bounds, which rise first
		if _, end := p.replica.stores.disk.bounds(); len(writing) > 0 || end != last {
			return
		}
		select {
		case <-appending:
		case <-tick:
			return
		case <-now.ending:
			return
		}
	}
}

// send sends a message with the newest commit index. The caller holds sending.
func (p *pipeline) send(message *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	message.LeaderCommitIndex = max(message.LeaderCommitIndex, p.replica.commitIndexIn(message.Term))
	p.next = afterMessage(message)
	message.LeaderCommitIndex = p.next.LeaderCommitIndex
	p.transport.noteMessage(p.follower)
	return p.inner.AppendEntries(message, resp)
}

// commitIndexIn returns the commit index, or 0 if the term is over. A later leader may have replaced entries of the term, and its commit
// index is not valid for them.
func (r *Replica) commitIndexIn(term uint64) uint64 {
	node := r.node()
	if node == nil {
		return 0
	}
	index := node.CommitIndex()
	if node.CurrentTerm() != term { // read last, because Raft changes it first
		return 0
	}
	return index
}

// keepSendingEarly runs until the pipeline is closed or broken. Raft finds a broken pipeline with its own next message.
func (p *pipeline) keepSendingEarly() {
	p.replica.toSend.Until(p.ctx, func() bool { return p.replica.Trouble() == nil && p.sendEarly() != nil })
}

// sendEarly sends the entries that the leader is writing, if they are the next ones. Otherwise it sends a notice, if one is due.
func (p *pipeline) sendEarly() (err error) {
	p.sending <- struct{}{}
	defer func() { <-p.sending }()
	message := p.next
	writing := p.replica.beingWritten()
	switch {
	case len(writing) > 0 && writing[0].Index == message.PrevLogEntry+1 && writing[0].Term == message.Term:
		message.Entries = writing
		shorten(&message)
		p.earlyFuture, err = p.send(&message, new(raft.AppendEntriesResponse))
		p.earlyIndex = p.next.PrevLogEntry
	case min(p.replica.commitIndexIn(message.Term), message.PrevLogEntry) > message.LeaderCommitIndex:
		_, err = p.send(&message, new(raft.AppendEntriesResponse))
	}
	return err
}

// passAnswers passes the follower's answers to Raft, except those that confirm a notice.
func (p *pipeline) passAnswers() {
	// Raft reads no answer after a failure. A sender that waits for room in the pipeline would wait forever (hashicorp/raft#612).
	defer p.inner.Close()
	for {
		var answer raft.AppendFuture
		select {
		case answer = <-p.inner.Consumer():
		case <-p.ctx.Done():
			return
		}
		accepted, entries := answer.Response().Success, answer.Request().Entries
		if accepted {
			p.transport.noteAnswer(p.follower, answer.Request(), answer.Response())
		}
		if accepted && entries == nil { // Raft's own messages have an empty list
			continue
		}
		if accepted && len(entries) > 0 && !p.waitWritten(entries[len(entries)-1].Index) {
			return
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

// waitWritten waits for the leader's own write of an entry. Raft cannot handle a follower that is ahead of its log.
func (p *pipeline) waitWritten(index uint64) bool {
	return p.replica.written.Until(p.ctx, func() bool {
		writing := p.replica.beingWritten()
		return len(writing) == 0 || writing[0].Index > index
	})
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *pipeline) Close() error {
	p.cancel()
	p.helpers.Wait()
	return nil
}
