package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

const (
	continentRTT = 100 * time.Millisecond // has the same timing as an unknown round trip
	farthestRTT  = 475 * time.Millisecond // between the farthest pairs of cities; a longer round trip is a fault, not a distance
)

// roundTrips are the round trips between members, by their last reports. A pair without a report has 0.
type roundTrips map[[2]table.MemberID]time.Duration

func roundTripsOf(st *fsm.State) roundTrips {
	trips := roundTrips{}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Health == nil {
			continue
		}
		for _, p := range m.Health.Probes {
			trips[[2]table.MemberID{m.ID, p.Member}] = time.Duration(p.RTT) * time.Microsecond
		}
	}
	return trips
}

func (t roundTrips) between(a, b table.MemberID) time.Duration {
	return max(t[[2]table.MemberID{a, b}], t[[2]table.MemberID{b, a}])
}

// shortest returns the shorter of the two reports about a pair. A delay can only make members seem farther apart than they are.
func (t roundTrips) shortest(a, b table.MemberID) time.Duration {
	there, back := t[[2]table.MemberID{a, b}], t[[2]table.MemberID{b, a}]
	return cmp.Or(min(there, back), there, back)
}

// toNearest returns the round trip within which a member reaches n of the voters, itself included.
func (t roundTrips) toNearest(member table.MemberID, voters []table.MemberID, n int) time.Duration {
	if n > len(voters) || n == 0 {
		return 0
	}
	trips := make([]time.Duration, len(voters))
	for i, voter := range voters {
		trips[i] = t.between(member, voter)
	}
	slices.Sort(trips)
	return trips[n-1]
}

// forElection returns the round trip that the timing of a member must allow for; 0 if it is unknown.
//
// Any living voter may lead, so the distances between them count for all members. A slow link counts only for a member that has no quorum
// without it. So a slow member gets long timeouts and starts no elections, while the others keep theirs.
func (t roundTrips) forElection(self table.MemberID, voters, living []table.MemberID) time.Duration {
	if len(voters) == 1 && voters[0] == self {
		return continentRTT // it has no elections, but must be ready for a second voter
	}
	quorum := len(voters)/2 + 1
	if len(living) < quorum { // the next election needs some of the others
		living = voters
	}
	rtt := t.toNearest(self, living, quorum)
	for i, a := range living {
		for _, b := range living[:i] {
			distance := t.between(a, b)
			if distance <= farthestRTT {
				rtt = max(rtt, distance)
			}
		}
	}
	return rtt
}

// electionRTT returns the round trip that this member's timing follows, and whether it needs a slow link for its quorum.
func (r *Replica) electionRTT(st *fsm.State) (rtt time.Duration, overSlowLink bool) {
	self, trips := fsm.ServerMember(r.opts.ID), roundTripsOf(st)
	var voters, living []table.MemberID
	for _, s := range st.Voters.Servers {
		if !s.Voter {
			continue
		}
		id := fsm.ServerMember(s.ID)
		voters = append(voters, id)
		if st.StatusOf(id) == fsm.StatusUp {
			living = append(living, id)
		}
	}
	// The timeouts are ten round trips, so they bear a queue that doubles the way to a quorum.
	toQuorum := trips.toNearest(self, living, len(voters)/2+1)
	rtt = max(r.distances.update(trips, time.Now()).forElection(self, voters, living), toQuorum/2)
	if r.outage.long {
		// Without a leader the log cannot show which voters have died, so any of them may be needed. That includes one whose promotion is
		// not committed.
		latest := membersOf(r.voters())
		rtt = max(rtt, trips.toNearest(self, latest, len(latest)))
	}
	return rtt, toQuorum > farthestRTT
}

func membersOf(servers []raft.Server) []table.MemberID {
	members := make([]table.MemberID, len(servers))
	for i, s := range servers {
		members[i] = fsm.ServerMember(string(s.ID))
	}
	return members
}

// slowVoters returns the voters that reach a quorum only over a slow link.
func (r *Replica) slowVoters() map[raft.ServerID]bool {
	voters, trips := r.voters(), roundTripsOf(r.opts.FSM.View().State())
	members := membersOf(voters)
	slow := map[raft.ServerID]bool{}
	for i, voter := range voters {
		if trips.toNearest(members[i], members, len(voters)/2+1) > farthestRTT {
			slow[voter.ID] = true
		}
	}
	return slow
}

// outage tracks the time in which elections bring no leader that commits. With too short a lease, each winner steps down before that.
type outage struct {
	commit uint64    // the highest commit index so far
	since  time.Time // when a leader was first missing after that commit; zero: never
	long   bool      // there is no leader, and an ordinary election would have ended
}

// outageAfter, plus two election timeouts, is the time for an ordinary election with a few split votes.
const outageAfter = 5 * time.Second

func (o *outage) observe(hasLeader bool, commit uint64, timing Timing, now time.Time) {
	if commit > o.commit {
		*o = outage{commit: commit}
	}
	if !hasLeader && o.since.IsZero() {
		o.since = now
	}
	o.long = !hasLeader && now.Sub(o.since) >= outageAfter+2*timing.Election
}
