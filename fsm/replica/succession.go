package replica

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

const (
	successionEvery = 100 * time.Millisecond // between looks at the last contact with a silent leader
	askVotersWithin = time.Second
	// askSlowVotersWithin applies if no quorum exists without a slow voter. Its round trip alone may take seconds.
	askSlowVotersWithin = 10 * time.Second
)

// RunSuccession replaces a dead leader sooner than Raft's timeouts do, until ctx ends. It returns nil.
//
// Between continents, each follower waits 4 to 12 seconds by itself, and an election needs a majority that has given up. So after the
// setting member_lost_after, followers ask each other. If a majority has not heard the leader for longer than its lease, it has stepped down
// or is dead, and an election is due in any case. Then the voter with the second best log tells the one with the best log to start it.
// Whatever goes wrong here, Raft's timeouts still apply.
func (m *Membership) RunSuccession(ctx context.Context) error {
	r := m.opts.Replica
	var last reign
	for wait.For(ctx, r.successionPause()) {
		node := r.node()
		if node == nil || r.Trouble() != nil || node.State() == raft.Leader {
			last = reign{}
			continue
		}
		term := node.CurrentTerm()
		if _, leader := node.LeaderWithID(); leader != "" {
			last.follow(leader, term)
		}
		if contact := node.LastContact(); last.leader != "" && !contact.Equal(last.prepared) && time.Since(contact) > r.now.Load().Lease {
			last.prepared = contact
			r.prepareElection(last.leader)
		}
		if m.overdue(node, last) {
			last.ended = m.nominate(ctx, node, last)
		}
	}
	return nil
}

// successionPause returns the time until the next look at the last contact with the leader. Nothing is due before its lease has passed.
func (r *Replica) successionPause() time.Duration {
	node := r.node()
	if node == nil {
		return wait.UntilTick(successionEvery)
	}
	pause := wait.UntilTick(wait.Rest)
	if node.State() == raft.Leader {
		return pause
	}
	leaseLeft := r.now.Load().Lease - time.Since(node.LastContact())
	return min(pause, max(leaseLeft, wait.UntilTick(successionEvery)))
}

// reign is the leader that this member has followed last.
type reign struct {
	leader   raft.ServerID
	term     uint64
	prepared time.Time // the last contact before the silence for which prepareElection has run
	ended    bool      // this member has nominated a successor; it does so once
}

func (r *reign) follow(leader raft.ServerID, term uint64) {
	if leader != r.leader || term != r.term {
		*r = reign{leader: leader, term: term}
	}
}

// prepareElection opens a connection to each other voter. Followers do not talk to each other, so they have none, or only broken ones
// from before a restart. A new one costs two round trips, and a broken one costs a whole election timeout.
func (r *Replica) prepareElection(silent raft.ServerID) {
	for _, v := range r.voters() {
		if v.ID == silent || string(v.ID) == r.opts.ID {
			continue
		}
		go func() { // ends with the transport at the latest
			harmless := raft.RequestPreVoteRequest{RPCHeader: r.rpcHeader()} // a pre-vote changes nothing
			for range connsPerMember + 1 {
				if r.transport.RequestPreVote(v.ID, v.Address, &harmless, new(raft.RequestPreVoteResponse)) == nil {
					return
				}
			}
		}()
	}
}

// overdue reports whether the leader has been silent for too long, and no election has begun since.
func (m *Membership) overdue(node *raft.Raft, last reign) bool {
	after := m.opts.View.State().Settings.MemberLostAfter
	if after == 0 || last.leader == "" || last.ended || node.CurrentTerm() != last.term {
		return false
	}
	return time.Since(node.LastContact()) > max(after, m.opts.Replica.now.Load().Lease)
}

// nominate asks the other voters, and reports whether it was this member's part to start the election.
func (m *Membership) nominate(ctx context.Context, node *raft.Raft, last reign) bool {
	r := m.opts.Replica
	voters := r.voters()
	asked, within := votersToAsk(voters, last.leader, r.slowVoters())
	answered := m.askVoters(ctx, asked, within)
	successor, nominator, ok := chooseSuccessor(answered, len(voters), r.now.Load().Lease)
	if !ok || string(nominator.ID) != r.opts.ID || !m.overdue(node, last) {
		return false
	}
	m.log.Info("the leader is silent; starting an election", "leader", string(last.leader), "to", string(successor.ID))
	order := raft.TimeoutNowRequest{RPCHeader: r.rpcHeader()}
	if err := r.transport.TimeoutNow(successor.ID, successor.Address, &order, new(raft.TimeoutNowResponse)); err != nil {
		m.log.Info("election not started; Raft's timeouts apply", "to", string(successor.ID), "error", err)
	}
	return true
}

// voterProgress is a voter, and what it has reported about itself.
type voterProgress struct {
	raft.Server
	ServerStats
}

// votersToAsk returns the voters whose answers are worth the wait: not the silent leader, and slow ones only if a quorum needs them.
// within is how long that wait may be.
func votersToAsk(voters []raft.Server, silent raft.ServerID, slow map[raft.ServerID]bool) (asked []raft.Server, within time.Duration) {
	followers := slices.DeleteFunc(slices.Clone(voters), func(v raft.Server) bool { return v.ID == silent })
	fast := slices.DeleteFunc(slices.Clone(followers), func(v raft.Server) bool { return slow[v.ID] })
	if len(fast) > len(voters)/2 || len(fast) == len(followers) {
		return fast, askVotersWithin
	}
	return followers, askSlowVotersWithin
}

// askVoters returns the voters that answer in time, this one included.
func (m *Membership) askVoters(ctx context.Context, voters []raft.Server, within time.Duration) (answered []voterProgress) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, v := range voters {
		asking.Go(func() {
			stats, err := m.opts.Replica.ServerStats(), error(nil)
			if string(v.ID) != m.opts.Replica.opts.ID {
				stats, err = m.opts.Stats(ctx, string(v.ID), string(v.Address))
			}
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				answered = append(answered, voterProgress{v, stats})
			}
		})
	}
	asking.Wait()
	return answered
}

// chooseSuccessor returns the voter that every other would vote for, and the one that tells it so. All members choose alike from the same
// answers, so votes are not split. It returns false unless more than half of all voters have been without a leader for the lease.
func chooseSuccessor(answered []voterProgress, voters int, lease time.Duration) (successor, nominator raft.Server, ok bool) {
	orphans := slices.DeleteFunc(answered, func(v voterProgress) bool { return v.LastContact <= lease })
	if len(orphans) <= voters/2 || len(orphans) < 2 {
		return successor, nominator, false
	}
	slices.SortFunc(orphans, func(a, b voterProgress) int {
		return cmp.Or(cmp.Compare(b.LastTerm, a.LastTerm), cmp.Compare(b.LastIndex, a.LastIndex), followersFirst(a, b), cmp.Compare(a.ID, b.ID))
	})
	return orphans[0].Server, orphans[1].Server, true
}

// followersFirst prefers a voter that can be nominated. A candidate whose pre-vote was refused ignores the order, and waits for its
// election timeout.
func followersFirst(a, b voterProgress) int {
	switch {
	case a.IsCandidate == b.IsCandidate:
		return 0
	case b.IsCandidate:
		return -1
	}
	return 1
}
