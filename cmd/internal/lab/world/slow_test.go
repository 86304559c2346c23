package world

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

const slowRoundTrip = 2500 * time.Millisecond

// slowDown sets the round trip between a city and all others. The function that it returns restores the measured ones.
func (e *earth) slowDown(rtt time.Duration, cities ...int) (restore func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	usual := e.rtt
	e.rtt = func(a, b int) time.Duration {
		if a != b && (slices.Contains(cities, a) || slices.Contains(cities, b)) {
			return rtt
		}
		return usual(a, b)
	}
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.rtt = usual
	}
}

// commit puts a command into the log, and retries until it is committed.
func (w *world) commit(c fsm.Command) {
	w.Helper()
	w.until("an entry is committed", 3*time.Minute, func() bool {
		leader := w.leads()
		if leader == nil {
			return false
		}
		ctx, cancel := context.WithTimeout(w.Context(), 20*time.Second)
		defer cancel()
		_, err := leader.Cluster.Replica.ProposeOnce(ctx, c)
		return err == nil
	})
}

// replaceLeader kills the leader, and returns its host and the time until another one has committed an entry.
func (w *world) replaceLeader() (*host, time.Duration) {
	w.Helper()
	dead := w.leader().host
	dead.kill()
	began := time.Now()
	w.commit(&fsm.Health{})
	return dead, time.Since(began)
}

func (h *host) heartbeat() time.Duration { return h.running().Cluster.Replica.Stats().Timing.Heartbeat }

// heartbeatsAtMost reports whether all running members but one have a heartbeat timeout within the limit.
func (w *world) heartbeatsAtMost(limit time.Duration, except *host) bool {
	return !slices.ContainsFunc(w.hosts, func(h *host) bool { return h != except && h.running() != nil && h.heartbeat() > limit })
}

// withOneInParis runs f with members in Amsterdam, and a last one in Paris that does not lead.
func withOneInParis(t *testing.T, members int, vote fsm.Vote, f func(w *world, inParis *host)) {
	t.Helper()
	cities := append(slices.Repeat([]int{amsterdam}, members-1), paris)
	inWorld(t, 1, members, cities, func(w *world) {
		if vote == fsm.VoteStandby {
			w.commit(&fsm.MemberSet{ID: table.MemberID(members), SetVote: true, Vote: vote})
			w.commit(&fsm.Set{Key: "voters", Value: "3"})
		}
		time.Sleep(40 * time.Second) // round trips have been measured
		for _, h := range w.hosts {  // a member that runs would take ten minutes to shorten its timeouts
			h.stop()
			h.start()
			w.settle()
		}
		time.Sleep(20 * time.Second)
		if !w.heartbeatsAtMost(time.Second, nil) {
			w.Fatal("the members do not have the timeouts of one site")
		}
		inParis := w.hosts[members-1]
		if w.leader().host == inParis {
			if _, err := inParis.running().Cluster.Replica.TransferLeadership(w.Context(), ""); err != nil {
				w.Fatal(err)
			}
		}
		f(w, inParis)
	})
}

// One member has a round trip of 2.5 s. The others keep their timeouts and their leader, and replace a dead leader as fast as before.
func TestSlowMemberSlowsNobody(t *testing.T) {
	long(t)
	const within = 8 * time.Second // as in TestLeaderDies: the usual 1 to 3 s, and some split votes
	for _, c := range []struct {
		name           string
		members        int
		vote           fsm.Vote
		dies, recovers bool
	}{
		{name: "non-voter, alive", members: 4, vote: fsm.VoteStandby},
		{name: "non-voter, dead", members: 4, vote: fsm.VoteStandby, dies: true},
		{name: "voter of five, alive", members: 5},
		{name: "voter of five, dead", members: 5, dies: true},
		{name: "voter of three, fast again", members: 3, recovers: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withOneInParis(t, c.members, c.vote, func(w *world, slow *host) {
				leader := w.leader().Cluster.Replica
				usual := leader.Stats()
				restore := w.slowDown(slowRoundTrip, paris)
				time.Sleep(2 * time.Minute)
				now := leader.Stats()
				if !w.heartbeatsAtMost(usual.Timing.Heartbeat, slow) || now.Term != usual.Term || now.Restarts != usual.Restarts {
					t.Errorf("the slow member disturbs the others: the leader has %+v, and had %+v", now, usual)
				}
				if c.dies {
					slow.kill()
				}
				if c.recovers {
					restore()
					time.Sleep(90 * time.Second)
					if got := slow.heartbeat(); got != usual.Timing.Heartbeat {
						t.Errorf("the member is fast again, but its heartbeat timeout is %v", got)
					}
				}
				_, took := w.replaceLeader()
				w.logEvent("heartbeat timeout %v; a new leader committed after %v", now.Timing.Heartbeat, took)
				if took > within {
					t.Errorf("a new leader committed after %v, want %v at most", took, within)
				}
				restore()
			})
		})
	}
}

// Of three voters, one is slow and the leader dies. The other two need long timeouts, but cannot agree on them through the log.
func TestElectionThatNeedsTheSlowVoter(t *testing.T) {
	long(t)
	for _, rtt := range []time.Duration{700 * time.Millisecond, slowRoundTrip} {
		t.Run(rtt.String(), func(t *testing.T) {
			withOneInParis(t, 3, fsm.VoteAuto, func(w *world, slow *host) {
				usual := w.leader().host.heartbeat()
				defer w.slowDown(rtt, paris)()
				time.Sleep(2 * time.Minute)
				dead, took := w.replaceLeader()
				w.logEvent("a new leader committed after %v", took)
				if took > 90*time.Second {
					t.Errorf("a new leader committed after %v", took)
				}
				// The timeouts shrink after the election. For that the slow voter may hand over to the other one, but not the reverse.
				if w.leader().host == slow {
					time.Sleep(time.Minute)
				}
				w.keepsItsLeader(3 * time.Minute)
				dead.start()
				w.until("the timeouts are short again", 2*time.Minute, func() bool { return w.heartbeatsAtMost(usual, slow) })
			})
		})
	}
}

// All voters are farther apart than any two cities. Their timeouts stop at the ceiling, and they still elect.
func TestVotersThatAreAllFarApart(t *testing.T) {
	long(t)
	cities := []int{amsterdam, frankfurt, paris}
	inWorld(t, 1, 3, cities, func(w *world) {
		for _, rtt := range []time.Duration{600 * time.Millisecond, 1500 * time.Millisecond} {
			defer w.slowDown(rtt, cities...)()
			time.Sleep(3 * time.Minute)
		}
		if !w.heartbeatsAtMost(10*time.Second, nil) {
			t.Errorf("heartbeat timeout %v", w.hosts[0].heartbeat())
		}
		w.keepsItsLeader(3 * time.Minute)
		_, took := w.replaceLeader()
		w.logEvent("a new leader committed after %v", took)
	})
}

func (w *world) keepsItsLeader(d time.Duration) {
	w.Helper()
	leader := w.leader().Cluster.Replica
	term := leader.Stats().Term
	time.Sleep(d)
	if now := leader.Stats(); now.Term != term || !leader.IsLeader() {
		w.Errorf("the leader of term %d is %s in term %d", term, now.State, now.Term)
	}
}
