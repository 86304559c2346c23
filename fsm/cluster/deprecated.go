package cluster

import (
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/problem"
)

// Problems returns the texts of the problems of addresses, data directories, clocks and names.
//
// Deprecated: Use [Cluster.ListProblems].
func (c *Cluster) Problems() []string { return problem.Texts(c.setupProblems()) }

// Problems returns the texts of [Presence.ListProblems].
//
// Deprecated: Use [Presence.ListProblems].
func (p *Presence) Problems() (all []string) { return problem.Texts(p.ListProblems()) }

// Problem returns the text of [Authority.ListProblems], or "".
//
// Deprecated: Use [Authority.ListProblems].
func (a *Authority) Problem(now time.Time) string {
	return strings.Join(problem.Texts(a.ListProblems(now)), "; ")
}

// Problem returns the text of [ConsistencyChecker.ListProblems], or "".
//
// Deprecated: Use [ConsistencyChecker.ListProblems].
func (c *ConsistencyChecker) Problem() string {
	return strings.Join(problem.Texts(c.ListProblems()), "; ")
}

// QuorumNotices returns a warning if the cluster has two voters.
//
// Deprecated: Use [Cluster.ListProblems].
func QuorumNotices(state *fsm.State) []string {
	return problem.Texts(problem.TwoVoters.If("", twoVotersWarning(state, state.StatusOf)))
}
