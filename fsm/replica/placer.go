package replica

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

const (
	// placeAfter is how long another placement must have been clearly better before the leader changes to it.
	placeAfter = 10 * time.Minute
	// repairAfter is the same for a safer one. Pauses of less than repairGap do not count, as after one late answer of a voter.
	repairAfter = time.Minute
	repairGap   = 30 * time.Second
	// placeSoonAfter is the same in a cluster that is being set up: the present placement then has no merit, and is an accident of the
	// order of the joins or of a restart of Raft.
	placeSoonAfter = 20 * time.Second
	// settingUpFor is how long that lasts after a join, or after a restart for new timeouts.
	settingUpFor = 3 * time.Minute

	// A report that differs from the round trip in use by no more than leastJitter plus a tenth is jitter.
	leastJitter = 200 * time.Microsecond
	jitterShare = 10
)

// placer decides at the leader when the cluster changes to a better placement. Autopilot then changes the votes, and the leader hands over.
type placer struct {
	// goal is the step that the cluster is taking, or nil. Any goroutine may read it.
	goal atomic.Pointer[step]
	// trips are the round trips in use, or nil. The map is immutable, and any goroutine may read it.
	trips atomic.Pointer[roundTrips]

	// The following belong to the goroutine of [Membership.Run].
	target step      // where the steps lead; zero: the cluster is not changing
	since  time.Time // since when there has been a better placement; zero: there is none
	unsafe time.Time // when there last was a safer one
}

// step is a placement, and why the cluster changes to it.
type step struct {
	placement
	reason string
}

// steadyTrips returns the round trips of a state without jitter: each keeps its value until a report clearly differs. Wherever a limit
// lies, some cluster is just at it, and one rare report would otherwise move its voters on a calm day.
func (p *placer) steadyTrips(state *fsm.State) roundTrips {
	trips, inUse := roundTripsOf(state), p.trips.Load()
	if inUse == nil {
		return trips
	}
	for pair, reported := range trips {
		kept := (*inUse)[pair]
		if kept != 0 && reported != 0 && (reported-kept).Abs() <= leastJitter+kept/jitterShare {
			trips[pair] = kept
		}
	}
	return trips
}

// observe takes what the leader can choose from, and sets the goal. A placement that is only faster must have been better for the time in
// patience. It need not be the same one all that time, because jitter decides among equal ones.
func (p *placer) observe(t topology, present placement, patience time.Duration, now time.Time) {
	if p.advance(t, present, now) {
		return
	}
	if len(present.voters) > t.maxVoters { // autopilot is changing their number
		p.forget()
		return
	}
	chosen := t.choose(present)
	motive := t.motiveFor(chosen, present)
	switch {
	case chosen.equal(present) && now.Sub(p.unsafe) < repairGap:
		return
	case chosen.equal(present):
		p.forget()
		return
	case motive == forSafety:
		p.unsafe, patience = now, min(patience, repairAfter)
	}
	if p.since.IsZero() {
		p.since = now
	}
	if now.Sub(p.since) >= patience {
		p.target, p.since = step{chosen, t.reasonFor(motive, chosen, present)}, now
		p.advance(t, present, now)
	}
}

// advance sets the next step towards the target, and reports whether there is one.
func (p *placer) advance(t topology, present placement, now time.Time) bool {
	if p.target.leader == 0 {
		return false
	}
	goal, isStuck := p.goal.Load(), now.Sub(p.since) > 2*placeAfter
	switch {
	case isStuck || p.target.equal(present) || !t.allows(p.target.placement): // no step towards the target is possible or needed
	case goal != nil && !goal.equal(present):
		if t.allows(goal.placement) {
			return true
		}
	default:
		if next := t.stepTowards(p.target.placement, present); next.leader != 0 {
			p.goal.Store(&step{next, p.target.reason})
			return true
		}
	}
	p.forget()
	return false
}

func (p *placer) forget() {
	p.target, p.since, p.unsafe = step{}, time.Time{}, time.Time{}
	p.goal.Store(nil)
}

// reasonFor explains a change in the audit log.
func (t topology) reasonFor(m motive, next, present placement) string {
	before, after := t.rate(present), t.rate(next)
	switch {
	case m == forOperator:
		return "rootctl leader prefer names another leader"
	case after.sites > before.sites && before.sites == 0:
		return "the loss of one site would have ended the quorum"
	case after.sites > before.sites:
		return fmt.Sprintf("the loss of %d sites would have ended the quorum", before.sites+1)
	case after.areas > before.areas:
		return fmt.Sprintf("the loss of all members within %v of one would have ended the quorum", areaRTTs[before.areas])
	}
	return fmt.Sprintf("a change takes %d ms instead of %d ms", after.write.Milliseconds(), before.write.Milliseconds())
}

// wants reports whether the goal has a server as a voter.
func (p *placer) wants(server string) bool {
	goal := p.goal.Load()
	return goal != nil && slices.Contains(goal.voters, fsm.ServerMember(server))
}

// place looks for a better placement, and returns the member to which this one should hand over now, or "".
func (m *Membership) place() (successor string) {
	t, present := m.pilot.placer.survey(m.opts.View.State(), fsm.ServerMember(m.opts.Replica.opts.ID), m.pilot.status())
	if len(present.voters) == 0 { // autopilot has not looked yet
		return ""
	}
	m.pilot.placer.observe(t, present, m.patience(), time.Now())
	if goal := m.pilot.placer.goal.Load(); goal != nil {
		return successorFor(goal.placement, present)
	}
	return ""
}

// survey returns what a leader can choose from, and the present placement. While a voter is unhealthy, it leaves out the round trips,
// so that only the operator's priorities count: autopilot replaces that voter, or it comes back. A drained member gets no new vote.
func (p *placer) survey(state *fsm.State, leader table.MemberID, servers []serverStatus) (topology, placement) {
	trips := p.steadyTrips(state)
	p.trips.Store(new(trips))
	var candidates []candidate
	present := placement{leader: leader}
	for _, s := range servers {
		id, wish := fsm.ServerMember(s.id), desiredIn(state, s.id)
		if s.voter {
			present.voters = append(present.voters, id)
		}
		switch {
		case s.healthy && wish.vote != fsm.VoteStandby && (s.voter || !wish.drains):
			candidates = append(candidates, wish.candidate(s.id))
		case s.voter:
			candidates, trips = append(candidates, candidate{id: id, site: wish.site}), nil
		}
	}
	return newTopology(candidates, trips, state.Settings.Voters), present
}

func (d desired) candidate(server string) candidate {
	return candidate{
		id: fsm.ServerMember(server), mustVote: d.vote == fsm.VoteAlways, mayLead: d.leads(), priority: d.priority, site: d.site,
	}
}

// compareAsLeaders returns a comparison of voters that puts the best leader first. It is for a leader that must hand over.
func (r *Replica) compareAsLeaders() func(a, b string) int {
	state := r.opts.FSM.View().State()
	trips, voters := roundTripsOf(state), membersOf(r.voters())
	measured := trips.knowsAll(voters)
	rank := func(server string) []int {
		id, wish := fsm.ServerMember(server), desiredIn(state, server)
		var write time.Duration
		if measured {
			write = trips.toNearest(id, voters, len(voters)/2+1)
		}
		isUp, isSuspect := state.StatusOf(id) == fsm.StatusUp, state.StatusOf(id) == fsm.StatusSuspect
		return []int{-bit(isUp), -bit(isSuspect), -bit(wish.leads()), -int(wish.priority), int(write / leastGain)}
	}
	return func(a, b string) int { return slices.Compare(rank(a), rank(b)) }
}

// allows reports whether the members of a placement can still have their roles.
func (t topology) allows(p placement) bool {
	found := 0
	for _, c := range t.candidates {
		votes := slices.Contains(p.voters, c.id)
		if c.id == p.leader && !c.mayLead || c.mustVote && !votes {
			return false
		}
		found += bit(votes)
	}
	return found == len(p.voters) && found <= t.maxVoters
}

// successorFor returns the leader of a goal as soon as only the present leader is in the way: it cannot take its own vote.
func successorFor(goal, present placement) string {
	isMissing := func(id table.MemberID) bool { return !slices.Contains(present.voters, id) }
	isSurplus := func(id table.MemberID) bool { return id != present.leader && !slices.Contains(goal.voters, id) }
	if goal.leader == present.leader || slices.ContainsFunc(goal.voters, isMissing) || slices.ContainsFunc(present.voters, isSurplus) {
		return ""
	}
	return serverID(goal.leader)
}

// patience returns how long a better placement must last. A leader that has got its role after the last join keeps it for the usual
// time, because an operator may have chosen it.
func (m *Membership) patience() time.Duration {
	retimed := time.UnixMilli(m.opts.Replica.retimedMS.Load())
	if time.Since(retimed) < settingUpFor || time.Since(m.grown) < settingUpFor {
		return placeSoonAfter
	}
	return placeAfter
}

// noteMembers notices when a member starts for the first time while this one leads.
func (m *Membership) noteMembers(state *fsm.State) {
	started := 0
	for i := range state.Members {
		started += bit(state.Members[i].Status != fsm.StatusJoining)
	}
	if m.started != 0 && started > m.started {
		m.grown = time.Now()
	}
	m.started = started
}
