package admin

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/problem"
)

// ListProblems returns [Status.ProblemList]. For a member of feature level 5, it returns the sentences as problems without a code.
func (s *Status) ListProblems() []problem.Problem {
	if s.ProblemList != nil {
		return s.ProblemList
	}
	texts := slices.Concat(s.Problems, s.Notices, s.Targets, s.Backups)
	if s.Pages != nil && s.Pages.Unreached != "" {
		texts = append(texts, s.Pages.Unreached)
	}
	return problem.FromTexts(texts)
}

// Problem is something to fix in a cluster, as [Problems] derives it.
type Problem struct {
	ID      string    // the kind of problem, one word
	Bad     bool      // it affects clients or changes now
	Text    string    // sentences, without the command
	Command string    // a command that fixes it or shows details; "" = none
	Member  string    // the affected member; "" = the cluster
	Heard   time.Time // when a silent member last reported
}

// Kinds of problems that an operator can fix with one call of this API.
const (
	ProblemLogGone = "log-gone" // [Cluster.ReadmitMember]
	ProblemDown    = "down"     // [Cluster.RemoveMember], if the member will not come back
	ProblemDrained = "drained"  // [Drains.SetDrain]
)

// Problems returns what is wrong with a cluster and with the member that answered, the worst first. It is for members of feature
// level 5. Later ones send [Status.ProblemList], which is complete.
func Problems(s *Status, m *Members, b *Backups) (all []Problem) {
	if m.Leader != "" && !m.Quorum {
		all = append(all, Problem{ID: "quorum", Bad: true, Text: "The leader does not hear from most servers. Devices are served, but nothing can be changed. Start the servers that are down."})
	}
	for i := range m.Members {
		if p := m.Members[i].problem(); p.ID != "" {
			all = append(all, p)
		}
	}
	for _, text := range s.Problems {
		all = append(all, Problem{ID: "member", Bad: !s.Ready || m.Leader == "", Text: Sentence(text), Member: s.Name})
	}
	for _, text := range s.Targets {
		all = append(all, Problem{ID: "target", Text: Sentence(text), Member: s.Name})
	}
	if s.Upstream != nil {
		for _, text := range s.Upstream.Problems {
			all = append(all, Problem{ID: "upstream", Bad: true, Text: Sentence(text), Command: "rootctl upstream status"})
		}
	}
	all = append(all, s.Pages.problems(s.Name)...)
	for _, text := range s.Backups {
		all = append(all, Problem{ID: "backup", Text: Sentence(text), Command: "rootctl backup status"})
	}
	switch {
	case b.Last == nil && len(s.Backups) > 0: // they say so
	case b.Last == nil:
		all = append(all, Problem{ID: "backup", Text: "There is no backup. If all servers are lost, every device must be changed by hand.", Command: "rootctl backup save /backup/alice.rootd --passphrase-file FILE"})
	case !b.KeySafe && b.PlanetKey != "":
		all = append(all, Problem{ID: "planet-key", Text: "No backup holds the key that signs the planet.", Command: "rootctl planet key status"})
	}
	slices.SortStableFunc(all, func(a, b Problem) int {
		switch {
		case a.Bad == b.Bad:
			return 0
		case a.Bad:
			return -1
		}
		return 1
	})
	return all
}

// problems returns what is wrong with the pages of a member. p may be nil.
func (p *PagesStatus) problems(member string) (all []Problem) {
	if p == nil {
		return nil
	}
	for _, text := range []string{p.Unreached, p.Problem, p.Expiring} {
		if text != "" {
			bad := text == p.Unreached
			all = append(all, Problem{ID: "pages", Bad: bad, Text: Sentence(text), Command: "rootctl portal status", Member: member})
		}
	}
	return all
}

// problem returns the problem of a member as the others see it. An empty ID means none.
func (m *Member) problem() Problem {
	p := Problem{Member: m.Name, Heard: m.LastReport}
	switch {
	case m.LogGone:
		p.ID, p.Bad, p.Text, p.Command = ProblemLogGone, true, m.Name+" has lost its log, and waits to start with an empty one.", "rootctl server readmit "+m.Name
	case m.Status == StatusDown:
		p.ID, p.Bad, p.Command = ProblemDown, true, "systemctl start rootd"
		p.Text = m.Name + " is down. Start it again; remove it only if it will not come back."
	case m.Status == StatusSuspect:
		p.ID, p.Bad, p.Text = "silent", true, m.Name+" is silent."
	case m.Status == StatusJoining:
		p.ID, p.Text, p.Command = "unstarted", m.Name+" has joined, but was never started.", "systemctl start rootd"
	case len(m.Unreached) > 0:
		p.ID, p.Bad, p.Text = "unreached", true, Sentence(UnreachedText(m.Name, m.Unreached))
	case m.Drain == DrainDraining:
		p.ID, p.Text, p.Command = ProblemDrained, m.Name+" takes no devices, because it was drained.", "rootctl server undrain "+m.Name
	}
	return p
}

// UnreachedText reports endpoints of a member that clients cannot reach, and the fix.
func UnreachedText(member string, endpoints []netip.AddrPort) string {
	var where, ports []string
	for _, e := range endpoints {
		where = append(where, e.String())
		if port := strconv.Itoa(int(e.Port())); !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return fmt.Sprintf("devices cannot reach server %s at %s: open UDP port %s in its firewall, in both directions",
		member, strings.Join(where, " and "), strings.Join(ports, " and "))
}

// Sentence returns a problem or warning of [Status] as a sentence. The name of a setting at its start stays as it is.
func Sentence(text string) string {
	if first, _, _ := strings.Cut(text, " "); !strings.ContainsAny(strings.TrimSuffix(first, ":"), "._") {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return text + "."
}
