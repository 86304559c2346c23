package rollout

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// View is the observed state of a cluster.
type View struct {
	Cluster string
	Members []Member
	Leader  string   // name; "": none
	Busy    string   // an operation in progress and its operator, or ""
	Level   int      // feature level in use
	Outside []string // reasons to wait that lie outside of the fleet, such as another root that does not answer
}

// Member is the observed state of a member.
type Member struct {
	admin.Member
	Unanswered []string          // endpoints that did not answer a HELLO
	Problems   []problem.Problem // problems that the member reports
	NotReady   bool              // as the member reports it
}

// maxLag is the largest number of unapplied log entries of a healthy member.
const maxLag = 1000

func votes(role string) bool { return role == admin.RoleLeader || role == admin.RoleVoter }

// silent reports whether a member serves nobody.
func (m *Member) silent() bool {
	return m.Status != admin.StatusUp && m.Status != admin.StatusSuspect || len(m.Unanswered) > 0 && len(m.Unanswered) == len(m.Endpoints)
}

// problems returns what is wrong with a member. Unless all is set, it leaves out complaints that do not make the stop of a member
// dangerous, such as a late backup. A restart may be what fixes those.
func (m *Member) problems(all bool) (wrong []string) {
	switch {
	case m.LogGone:
		wrong = append(wrong, fmt.Sprintf("server %s has lost its log: rootctl server readmit %[1]s", m.Name))
	case m.Status != admin.StatusUp:
		wrong = append(wrong, fmt.Sprintf("server %s is %s", m.Name, m.Status))
	case m.Lag > maxLag:
		wrong = append(wrong, fmt.Sprintf("server %s is %d entries behind", m.Name, m.Lag))
	}
	if len(m.Unanswered) > 0 {
		wrong = append(wrong, fmt.Sprintf("server %s does not answer a HELLO at %s", m.Name, strings.Join(m.Unanswered, ", ")))
	}
	for _, p := range m.Problems {
		if all || m.NotReady || endangersLog(p) {
			wrong = append(wrong, fmt.Sprintf("server %s: %s", m.Name, p.Text))
		}
	}
	return wrong
}

// Problems returns all problems of a cluster. If there are none, it can lose a member.
func (v *View) Problems() (wrong []string) {
	if v.Leader == "" {
		wrong = append(wrong, noLeader)
	}
	for i := range v.Members {
		wrong = append(wrong, v.Members[i].problems(true)...)
	}
	wrong = append(wrong, v.quorumProblems("")...)
	if v.Busy != "" {
		wrong = append(wrong, v.Busy)
	}
	return v.named(wrong)
}

const noLeader = "there is no leader"

func (v *View) named(problems []string) []string {
	for i, p := range problems {
		problems[i] = v.Cluster + ": " + p
	}
	return problems
}

// quorumProblems returns why no voter may stop. The member that is to stop counts as a voter that is up: its stop is what is asked about.
func (v *View) quorumProblems(stopping string) (wrong []string) {
	voters, up := 0, 0
	for _, m := range v.Members {
		if votes(m.Role) || m.Name == stopping {
			voters++
			if m.Status == admin.StatusUp || m.Name == stopping {
				up++
			}
		}
	}
	if voters > 1 && up-1 < voters/2+1 {
		wrong = append(wrong, fmt.Sprintf("%d of %d voters are up: none may stop", up, voters))
	}
	if voters == 1 && len(v.Members) > 1 {
		wrong = append(wrong, "one voter alone: it must not stop; the other servers vote once they have been stable for a while")
	}
	if voters == 2 {
		wrong = append(wrong, "two voters: neither may stop; add a third server first, and wait until it votes")
	}
	return wrong
}

// Blockers returns what prevents a turn.
func (d *Driver) Blockers(seen []*Observation, t Turn) (wrong []string) {
	for _, s := range seen {
		wrong = append(wrong, s.named(d.blockersIn(s, t))...)
	}
	return wrong
}

func (d *Driver) blockersIn(s *Observation, t Turn) (wrong []string) {
	if s.Leader == "" {
		wrong = append(wrong, noLeader)
	}
	if s.Busy != "" && s.Operation.ID != d.ID {
		wrong = append(wrong, s.Busy)
	}
	mends := "" // the member whose fault this turn may fix
	for i := range s.Members {
		m := &s.Members[i]
		switch name := s.Cluster + "/" + m.Name; {
		case !d.Force && !d.touched(name):
			wrong = append(wrong, m.problems(false)...)
		case name == t.Name():
			mends = m.Name
		case !d.Force && d.Kind != Rollback && !d.waitsForRepair(seenMember(s, t)):
			wrong = append(wrong, m.problems(false)...)
		}
	}
	if !d.Force {
		wrong = append(wrong, s.Outside...)
	}
	// A member that replaces itself is away for a moment only. One or two members have no quorum that could outlast a stop.
	waived := d.InPlace || d.Force && len(s.Members) <= 2 || s.Cluster != t.Cluster && (d.Force || d.Kind == Rollback)
	if !waived && !d.waitsForRepair(seenMember(s, t)) {
		wrong = append(wrong, s.quorumProblems(mends)...)
	}
	return wrong
}

// seenMember returns the member of a turn, or nil if it is in another cluster.
func seenMember(s *Observation, t Turn) *Member {
	if s.Cluster != t.Cluster {
		return nil
	}
	return s.Member(t.Member)
}

// waitsForRepair reports whether the log has a member as stopped. Its turn then takes nothing from the cluster. m may be nil.
func (d *Driver) waitsForRepair(m *Member) bool {
	return m != nil && m.Status == admin.StatusDown && (d.Force || d.Kind == Rollback || d.Resume)
}

// touched reports whether a fault of a member may be the work of this operation.
func (d *Driver) touched(name string) bool {
	return d.open[name] || d.Kind == Rollback && slices.Contains(d.begun, name)
}
