package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/table"
)

// A write takes one round trip from the leader to the nearer half of the voters. This file decides, from the round trips alone, which
// members should vote and which should lead. It changes nothing: see [placer].

const (
	// regionRTT is the round trip within which members count as one region, and so may fail together.
	regionRTT = 30 * time.Millisecond

	// A change must make writes faster by at least leastGain, and by at least a fifth.
	leastGain      = 10 * time.Millisecond
	leastGainShare = 5
)

// candidate is a member that is up, and that operators allow to vote.
type candidate struct {
	id       table.MemberID
	mustVote bool
	mayLead  bool
	priority uint8
}

// placement is the voters and their leader.
type placement struct {
	leader table.MemberID
	voters []table.MemberID // ascending
}

func (p placement) equal(other placement) bool {
	return p.leader == other.leader && slices.Equal(p.voters, other.voters)
}

// rating is how good a placement is.
type rating struct {
	priority uint8         // of the leader
	survives bool          // a quorum is left after the loss of any region
	write    time.Duration // from the leader to a quorum
	others   time.Duration // the sum of the same for all voters, because one of them leads after a failure
}

// compare is negative if r is better than other.
func (r rating) compare(other rating) int {
	return cmp.Or(cmp.Compare(other.priority, r.priority), cmp.Compare(bit(other.survives), bit(r.survives)),
		cmp.Compare(r.write, other.write), cmp.Compare(r.others, other.others))
}

// isWorthAChangeFrom reports whether r is better than the present rating by more than the noise of measurements.
func (r rating) isWorthAChangeFrom(present rating) bool {
	if r.priority != present.priority || r.survives != present.survives {
		return r.compare(present) < 0
	}
	return present.write-r.write >= max(leastGain, present.write/leastGainShare)
}

// topology is what a placement is chosen from.
type topology struct {
	trips      roundTrips
	candidates []candidate // ascending by ID
	maxVoters  int
}

// choose returns the placement that the cluster should have. That is the present one, unless another is clearly better. If another
// leader is enough, the voters stay. All present voters must be candidates.
func (s topology) choose(present placement) placement {
	chosen := present
	if best := s.bestLeaderOf(present.voters); s.rate(best).isWorthAChangeFrom(s.rate(present)) {
		chosen = best
	}
	if !s.isMeasured() {
		return chosen
	}
	if best := s.best(); s.rate(best).isWorthAChangeFrom(s.rate(chosen)) {
		return best
	}
	return chosen
}

// isMeasured reports whether the round trips between all candidates are known.
func (s topology) isMeasured() bool {
	ids := make([]table.MemberID, len(s.candidates))
	for i, c := range s.candidates {
		ids[i] = c.id
	}
	return s.trips.knowsAll(ids)
}

// bestLeaderOf returns the best placement with the given voters.
func (s topology) bestLeaderOf(voters []table.MemberID) placement {
	var options []placement
	for _, c := range s.candidates {
		if c.mayLead && slices.Contains(voters, c.id) {
			options = append(options, placement{c.id, voters})
		}
	}
	return s.bestOf(options)
}

// best tries each member as the leader, with its nearest members as voters, and with its nearest ones that are spread over regions.
func (s topology) best() placement {
	var options []placement
	for _, c := range s.candidates {
		if !c.mayLead {
			continue
		}
		for _, spread := range []bool{true, false} {
			if p, ok := s.around(c.id, spread); ok {
				options = append(options, p)
			}
		}
	}
	return s.bestOf(options)
}

// bestOf returns the zero placement if there is no option.
func (s topology) bestOf(options []placement) placement {
	if len(options) == 0 {
		return placement{}
	}
	return slices.MinFunc(options, func(a, b placement) int { return s.rate(a).compare(s.rate(b)) })
}

// around chooses the voters for a leader: those that operators want, then the nearest. With spread, it skips members whose region has
// as many votes as the cluster can lose. ok is false if that leaves too few voters, or no room for a member that must vote.
func (s topology) around(leader table.MemberID, spread bool) (p placement, ok bool) {
	size := min(s.maxVoters, len(s.candidates))
	others := slices.DeleteFunc(slices.Clone(s.candidates), func(c candidate) bool { return c.id == leader })
	slices.SortStableFunc(others, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(bit(b.mustVote), bit(a.mustVote)), cmp.Compare(b.priority, a.priority),
			cmp.Compare(s.trips.between(leader, a.id), s.trips.between(leader, b.id)))
	})
	voters := []table.MemberID{leader}
	for _, c := range others {
		more := append(slices.Clone(voters), c.id)
		isWanted := c.mustVote || c.priority > 0
		switch {
		case len(more) > size && c.mustVote:
			return placement{}, false
		case len(more) > size:
		case isWanted || !spread || s.trips.largestRegion(more) <= mayLose(size):
			voters = more
		}
	}
	slices.Sort(voters)
	return placement{leader, voters}, len(voters) == size
}

// mayLose returns how many of so many voters can fail without the loss of the quorum.
func mayLose(voters int) int { return (voters - 1) / 2 }

// rate returns the worst rating for the zero placement. Round trips count only if all between the voters are known.
func (s topology) rate(p placement) rating {
	const unknown = time.Hour
	r := rating{write: unknown}
	if i := slices.IndexFunc(s.candidates, func(c candidate) bool { return c.id == p.leader }); i >= 0 {
		r.priority = s.candidates[i].priority
	}
	if p.leader == 0 || !s.trips.knowsAll(p.voters) {
		return r
	}
	quorum := len(p.voters)/2 + 1
	r.survives = s.trips.largestRegion(p.voters) <= mayLose(len(p.voters))
	r.write = s.trips.toNearest(p.leader, p.voters, quorum)
	for _, voter := range p.voters {
		r.others += s.trips.toNearest(voter, p.voters, quorum)
	}
	return r
}

// knowsAll reports whether each pair of the members has a round trip.
func (t roundTrips) knowsAll(members []table.MemberID) bool {
	for i, a := range members {
		if slices.ContainsFunc(members[:i], func(b table.MemberID) bool { return t.between(a, b) == 0 }) {
			return false
		}
	}
	return true
}

// largestRegion returns the largest number of the members that are within [regionRTT] of one of them.
func (t roundTrips) largestRegion(members []table.MemberID) (largest int) {
	for _, center := range members {
		near := 0
		for _, m := range members {
			near += bit(t.between(center, m) <= regionRTT)
		}
		largest = max(largest, near)
	}
	return largest
}
