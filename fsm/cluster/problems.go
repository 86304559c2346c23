package cluster

import (
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// HasState reports whether this member has the state of its cluster. Before that, its view is empty or incomplete.
func (c *Cluster) HasState() bool { return !c.Behind() && len(c.View().State().Members) > 0 }

// ListProblems returns the problems of this member's log and connections, and those of all members.
func (c *Cluster) ListProblems() []problem.Problem {
	state := c.View().State()
	var halted, link, unwritable []problem.Problem
	if state.Halted != "" {
		halted = problem.LogHalted.If("", "the log is not applied any more: "+state.Halted)
	}
	if c.Network != nil {
		link = c.Network.Link.ListProblems()
	}
	if err := c.Replica.Stats().Trouble; err != nil {
		unwritable = append(unwritable, problem.LogUnwritable.Newf("",
			"the log cannot be written to the disk (%v): peers are served from memory; free some space, or repair the disk", err))
	}
	return slices.Concat(
		halted, c.Consistency.ListProblems(), c.standingProblems(), link, c.setupProblems(),
		c.Authority.ListProblems(c.View().Clock().Now()), unwritable,
		c.repairProblems(), c.memberProblems(state), problem.TwoVoters.If("", twoVotersWarning(state, c.self.statuses(state))),
		c.Capacity.listProblems(state),
	)
}

// standingProblems returns the first reason why this member does not serve clients, or cannot write to the log.
func (c *Cluster) standingProblems() []problem.Problem {
	switch {
	case c.Behind():
		return problem.CatchingUp.If(c.Name(), "clients get no answers: this member began without a log and has not caught up yet")
	case c.Outdated():
		return problem.LogOutdated.If(c.Name(), "clients get no answers: this member's log lacks entries that it has confirmed")
	case c.Fenced():
		return problem.Fenced.If("", "clients get no answers: the cluster has declared this member down or removed it")
	case c.Replica.Stats().LeaderID == "":
		state := c.View().State()
		return problem.NoLeader.If("", noLeaderText(state, c.self.statuses(state)))
	case c.Epoch() == 0:
		return problem.StartUnconfirmed.If("", "the cluster has not confirmed the start of this member yet")
	}
	return nil
}

// setupProblems returns the problems of addresses, data directories, clocks and names.
func (c *Cluster) setupProblems() []problem.Problem {
	return slices.Concat(
		c.Presence.ListProblems(), c.timekeeper.problems(),
		problem.NameTaken.If("", c.nameProblem), problem.PlanetLacksMember.If("", c.Publisher.unpublished()),
	)
}

// repairProblems returns a problem for each member that repairs itself, or has done so.
func (c *Cluster) repairProblems() (all []problem.Problem) {
	for _, r := range c.Repairs() {
		kind := problem.MemberRepaired
		if r.Step == datadir.RepairWaiting || r.Step == datadir.RepairCopying {
			kind = problem.MemberRepairing
		}
		all = append(all, kind.New(r.Member, r.Notice()))
	}
	return all
}

// memberProblems returns what is wrong with each member.
func (c *Cluster) memberProblems(state *fsm.State) (all []problem.Problem) {
	stats := c.Replica.Stats()
	logBytes, hasLeader := uint64(stats.LogBytes), stats.LeaderID != ""
	for i := range state.Members {
		m := &state.Members[i]
		if c.Readmission.lost.has(m.ID, state) {
			advice := "rootctl server readmit " + m.Name
			if !hasLeader { // that command needs a leader
				advice = noLeaderForOtherHint
			}
			all = append(all, problem.MemberLogLost.Newf(m.Name,
				"server %s has lost its log, and waits to start with an empty one: %s", m.Name, advice))
		}
		all = slices.Concat(all, absenceProblems(state, m, c.self.standingOf(state, m.ID), hasLeader),
			endpointProblems(state, m), privateEndpointProblems(state, m), diskProblems(state, m, logBytes))
	}
	return all
}

// absenceProblems returns a problem if a member does not serve clients. Without a leader, it advises no command that needs one.
func absenceProblems(state *fsm.State, m *fsm.Member, now standing, hasLeader bool) (all []problem.Problem) {
	switch status := now.status; {
	case status == fsm.StatusDown && (!hasLeader || IsOneOfTwoVoters(state, m.ID)): // it cannot be removed while it is down
		all = append(all, problem.MemberDown.Newf(m.Name, "server %s is down", m.Name))
	case status == fsm.StatusDown:
		all = append(all, problem.MemberDown.Newf(m.Name, "server %s is down: start it; if it is lost: rootctl server remove %[1]s", m.Name))
	case status == fsm.StatusSuspect:
		all = append(all, problem.MemberSilent.Newf(m.Name, "server %s has been silent for %s", m.Name, now.silence.Round(time.Second)))
	case status == fsm.StatusJoining:
		all = append(all, problem.MemberUnstarted.Newf(m.Name, "server %s has joined, but was never started: start rootd there", m.Name))
	case m.Drain == fsm.DrainOperator && !hasLeader:
		all = append(all, problem.MemberDrained.Newf(m.Name, "server %s is drained", m.Name))
	case m.Drain == fsm.DrainOperator:
		all = append(all, problem.MemberDrained.Newf(m.Name,
			"server %s is drained: rootctl server undrain %[1]s lets it serve again", m.Name))
	}
	return all
}

// endpointProblems returns the problems of a member whose endpoints are not all reached.
func endpointProblems(state *fsm.State, m *fsm.Member) (all []problem.Problem) {
	if unreached := Unreached(state, m); len(unreached) > 0 {
		all = append(all, problem.EndpointUnreached.New(m.Name, admin.UnreachedText(m.Name, unreached)))
	}
	for _, endpoint := range m.Endpoints {
		if m.Status == fsm.StatusUp && state.EndpointNote(m.ID, endpoint).Verdict == fsm.EndpointNoProbe {
			all = append(all, problem.EndpointFiltered.Newf(endpoint.String(),
				"server %s answers its devices at %s, but not the other servers: "+
					"new devices may fail to connect, too; open UDP port %d to everybody", m.Name, endpoint, endpoint.Port()))
		}
	}
	return all
}

// diskProblems returns a problem if the last health report of a member shows little free space. logBytes is the size of the log.
func diskProblems(state *fsm.State, m *fsm.Member, logBytes uint64) (all []problem.Problem) {
	const (
		littleDisk = 1 << 30 // bytes
		logsOnDisk = 2       // a snapshot is written while the log grows
	)
	if m.Health == nil || state.StatusOf(m.ID) != fsm.StatusUp {
		return nil
	}
	if free := m.Health.DiskFree; free > 0 && free < max(littleDisk, logsOnDisk*logBytes) {
		all = append(all, problem.DiskLow.Newf(m.Name, "server %s has only %d MiB of disk left for its log", m.Name, free>>20))
	}
	return all
}
