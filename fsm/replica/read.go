package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

const (
	readPoll       = 2 * time.Millisecond  // between checks of Raft's commit index
	confirmRetry   = 50 * time.Millisecond // after a heartbeat that failed
	confirmOverdue = time.Second           // after this time without an answer, a second heartbeat uses another connection
)

// ReadIndex returns the index that a view must have to show every entry that was committed before the call. It works at the leader, and at
// the only voter. It writes nothing. Errors: [ErrNotLeader], [ErrNotRunning], and that of ctx.
//
// It does not use Raft's VerifyLeader. That counts the answers of non-voters, and answers to heartbeats that were sent before the call.
func (r *Replica) ReadIndex(ctx context.Context) (uint64, error) {
	node := r.node()
	if node == nil {
		return 0, ErrNotRunning
	}
	if r.DecidesAlone() { // it needs no election, so a full disk does not stop reads
		return r.viewIndexFor(node.CommitIndex())
	}
	term := node.CurrentTerm()
	// A new leader's commit index may be too low until it has committed an entry of its own term.
	if !wait.Until(ctx, readPoll, func() bool { return !r.leadsIn(node, term) || r.committedIn(node, term) }) {
		return 0, fmt.Errorf("wait for the first commit of term %d: %w", term, ctx.Err())
	}
	commit := node.CommitIndex()
	if err := r.confirmLeadership(ctx, node, term); err != nil {
		return 0, err
	}
	return r.viewIndexFor(commit)
}

// DecidesAlone reports whether this member is the only voter, in the committed configuration and in the latest one. Then no other member
// can have committed an entry.
func (r *Replica) DecidesAlone() bool {
	voters := r.voters()
	return len(voters) == 1 && string(voters[0].ID) == r.opts.ID && r.onlyVoter()
}

// ExpectsLeader reports whether this member had a leader, or started Raft, within the given time. Then the lack of a leader is probably
// short.
func (r *Replica) ExpectsLeader(within time.Duration) bool {
	now := r.run.Load()
	if now == nil {
		return r.running.Load() // Raft is restarting
	}
	return time.Since(now.node.LastContact()) < within || time.Since(now.began) < within
}

// voters returns the voters of the latest configuration.
func (r *Replica) voters() []raft.Server {
	servers, _ := r.Servers() // none while Raft does not run
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

func (r *Replica) leadsIn(node *raft.Raft, term uint64) bool {
	return node.State() == raft.Leader && node.CurrentTerm() == term && r.Trouble() == nil
}

// committedIn reports whether an entry of the term is committed.
func (r *Replica) committedIn(node *raft.Raft, term uint64) bool {
	var entry raft.Log
	if r.stores.log.GetLog(node.CommitIndex(), &entry) == nil {
		return entry.Term == term
	}
	return node.Stats()["last_snapshot_term"] == strconv.FormatUint(term, 10) // the entry was compacted
}

// viewIndexFor returns the index of a view that has applied the committed entry. The view does not count no-ops and barriers.
func (r *Replica) viewIndexFor(committed uint64) (uint64, error) {
	view := r.opts.FSM.View()
	for i := committed; i > view.State().Index; i-- {
		var entry raft.Log
		err := r.stores.log.GetLog(i, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // only applied entries are compacted
		} else if err != nil {
			return 0, fmt.Errorf("read entry %d of the log: %w", i, err)
		}
		if changesState(&entry) {
			return i, nil
		}
	}
	return view.State().Index, nil
}

// confirmations tracks the heartbeats that a leader sends for reads. Reads are numbered. A heartbeat counts for all reads that began before
// it was sent, so concurrent reads share heartbeats.
type confirmations struct {
	mu       sync.Mutex // guards the following
	lastRead uint64
	voters   map[raft.ServerID]*confirmation
	answered chan struct{} // closed when a heartbeat ends
}

// confirmation is the progress of one voter in one term.
type confirmation struct {
	term     uint64
	read     uint64    // the last read that the voter has confirmed
	nextSend time.Time // the earliest time for the next heartbeat
}

// confirmLeadership returns nil when a quorum has accepted a heartbeat of the term that was sent after the call began.
func (r *Replica) confirmLeadership(ctx context.Context, node *raft.Raft, term uint64) error {
	c := &r.reads
	c.mu.Lock()
	c.lastRead++
	read := c.lastRead
	c.mu.Unlock()

	retry := time.NewTicker(confirmRetry)
	defer retry.Stop()
	for r.leadsIn(node, term) {
		confirmed, answered := r.countOrSend(r.voters(), term, read)
		if confirmed {
			return nil
		}
		select {
		case <-answered:
		case <-retry.C:
		case <-ctx.Done():
			return fmt.Errorf("no quorum has confirmed this leader: %w", ctx.Err())
		}
	}
	return ErrNotLeader
}

// countOrSend reports whether a quorum has confirmed the read. If not, it sends the heartbeats that are due, and returns a channel that is
// closed when one ends.
func (r *Replica) countOrSend(voters []raft.Server, term, read uint64) (confirmed bool, answered <-chan struct{}) {
	c := &r.reads
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.voters == nil {
		c.voters, c.answered = map[raft.ServerID]*confirmation{}, make(chan struct{})
	}
	votes, now := 0, time.Now()
	var due []raft.Server
	for _, s := range voters {
		v := c.voters[s.ID]
		if v == nil || v.term < term {
			v = &confirmation{term: term}
			c.voters[s.ID] = v
		}
		switch {
		case v.term != term: // this member has been elected again since the read began
		case string(s.ID) == r.opts.ID, v.read >= read:
			votes++
		case !now.Before(v.nextSend):
			due = append(due, s)
		}
	}
	if votes > len(voters)/2 {
		return true, nil
	}
	for _, s := range due {
		v := c.voters[s.ID]
		v.nextSend = now.Add(confirmOverdue)
		go r.sendHeartbeat(s, v, c.lastRead)
	}
	return false, c.answered
}

// sendHeartbeat sends the same message as Raft does, so members of all versions answer it. It ends with the transport at the latest.
func (r *Replica) sendHeartbeat(to raft.Server, v *confirmation, read uint64) {
	heartbeat := raft.AppendEntriesRequest{RPCHeader: r.rpcHeader(), Term: v.term}
	var answer raft.AppendEntriesResponse
	err := r.transport.AppendEntries(to.ID, to.Address, &heartbeat, &answer)

	c := &r.reads
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && answer.Success && answer.Term == v.term {
		v.read, v.nextSend = max(v.read, read), time.Time{}
	} else {
		v.nextSend = time.Now().Add(confirmRetry)
	}
	close(c.answered)
	c.answered = make(chan struct{})
}
