package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

// callReadIndex gets the result of [replica.Replica.ReadIndex] from the leader.
const callReadIndex Call[None, uint64] = "read-index/1"

const (
	syncWithin = 3 * time.Second // the longest wait of [Log.Sync], and the longest round

	// After a round has timed out, callers wait only for the beginning of each round, for a while. Otherwise every request to a member that
	// is half cut off, or far behind, would take syncWithin.
	impatientWait = 250 * time.Millisecond
	impatientFor  = 5 * time.Second

	// handoverWithin is how long after the last contact with a leader a round waits for the next leader. It covers a transfer of the
	// leadership and a restart of Raft, but not the election after a crash.
	handoverWithin = time.Second
	leaderPoll     = 20 * time.Millisecond
)

var errSyncTimeout = fmt.Errorf("this server has not caught up with a quorum in time: %w", context.DeadlineExceeded)

// Sync returns nil when the view shows every change that was acknowledged before the call, by any member. It writes nothing to the log.
// It waits three seconds at most, and fails at once if there has been no leader for a second.
//
// Errors wrap [replica.ErrNotLeader], [context.DeadlineExceeded], or that of ctx.
func (l *Log) Sync(ctx context.Context) error {
	round, patience := l.rounds.join(ctx, l.syncOnce)
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-round.done:
		return round.err
	case <-timeout.C:
		return errSyncTimeout
	case <-ctx.Done():
		return ctx.Err()
	}
}

// syncForRequest is [Log.Sync] for a request of an operator or a tool, whose parts share one round: see [admin.ConfirmOnce].
func (l *Log) syncForRequest(ctx context.Context) error {
	return admin.ConfirmOnce(ctx, func(ctx context.Context) error {
		l.confirmations.Add(1)
		return l.Sync(ctx)
	})
}

// Confirmations returns how often a request has waited for a quorum to confirm the view.
func (l *Log) Confirmations() uint64 { return l.confirmations.Load() }

// CatchUp is [Log.Sync] for callers that go on with the old view if it fails.
func (l *Log) CatchUp(ctx context.Context) {
	if err := l.Sync(ctx); err != nil {
		l.logger.Debug("not caught up with the leader", "error", err)
	}
}

// syncRounds lets concurrent callers share rounds. One round runs at a time. A caller never joins the running round, because that may have
// got its index before the call.
type syncRounds struct {
	mu        sync.Mutex // guards the following
	next      *syncRound // nil: no caller waits for it
	began     time.Time  // of the running round; zero: none runs
	timedOut  time.Time  // end of the last round, if it timed out
	confirmed time.Time  // start of the last successful round: the view has all changes up to then

	stopped bool               // no round begins any more
	cancel  context.CancelFunc // ends the rounds that run; nil: none has run
	running sync.WaitGroup
}

type syncRound struct {
	done chan struct{}
	err  error // valid when done is closed
}

// join returns the next round, and how long the caller should wait for it.
func (s *syncRounds) join(ctx context.Context, syncOnce func(context.Context) error) (*syncRound, time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		refused := &syncRound{done: make(chan struct{}), err: fmt.Errorf("%w: %w", replica.ErrNotLeader, replica.ErrNotRunning)}
		close(refused.done)
		return refused, syncWithin
	}
	if s.next == nil {
		s.next = &syncRound{done: make(chan struct{})}
	}
	if s.began.IsZero() {
		s.began = time.Now()
		rounds, cancel := context.WithCancel(context.WithoutCancel(ctx))
		s.cancel = cancel
		s.running.Go(func() {
			defer cancel()
			s.run(rounds, syncOnce)
		})
	}
	if time.Since(s.timedOut) < impatientFor {
		return s.next, impatientWait - time.Since(s.began)
	}
	return s.next, syncWithin
}

// run runs rounds until no caller waits. A round goes on after its callers have left, so that later callers profit from its result.
func (s *syncRounds) run(ctx context.Context, syncOnce func(context.Context) error) {
	for round := s.begin(); round != nil; round = s.begin() {
		ctx, cancel := context.WithTimeout(ctx, syncWithin)
		round.err = syncOnce(ctx)
		s.mu.Lock()
		if round.err == nil {
			s.confirmed, s.timedOut = s.began, time.Time{}
		} else if time.Since(s.began) >= syncWithin {
			s.timedOut, round.err = time.Now(), errSyncTimeout
		}
		s.mu.Unlock()
		cancel()
		close(round.done)
	}
}

// stop ends the rounds, which outlive their callers, and waits for that. Later callers are refused.
func (s *syncRounds) stop() {
	s.mu.Lock()
	s.stopped = true
	if s.cancel != nil {
		s.cancel()
	}
	s.mu.Unlock()
	s.running.Wait()
}

// begin takes the next round. It returns nil if there is none.
func (s *syncRounds) begin() *syncRound {
	s.mu.Lock()
	defer s.mu.Unlock()
	round := s.next
	s.next, s.began = nil, time.Time{}
	if round != nil {
		s.began = time.Now()
	}
	return round
}

func (s *syncRounds) lastConfirmed() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmed
}

// syncOnce is one round. It retries while the leadership moves.
func (l *Log) syncOnce(ctx context.Context) error {
	for {
		if why := l.view.State().Halted; why != "" {
			return fmt.Errorf("%w: %w: %s", replica.ErrNotLeader, fsm.ErrHalted, why)
		}
		err := l.syncWithLeader(ctx)
		if err == nil {
			return nil
		}
		mayRetry := errors.Is(err, errLeaderChanged) || l.replica.ExpectsLeader(handoverWithin)
		if !mayRetry || !wait.For(ctx, leaderPoll) {
			if !errors.Is(err, replica.ErrNotLeader) {
				err = fmt.Errorf("%w: %w", replica.ErrNotLeader, err)
			}
			return err
		}
	}
}

// syncWithLeader gets the read index and waits until the view has it.
func (l *Log) syncWithLeader(ctx context.Context) error {
	if l.calls == nil || l.replica.IsLeader() || l.replica.DecidesAlone() {
		index, err := l.replica.ReadIndex(ctx)
		if err != nil {
			return err
		}
		return l.replica.WaitApplied(ctx, index)
	}
	leader := l.leaderID()
	ctx, cancel := untilLeaderChanges(ctx, func() bool { return l.leaderID() != leader })
	defer cancel()
	index, err := callReadIndex.AskLeader(ctx, l.calls, None{})
	if err == nil {
		err = l.replica.WaitApplied(ctx, index)
	} else if rpc.CodeOf(err) == rpc.CodeUnknownCall {
		err = l.syncWithVoters(ctx, leader)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (l *Log) handleReadIndex(ctx context.Context, _ pki.Peer, _ None) (uint64, error) {
	return l.replica.ReadIndex(ctx)
}

// syncWithVoters is for a leader of a version without [callReadIndex]. Every acknowledged change is in the logs of a majority. So the
// leader's log has all of them if the logs of a majority have no later term.
func (l *Log) syncWithVoters(ctx context.Context, leader string) error {
	leaderLog, err := callStats.Ask(ctx, l.calls, fsm.ServerMember(leader), None{})
	if err != nil {
		return err
	}
	if leaderLog.LastContact != 0 { // only a leader reports 0
		return fmt.Errorf("%w: server %s no longer leads", replica.ErrNotLeader, leader)
	}
	servers := l.view.State().Voters.Servers
	agrees, voters := make(chan bool, len(servers)), 0
	for _, s := range servers {
		if !s.Voter {
			continue
		}
		voters++
		go func() { agrees <- s.ID == leader || l.logEndsBy(ctx, s.ID, leaderLog.LastTerm) }()
	}
	agreed := 0
	for range voters {
		if <-agrees {
			agreed++
		}
		if agreed > voters/2 {
			return l.replica.WaitApplied(ctx, leaderLog.LastIndex)
		}
	}
	return fmt.Errorf("%w: no quorum has confirmed server %s as the leader", replica.ErrNotLeader, leader)
}

// logEndsBy reports whether a server answers, and has no entry of a later term than the given one.
func (l *Log) logEndsBy(ctx context.Context, server string, term uint64) bool {
	var stats replica.ServerStats
	var err error
	if member := fsm.ServerMember(server); member == l.calls.self {
		stats = l.replica.ServerStats()
	} else {
		stats, err = callStats.Ask(ctx, l.calls, member, None{})
	}
	return err == nil && stats.LastIndex > 0 && stats.LastTerm <= term
}
