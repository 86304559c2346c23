package cluster

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
)

// voterCount describes the voters other than one member, whose vote is about to change.
type voterCount struct {
	answering []table.MemberID
	silent    []string // names
}

func (c voterCount) total() int  { return len(c.answering) + len(c.silent) }
func (c voterCount) needed() int { return c.total()/2 + 1 }

// hasQuorum reports whether these voters can commit entries when the member has no vote.
func (c voterCount) hasQuorum() bool { return len(c.answering) >= c.needed() }

// needsMember reports whether these voters cannot commit entries while the member has a vote and does not answer.
func (c voterCount) needsMember() bool { return len(c.answering) <= (c.total()+1)/2 }

// countOtherVoters calls the voters other than the given member.
func (m *Membership) countOtherVoters(ctx context.Context, state *fsm.State, id table.MemberID) (count voterCount) {
	others := slices.DeleteFunc(slices.Clone(state.Voters.Servers), func(s fsm.Server) bool {
		return !s.Voter || fsm.ServerMember(s.ID) == id
	})
	answering := m.answering(ctx, others)
	for _, s := range others {
		if slices.Contains(answering, s) {
			count.answering = append(count.answering, fsm.ServerMember(s.ID))
		} else {
			count.silent = append(count.silent, state.ServerName(s.ID))
		}
	}
	return count
}

func (m *Membership) answering(ctx context.Context, servers []fsm.Server) []fsm.Server {
	if m.servers != nil {
		return m.servers.Answering(ctx, servers)
	}
	// Without a cluster port, no other member can answer.
	return slices.DeleteFunc(slices.Clone(servers), func(s fsm.Server) bool { return fsm.ServerMember(s.ID) != m.id })
}

// checkQuorumWithout refuses to take a member's vote if the other voters have no quorum. Nothing overrides this.
func checkQuorumWithout(what string, state *fsm.State, others voterCount) error {
	const promote = "rootctl server promote"
	switch {
	case others.hasQuorum():
		return nil
	case others.total() > 0:
		silent := strings.Join(others.silent, ", ")
		why := fmt.Sprintf("only %d of the %d voters that would be left are up, %d are needed for a quorum; --force cannot help",
			len(others.answering), others.total(), others.needed())
		return admin.Refuse(what, why, fmt.Sprintf("first start %s, or remove %[1]s if lost permanently: rootctl server remove", silent))
	case len(state.Members) == 1:
		return admin.Refuse(what, "it is the only voter", "a cluster needs one; stop rootd and keep its data directory instead")
	case state.Settings.Voters == 1:
		return admin.Refuse(what, "it is the only voter", "give another server a vote first: rootctl config set voters 3, then "+promote)
	}
	return admin.Refuse(what, "it is the only voter", "give another server a vote first: "+promote)
}

// IsOneOfTwoVoters reports whether exactly two members vote, and the given member is one of them.
func IsOneOfTwoVoters(state *fsm.State, id table.MemberID) bool {
	voters := voterIDs(state)
	return len(voters) == 2 && slices.Contains(voters, id)
}

// twoVotersWarning returns a warning if the cluster has two voters, else "".
func twoVotersWarning(state *fsm.State, statusOf func(table.MemberID) fsm.Status) string {
	voters := voterIDs(state)
	if len(voters) != 2 {
		return ""
	}
	warning := fmt.Sprintf("only two servers vote, %s and %s, so losing either stops all changes: ",
		knownName(state, voters[0]), knownName(state, voters[1]))
	for _, id := range voters {
		if status := statusOf(id); state.IsRemoved(id) || status == fsm.StatusDown || status == fsm.StatusSuspect {
			return warning + missingVoterHint(state, id)
		}
	}
	if len(state.Members) > 2 {
		return warning + "let a third server vote (rootctl server promote, rootctl config set voters)"
	}
	return warning + "add a third server (rootctl token create)"
}

// explainNoQuorum is [noQuorum], with the next step if this member is one of two voters.
func (l *Log) explainNoQuorum(what string) error {
	if l.calls == nil {
		return noQuorum(what)
	}
	state := l.view.State()
	voters := voterIDs(state)
	own := slices.Index(voters, l.calls.self)
	if len(voters) != 2 || own < 0 {
		return noQuorum(what)
	}
	other := voters[1-own]
	return &admin.Error{
		Status: http.StatusServiceUnavailable, What: what, Hint: missingVoterHint(state, other),
		Why: fmt.Sprintf("no quorum: %s, one of only two voters, is down or unreachable, and --force cannot help", knownName(state, other)),
	}
}

// missingVoterHint returns what to do while one of two voters does not answer.
func missingVoterHint(state *fsm.State, id table.MemberID) string {
	const lost = "if it is lost permanently, stop rootd on the other voter and run rootctl recover there"
	name := knownName(state, id)
	if state.IsRemoved(id) {
		return name + " was removed but still has its vote: start its rootd once more, and it gives up the vote and stops; " + lost
	}
	return fmt.Sprintf("start rootd on %s again; to remove it, leave it running: rootctl server remove %[1]s --force; %s", name, lost)
}

// voterIDs returns the voters of the last committed configuration that is known here.
func voterIDs(state *fsm.State) (voters []table.MemberID) {
	for _, s := range state.Voters.Servers {
		if s.Voter {
			voters = append(voters, fsm.ServerMember(s.ID))
		}
	}
	return voters
}

// knownName is [fsm.State.MemberName], also for a member that was removed.
func knownName(state *fsm.State, id table.MemberID) string {
	for _, r := range state.Removed {
		if r.ID == id {
			return r.Name
		}
	}
	return state.MemberName(id)
}
