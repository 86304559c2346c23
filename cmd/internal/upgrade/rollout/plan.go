package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// Turn is one step of a plan: one member.
type Turn struct {
	Cluster, Member string
	Why             string   // role of the member; a leader first transfers its leadership
	Command         []string // to execute
}

// Name returns CLUSTER/MEMBER.
func (t Turn) Name() string { return t.Cluster + "/" + t.Member }

// Plan holds all turns in order, and the pause between two clusters.
type Plan struct {
	Turns []Turn
	Bake  time.Duration
}

// Options select the members of a plan.
type Options struct {
	Clusters []Cluster                         // in order; other clusters of the fleet are left alone
	Command  func(*Cluster) []string           // nil: members replace themselves
	Done     func(cluster, member string) bool // whether the member is already done
	Canary   string                            // only this member, as CLUSTER/MEMBER or MEMBER; "": all
}

// Make returns the plan for the observed clusters. It returns an error if the fleet file does not match them, or if the canary does
// not exist.
func Make(o Options, seen []View, bake time.Duration) (*Plan, error) {
	p := &Plan{Bake: bake}
	found := o.Canary == ""
	for i := range o.Clusters {
		c := &o.Clusters[i]
		at := slices.IndexFunc(seen, func(v View) bool { return v.Cluster == c.Name })
		if at < 0 {
			return nil, fmt.Errorf("the state of cluster %s is unknown", c.Name)
		}
		members := slices.Clone(seen[at].Members)
		slices.SortStableFunc(members, func(a, b Member) int { return cmp.Compare(rank(a.Role), rank(b.Role)) })
		for _, m := range members {
			chosen := o.Canary == "" || o.Canary == m.Name || o.Canary == c.Name+"/"+m.Name
			found = found || chosen
			if !chosen || o.Done != nil && o.Done(c.Name, m.Name) {
				continue
			}
			t := Turn{Cluster: c.Name, Member: m.Name, Why: m.Role}
			if o.Command != nil {
				var err error
				if t.Command, err = c.Command(o.Command(c), m.Name); err != nil {
					return nil, err
				}
			}
			p.Turns = append(p.Turns, t)
		}
	}
	if !found {
		return nil, fmt.Errorf("no server of these clusters is named %s", o.Canary)
	}
	return p, nil
}

// rank orders the turns: nonvoters first, the leader last.
func rank(role string) int {
	switch role {
	case admin.RoleLeader:
		return 2
	case admin.RoleVoter:
		return 1
	}
	return 0
}

// Metrics are metrics of a cluster that a turn must not worsen.
type Metrics struct {
	Peers     int    // active peers that are attached to a member that is up
	Uncounted bool   // a member did not report its peers
	Term      uint64 // Raft term; each election starts a new one
	Failed    uint64 // failed handoffs
	Voters    int    // voters that are up
	Answering int    // endpoints that answered a HELLO

	Problems   []problem.Problem        // problems that members report
	RoundTrips map[string]time.Duration // of the HELLO, by endpoint
}

// Gate compares the metrics before and after a turn and returns the reasons to stop.
func (p Pace) Gate(before, after Metrics, leader bool) (why []string) {
	if lost := before.Peers - after.Peers; before.Peers > 0 && !after.Uncounted && float64(lost) > p.MaxLostPeers*float64(before.Peers)+2 {
		why = append(why, fmt.Sprintf("%d of %d devices are gone (more than %.0f %%)", lost, before.Peers, 100*p.MaxLostPeers))
	}
	allowed := uint64(p.MaxElections)
	if !leader {
		allowed-- // at least 1, see WithDefaults
	}
	if e := after.Term - min(before.Term, after.Term); e > allowed {
		why = append(why, fmt.Sprintf("%d elections, at most %d expected", e, allowed))
	}
	if after.Voters < before.Voters {
		why = append(why, fmt.Sprintf("%d voters are up, %d before", after.Voters, before.Voters))
	}
	if after.Answering < before.Answering {
		why = append(why, fmt.Sprintf("%d endpoints answer a HELLO, %d before", after.Answering, before.Answering))
	}
	if f := after.Failed - min(before.Failed, after.Failed); f > uint64(before.Peers/50)+5 {
		why = append(why, fmt.Sprintf("%d handoffs failed", f))
	}
	for _, reported := range after.Problems {
		if !slices.ContainsFunc(before.Problems, func(known problem.Problem) bool { return sameProblem(known, reported) }) {
			why = append(why, reported.Member+": "+reported.Text)
		}
	}
	for _, at := range slices.Sorted(maps.Keys(after.RoundTrips)) {
		if was, is := before.RoundTrips[at], after.RoundTrips[at]; was > 0 && is > 2*was+p.MaxSlower {
			why = append(why, fmt.Sprintf("%s takes %s to answer a HELLO, %s before", at, is.Round(time.Millisecond), was.Round(time.Millisecond)))
		}
	}
	return why
}
