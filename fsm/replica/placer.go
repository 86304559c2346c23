package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

const (
	// placeAfter is how long the same placement must have been clearly better before the leader changes to it.
	placeAfter = 10 * time.Minute
	// placeSoonAfter is the same in a cluster that is being set up: the present placement then has no merit, and is an accident of the
	// order of the joins or of a restart of Raft.
	placeSoonAfter = 20 * time.Second
	// settingUpFor is how long that lasts after a join, or after a restart for new timeouts.
	settingUpFor = 3 * time.Minute
)

// placer decides at the leader when the cluster changes to a better placement. Autopilot then changes the votes, and the leader hands over.
type placer struct {
	// goal is the placement to which the cluster is changing, or nil. Any goroutine may read it.
	goal atomic.Pointer[placement]

	// The following belong to the goroutine of [Membership.Run].
	better placement // the zero value: the present placement is good
	since  time.Time
}

// observe takes the present placement and the one that the cluster should have.
func (p *placer) observe(present, chosen placement, patience time.Duration, now time.Time) {
	switch {
	case chosen.equal(present):
		p.forget()
	case !chosen.equal(p.better):
		p.forget()
		p.better, p.since = chosen, now
	case now.Sub(p.since) >= patience:
		p.goal.Store(&chosen)
	}
}

func (p *placer) forget() {
	p.better = placement{}
	p.goal.Store(nil)
}

// wants reports whether the goal has a server as a voter.
func (p *placer) wants(server string) bool {
	goal := p.goal.Load()
	return goal != nil && slices.Contains(goal.voters, fsm.ServerMember(server))
}

// place looks for a better placement, and returns the member to which this one should hand over now, or "".
func (m *Membership) place() (successor string) {
	t, present := m.survey()
	placer := &m.pilot.placer
	if goal := placer.goal.Load(); goal != nil {
		isStuck := time.Since(placer.since) > 2*placeAfter
		if !goal.equal(present) && t.allows(*goal) && !isStuck {
			return successorFor(*goal, present)
		}
		placer.forget()
	}
	if len(present.voters) != min(t.maxVoters, len(t.candidates)) { // autopilot is changing their number
		placer.forget()
		return ""
	}
	placer.observe(present, t.choose(present), m.patience(), time.Now())
	return ""
}

// survey returns what this leader can choose from, and the present placement. While a voter is unhealthy, it leaves out the round trips,
// so that only the operator's priorities count: autopilot replaces that voter, or it comes back.
func (m *Membership) survey() (topology, placement) {
	state := m.opts.View.State()
	t := topology{trips: roundTripsOf(state), maxVoters: state.Settings.Voters}
	present := placement{leader: fsm.ServerMember(m.opts.Replica.opts.ID)}
	for _, s := range m.pilot.status() {
		id, wish := fsm.ServerMember(s.id), m.opts.desired(s.id)
		if s.voter {
			present.voters = append(present.voters, id)
		}
		switch {
		case s.healthy && wish.vote != fsm.VoteStandby:
			t.candidates = append(t.candidates, wish.candidate(s.id))
		case s.voter:
			t.candidates, t.trips = append(t.candidates, candidate{id: id}), nil
		}
	}
	return t, present
}

func (d desired) candidate(server string) candidate {
	return candidate{id: fsm.ServerMember(server), mustVote: d.vote == fsm.VoteAlways, mayLead: d.leads(), priority: d.priority}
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
	return found == len(p.voters) && found == min(t.maxVoters, len(t.candidates))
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
