package rootctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// This file waits until a server that has joined is ready.

const (
	joinPollEvery = 300 * time.Millisecond
	joinPollLimit = 5 * time.Second // timeout of one request

	// voteWithin is twice the time for which the leader watches a new server before it gives it a vote.
	voteWithin = 20 * time.Second
	awaitsVote = "caught up, waiting to be promoted"
	standsBy   = "standing by, up to date"
)

// awaitMember waits until the member has caught up with the log and is a voter, or stands by. It returns the last state.
func (e *env) awaitMember(ctx context.Context, limit time.Duration, d *datadir.Dir) (string, error) {
	whole, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	line := e.newStatusLine()
	defer line.done()
	for caughtUpAt := time.Now(); ; {
		state, ready, err := joinProgress(whole, e.rootd(), d, time.Since(caughtUpAt))
		if err != nil || ready {
			return state, err
		}
		if state != awaitsVote {
			caughtUpAt = time.Now()
		}
		line.set(state)
		if wait.For(whole, joinPollEvery) {
			continue
		}
		if ctx.Err() != nil {
			return state, &userError{
				what: "stopped waiting", err: errors.New(state),
				hint: "the server continues in the background; run the same command again, or rootctl server list",
			}
		}
		return state, &userError{
			what: fmt.Sprintf("not ready after %s", limit), err: errors.New(state),
			hint: "the server continues in the background; see journalctl -u rootd and rootctl server list",
		}
	}
}

// joinProgress checks the progress of the local member once. An error means that further waiting is useless.
func joinProgress(ctx context.Context, c *admin.Client, d *datadir.Dir, caughtUpFor time.Duration) (state string, ready bool, err error) {
	id, cluster := uint16(d.Meta.Member), d.Meta.Cluster
	ctx, cancel := context.WithTimeout(ctx, joinPollLimit)
	defer cancel()
	m, err := c.Members(ctx)
	if errors.Is(err, admin.ErrNotFound) {
		return "", false, &userError{err: err, hint: "this rootd is too old for clusters: install the version of this rootctl"}
	}
	if errors.Is(err, admin.ErrUnavailable) {
		return "waiting to hear from the leader", false, nil
	}
	if err != nil {
		return "waiting for rootd to start", false, nil //nolint:nilerr // rootd may still start
	}
	if m.Cluster != cluster {
		return "", false, &userError{
			what: fmt.Sprintf("the running rootd belongs to cluster %s, the data directory to %s", m.Cluster, cluster),
			hint: "check --socket and --data-dir",
		}
	}
	for _, f := range m.Removed {
		if f.ID == id {
			return "", false, &userError{
				what: fmt.Sprintf("server %s was removed from the cluster at %s", f.Name, stamp(f.At)),
				hint: "to join again: stop rootd, move the data directory away, and use a new token",
			}
		}
	}
	state, ready = stateOfJoiner(m, id, caughtUpFor)
	return state, ready, nil
}

// stateOfJoiner describes a member that joins, and reports whether it is ready. The leader withholds a vote with which the cluster would
// survive less, so a member of a cluster that can lose a voter does not wait for one for long.
func stateOfJoiner(m *admin.Members, id uint16, caughtUpFor time.Duration) (state string, ready bool) {
	const fewestVoters = 3
	voters := 0
	var self *admin.Member
	for i, o := range m.Members {
		if o.Role == admin.RoleLeader || o.Role == admin.RoleVoter {
			voters++
		}
		if o.ID == id {
			self = &m.Members[i]
		}
	}
	switch {
	case self == nil || m.Leader == "":
		return "waiting to hear from the leader", false
	case self.Status != admin.StatusUp:
		return "starting (" + self.Status + ")", false
	case self.Role == admin.RoleLeader, self.Role == admin.RoleVoter && self.Lag <= caughtUp:
		return "a voter, up to date", true
	case self.AppliedIndex == 0 || self.Lag > caughtUp:
		return fmt.Sprintf("catching up: %s entries applied, %s to go", count(self.AppliedIndex), count(self.Lag)), false
	case m.MaxVoters > 0 && voters >= m.MaxVoters:
		return fmt.Sprintf("%s: %d servers vote already", standsBy, voters), true
	case voters >= fewestVoters && caughtUpFor >= voteWithin:
		return fmt.Sprintf("%s: %d servers vote, and the leader gives this one a vote when it is needed", standsBy, voters), true
	}
	return awaitsVote, false
}

// caughtUp is the largest lag, in log entries, of a member that counts as up to date.
const caughtUp = 250
