package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/table"
)

// A write takes one round trip from the leader to the nearer half of the voters. This file decides, from the round trips and the sites,
// which members should vote and which should lead. Speed counts only among placements that survive as much as the present one. It changes
// nothing: see [placer].

// A change must make writes faster by at least leastGain, and by at least a fifth.
const (
	leastGain      = 10 * time.Millisecond
	leastGainShare = 5
)

// fewestVoters is the smallest number of voters that survives a loss.
const fewestVoters = 3

// candidate is a member that is up, and that operators allow to vote.
type candidate struct {
	id       table.MemberID
	mustVote bool
	mayLead  bool
	priority uint8
	site     string // "": not named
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
	priority uint8 // of the leader
	safety
	write  time.Duration // from the leader to a quorum
	others time.Duration // the sum of the same for all voters, because one of them leads after a failure
}

// compare is negative if r is better than other.
func (r rating) compare(other rating) int {
	return cmp.Or(cmp.Compare(other.priority, r.priority), cmp.Compare(other.sites, r.sites), cmp.Compare(other.areas, r.areas),
		cmp.Compare(r.write, other.write), cmp.Compare(r.others, other.others))
}

// topology is what a placement is chosen from.
type topology struct {
	*geography
	trips      roundTrips
	candidates []candidate // ascending by ID
	maxVoters  int
}

func newTopology(candidates []candidate, trips roundTrips, maxVoters int) topology {
	return topology{newGeography(candidates, trips), trips, candidates, maxVoters}
}

// motive is why one placement should replace another.
type motive int

const (
	noMotive motive = iota
	forSpeed
	forSafety
	forOperator
)

// motiveFor returns why the next placement is better than the present one by more than the noise of measurements.
func (s topology) motiveFor(next, present placement) motive {
	if next.leader == 0 {
		return noMotive
	}
	n, p := s.rate(next), s.rate(present)
	switch {
	case n.priority > p.priority:
		return forOperator
	case n.priority < p.priority, !s.isAsSafe(next.voters, present.voters):
		return noMotive
	case s.isSafer(next.voters, present.voters):
		return forSafety
	case p.write-n.write >= max(leastGain, p.write/leastGainShare):
		return forSpeed
	}
	return noMotive
}

// choose returns the placement that the cluster should have. That is the present one, unless another is clearly better. If another
// leader is enough, the voters stay. All present voters must be candidates.
func (s topology) choose(present placement) placement {
	chosen := present
	if best := s.bestLeaderOf(present.voters); s.motiveFor(best, present) != noMotive {
		chosen = best
	}
	if !s.isMeasured() {
		return chosen
	}
	// Only the leader that begins an exchange knows that the cluster holds votes back, and its successor would keep the additional voter.
	holdsVotesBack := len(present.voters) < min(s.maxVoters, len(s.candidates))
	options := slices.DeleteFunc(s.options(len(present.voters)), func(p placement) bool {
		motive := s.motiveFor(p, chosen)
		return motive == noMotive || (motive == forSpeed && holdsVotesBack) || !s.canReach(p, present)
	})
	if len(options) > 0 {
		chosen = s.bestOf(options)
	}
	// If one site has the quorum and no exchange ends that, fewer voters may.
	for size := len(present.voters) - 1; size >= fewestVoters && s.safety(chosen.voters).sites == 0; size-- {
		options := slices.DeleteFunc(s.options(size), func(p placement) bool {
			return s.safety(p.voters).sites == 0 || s.motiveFor(p, chosen) == noMotive || !s.canReach(p, present)
		})
		if len(options) > 0 {
			chosen = s.bestKeeping(present.leader, options)
		}
	}
	return chosen
}

// bestKeeping is bestOf, but gives up speed to keep a leader. A successor does not know the goal, and might hand over in turn, to a
// member of its site that jitter shows as faster.
func (s topology) bestKeeping(leader table.MemberID, options []placement) placement {
	best := s.bestOf(options)
	kept := s.bestOf(slices.DeleteFunc(slices.Clone(options), func(p placement) bool { return p.leader != leader }))
	b, k := s.rate(best), s.rate(kept)
	if kept.leader != 0 && k.priority == b.priority && k.safety == b.safety {
		return kept
	}
	return best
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

// options tries each member as the leader of so many voters. It takes the nearest members that keep each degree of safety.
func (s topology) options(size int) (all []placement) {
	for _, leader := range s.candidates {
		if !leader.mayLead {
			continue
		}
		others := s.byPreference(leader.id)
		for sites := range mayLose(size) + 1 {
			for areas := range len(areaRTTs) + 1 {
				p, ok := s.around(leader.id, others, size, safety{sites, areas})
				if !ok {
					break
				}
				if !slices.ContainsFunc(all, p.equal) {
					all = append(all, p)
				}
			}
		}
	}
	return all
}

// bestOf returns the zero placement if there is no option.
func (s topology) bestOf(options []placement) (best placement) {
	var bestRating rating
	for i, p := range options {
		if r := s.rate(p); i == 0 || r.compare(bestRating) < 0 {
			best, bestRating = p, r
		}
	}
	return best
}

// byPreference returns the candidates other than a leader: those that operators want, then the nearest.
func (s topology) byPreference(leader table.MemberID) []candidate {
	others := slices.DeleteFunc(slices.Clone(s.candidates), func(c candidate) bool { return c.id == leader })
	slices.SortStableFunc(others, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(bit(b.mustVote), bit(a.mustVote)), cmp.Compare(b.priority, a.priority),
			cmp.Compare(s.trips.between(leader, a.id), s.trips.between(leader, b.id)))
	})
	return others
}

// around chooses the voters for a leader in the given order. It skips members with which they would survive less than wanted, even by the
// wider limits. ok is false if that leaves too few voters, or no room for a member that must vote.
func (s topology) around(leader table.MemberID, others []candidate, size int, wanted safety) (p placement, ok bool) {
	voters := append(make([]table.MemberID, 0, size+1), leader)
	for _, c := range others {
		more := append(voters, c.id) //nolint:gocritic // voters keeps its length unless the member is taken
		isWanted := c.mustVote || c.priority > 0
		switch {
		case len(more) > size && c.mustVote:
			return placement{}, false
		case len(more) > size:
		case isWanted || wanted == (safety{}) || s.safetyIn(s.views[2], more, mayLose(size)).covers(wanted):
			voters = more
		}
	}
	slices.Sort(voters)
	return placement{leader, voters}, len(voters) == size
}

// rate returns the worst rating for the zero placement. Round trips count only if all between the voters are known.
func (s topology) rate(p placement) rating {
	const unknown = time.Hour
	r := rating{write: unknown}
	if i := s.index(p.leader); i >= 0 {
		r.priority = s.candidates[i].priority
	}
	if p.leader == 0 || !s.trips.knowsAll(p.voters) {
		return r
	}
	quorum := len(p.voters)/2 + 1
	r.safety = s.safety(p.voters)
	r.write = s.trips.toNearest(p.leader, p.voters, quorum)
	for _, voter := range p.voters {
		r.others += s.trips.toNearest(voter, p.voters, quorum)
	}
	return r
}

// stepTowards returns the next placement on the way to a goal. It has at most one new voter, and survives what the present one does, unless
// an operator wants the goal. The leader goes as late as possible, because its successor does not know the goal. The result is zero if
// there is no such step.
func (s topology) stepTowards(goal, present placement) placement {
	isForced := s.rate(placement{leader: goal.leader}).priority > s.rate(placement{leader: present.leader}).priority
	missing := slices.DeleteFunc(slices.Clone(goal.voters), func(id table.MemberID) bool { return slices.Contains(present.voters, id) })
	if len(missing) == 0 || (len(missing) == 1 && len(goal.voters) == len(present.voters)) {
		if isForced || s.isAsSafe(goal.voters, present.voters) {
			return goal
		}
		return placement{}
	}
	var withLeader, withoutLeader []placement
	for i, out := range present.voters {
		if slices.Contains(goal.voters, out) {
			continue
		}
		for _, in := range missing {
			voters := slices.Clone(present.voters)
			voters[i] = in
			slices.Sort(voters)
			switch {
			case !isForced && !s.isAsSafe(voters, present.voters): // it would survive less
			case out != present.leader:
				withLeader = append(withLeader, placement{present.leader, voters})
			default:
				withoutLeader = append(withoutLeader, s.bestLeaderOf(voters))
			}
		}
	}
	if len(withLeader) > 0 {
		return s.bestOf(withLeader)
	}
	return s.bestOf(withoutLeader)
}

// canReach reports whether steps lead from the present placement to a goal.
func (s topology) canReach(goal, present placement) bool {
	for present.leader != 0 && !present.equal(goal) {
		present = s.stepTowards(goal, present)
	}
	return present.leader != 0
}

// fill returns the voters that the cluster should have when their number changes: it has too few or too many of those that stay. It adds
// none with which they would survive less. The result is nil if nothing is known that speaks for any candidate.
func (s topology) fill(staying []table.MemberID) []table.MemberID {
	hasSpare := mayLose(len(staying)) > 0
	if !s.isMeasured() {
		// One more voter costs a site's loss only if it makes their number even.
		if hasSpare && len(staying)%2 == 1 && len(staying) < s.maxVoters && s.maySpread(staying) {
			return staying
		}
		return nil
	}
	limited := slices.Clone(s.candidates)
	if len(staying) > s.maxVoters {
		limited = slices.DeleteFunc(limited, func(c candidate) bool { return !c.mustVote && !slices.Contains(staying, c.id) })
		t := newTopology(limited, s.trips, s.maxVoters)
		return t.bestOf(t.options(s.maxVoters)).voters
	}
	for i, c := range limited {
		limited[i].mustVote = c.mustVote || slices.Contains(staying, c.id)
	}
	t := newTopology(limited, s.trips, s.maxVoters)
	for size := min(s.maxVoters, len(limited)); size > len(staying); size-- {
		options := slices.DeleteFunc(t.options(size), func(p placement) bool { return hasSpare && !t.isAsSafe(p.voters, staying) })
		if len(options) > 0 {
			return t.bestOf(options).voters
		}
	}
	if !hasSpare {
		return nil
	}
	return staying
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
