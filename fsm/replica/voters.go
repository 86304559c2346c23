package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

// Raft uses a new configuration as soon as it is in the leader's log. If most of the new voters do not answer, nothing is committed any
// more, not even the way back. So the leader changes one vote at a time, and first checks that the new voters have a quorum.

const (
	// answerWithin is how long a voter has at least to show that it follows the leader. The timing for long round trips gives it more.
	answerWithin = 2 * time.Second
	askAgain     = 100 * time.Millisecond // the pause between two calls to a voter
)

// ErrStandby is returned when a member that must not vote would get a vote.
var ErrStandby = errors.New("the member is a permanent nonvoter, or was removed")

// Answering returns those of the servers that answer now, can write their logs, and have contact with a leader. The status in the log is
// not enough for a change of the voters, because a dead member is still up there for some seconds. It works at any member.
func (m *Membership) Answering(ctx context.Context, servers []fsm.Server) []fsm.Server {
	heartbeat := answerWithin
	if timing := m.opts.Replica.now.Load(); timing != nil {
		heartbeat = max(heartbeat, timing.Heartbeat)
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeat)
	defer cancel()
	state := m.opts.View.State()
	answers := make([]bool, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		if state.StatusOf(fsm.ServerMember(s.ID)) == fsm.StatusDown {
			continue
		}
		asking.Go(func() {
			answers[i] = wait.Until(ctx, askAgain, func() bool { return m.hasContact(ctx, s, heartbeat) })
		})
	}
	asking.Wait()
	var answering []fsm.Server
	for i, s := range servers {
		if answers[i] {
			answering = append(answering, s)
		}
	}
	return answering
}

// hasContact reports whether a server leads, or has heard from the leader within the given time.
func (m *Membership) hasContact(ctx context.Context, s fsm.Server, within time.Duration) bool {
	var stats ServerStats
	var err error
	if s.ID == m.opts.Replica.opts.ID {
		stats = m.opts.Replica.ServerStats()
	} else {
		stats, err = m.opts.Stats(ctx, s.ID, s.Address)
	}
	return err == nil && stats.LastContact >= 0 && stats.LastContact <= within
}

// Promote is [Replica.Promote] with checks. More errors: [ErrQuorum], [ErrStandby].
func (m *Membership) Promote(ctx context.Context, id string) error {
	return m.changeVote(ctx, id, func(server *fsm.Server, others []fsm.Server) error {
		switch {
		case server == nil:
			return fmt.Errorf("promote server %s: %w", id, ErrNoServer)
		case server.Voter:
			return nil
		}
		if _, err := m.checkQuorum(ctx, append(others, *server)); err != nil {
			return err
		}
		if err := m.fenceRemoval(ctx, *server); err != nil {
			return err
		}
		if m.opts.desired(id).vote == fsm.VoteStandby {
			return ErrStandby
		}
		return m.opts.Replica.Promote(ctx, id)
	})
}

// fenceRemoval writes the configuration again, unchanged. That changes [fsm.Roles], so the log refuses a removal that was decided for a
// non-voter and arrives after its promotion. A removal that came earlier is in the view when fenceRemoval returns.
func (m *Membership) fenceRemoval(ctx context.Context, s fsm.Server) error {
	_, err := ask(ctx, m.opts.Replica, needsDisk, func(node *raft.Raft) raft.IndexFuture {
		return node.AddNonvoter(raft.ServerID(s.ID), raft.ServerAddress(s.Address), 0, enqueueTimeout)
	})
	return err
}

// Demote is [Replica.Demote] with checks. It succeeds for a server that does not exist. The leader does not demote itself: it returns
// [ErrNotLeader] if another voter can take over, so the caller retries at the next leader. More errors: [ErrQuorum].
func (m *Membership) Demote(ctx context.Context, id string) error {
	return m.changeVote(ctx, id, func(server *fsm.Server, others []fsm.Server) error {
		if server == nil || !server.Voter {
			return nil
		}
		answering, err := m.checkQuorum(ctx, others)
		if err != nil {
			return err
		}
		if id != m.opts.Replica.opts.ID {
			return m.opts.Replica.Demote(ctx, id)
		}
		staysVoter := func(s fsm.Server) bool { return m.opts.desired(s.ID).vote != fsm.VoteStandby }
		if !slices.ContainsFunc(answering, staysVoter) {
			return fmt.Errorf("%w: all other voters are being demoted or removed", ErrQuorum)
		}
		return fmt.Errorf("%w: member %s must transfer the leadership first", ErrNotLeader, id)
	})
}

// removeServer is [Replica.Remove] with the check of the quorum.
func (m *Membership) removeServer(ctx context.Context, id string) error {
	return m.changeVote(ctx, id, func(server *fsm.Server, others []fsm.Server) error {
		if server != nil && server.Voter {
			if _, err := m.checkQuorum(ctx, others); err != nil {
				return err
			}
		}
		return m.opts.Replica.Remove(ctx, id)
	})
}

// changeVote calls change at the leader, while no other vote changes. server is nil if Raft does not have it. others are the other voters.
func (m *Membership) changeVote(ctx context.Context, id string, change func(server *fsm.Server, others []fsm.Server) error) error {
	select {
	case m.changing <- struct{}{}:
		defer func() { <-m.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !m.opts.Replica.IsLeader() {
		return ErrNotLeader
	}
	servers, err := m.opts.Replica.Servers()
	if err != nil {
		return err
	}
	var server *fsm.Server
	var others []fsm.Server
	for _, s := range fsm.ConfigurationOf(0, raft.Configuration{Servers: servers}).Servers {
		if s.ID == id {
			server = &s
		} else if s.Voter {
			others = append(others, s)
		}
	}
	return change(server, others)
}

// checkQuorum returns the voters that answer, or an error if they are not a majority.
func (m *Membership) checkQuorum(ctx context.Context, voters []fsm.Server) ([]fsm.Server, error) {
	if len(voters) == 0 {
		return nil, ErrLastVoter
	}
	answering := m.Answering(ctx, voters)
	needed := len(voters)/2 + 1
	switch {
	case len(answering) >= needed:
		return answering, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case !m.opts.Replica.IsLeader():
		return nil, ErrNotLeader
	}
	return nil, fmt.Errorf("%w: %d of its %d voters would answer, %d are needed", ErrQuorum, len(answering), len(voters), needed)
}

// checkedRaft is Raft as autopilot gets it. Autopilot decides from a state that is seconds old, so its changes need the same checks.
type checkedRaft struct {
	*raft.Raft
	promote, demote func(id string) error
}

func (r checkedRaft) AddVoter(id raft.ServerID, _ raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	return finished{r.promote(string(id))}
}

func (r checkedRaft) DemoteVoter(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return finished{r.demote(string(id))}
}

// finished is the future of a change that has ended. Autopilot does not use the index.
type finished struct{ err error }

func (f finished) Error() error { return f.err }
func (finished) Index() uint64  { return 0 }
