package faults

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// The names by which a story means several machines.
const (
	everything = "all"  // all servers and devices
	rest       = "rest" // the same, without those that the statement has named before
	crowd      = "crowd"
)

// selector matches the names that mean a server by its present role, such as server(laptop), server(laptop,bob) and leader(alice).
var selector = regexp.MustCompile(`^(server|leader|successor)\(([^(),]+)(?:,([^(),]+))?\)$`)

// Layout is the machines of a trial.
type Layout struct {
	Members []MemberPlan
	Devices []DevicePlan
}

func (t *Trial) layout() (l Layout) {
	for _, m := range t.Members {
		l.Members = append(l.Members, m.MemberPlan)
	}
	for _, d := range t.Devices {
		l.Devices = append(l.Devices, d.DevicePlan)
	}
	return l
}

// IsReserved reports whether a word means other machines, so that no device may have it as its name.
func IsReserved(name string) bool {
	isMember := func(m MemberPlan) bool { return m.Name == name || m.Cluster == name }
	return slices.Contains([]string{everything, rest, crowd, "from", "to", "and"}, name) || slices.ContainsFunc(MemberPlans(), isMember)
}

// Check returns an error unless the lines are statements about these machines.
func (l *Layout) Check(lines []story.Line) error {
	_, err := l.read(lines)
	return err
}

func (l *Layout) read(lines []story.Line) (statements []*statement, err error) {
	all := verbs()
	var forms []story.Form
	for _, v := range all {
		forms = append(forms, v.form)
	}
	for _, line := range lines {
		i, args, err := story.Find(forms, line, l.CheckWord)
		if err != nil {
			return nil, err
		}
		statements = append(statements, &statement{line: line, verb: all[i], args: args})
	}
	return statements, nil
}

// CheckWord is the [story.Vocabulary] of the statements.
func (l *Layout) CheckWord(placeholder, word string) (err error) {
	var servers, clusters, devices []string
	for _, m := range l.Members {
		servers, clusters = append(servers, m.Name), append(clusters, m.Cluster)
	}
	for i := range l.Devices {
		devices = append(devices, l.Devices[i].Name)
	}
	var known []string
	switch placeholder {
	case "TIME":
		_, err = story.ParseTime(word)
		return err
	case "PERCENT":
		_, err = parsePercent(word)
		return err
	case "CLUSTER":
		known = clusters
	case "DEVICE", "DEVICES":
		known = devices
	case "SERVER":
		known = servers
	case "SERVERS":
		known = slices.Concat(servers, clusters)
	case "MACHINES":
		known = slices.Concat(servers, clusters, devices, []string{everything, rest, crowd})
	}
	takesServers := placeholder == "SERVERS" || placeholder == "MACHINES" || placeholder == "ARGS"
	if parts := selector.FindStringSubmatch(word); parts != nil && takesServers {
		return l.checkSelector(parts[1], parts[2], parts[3])
	}
	if placeholder == "ARGS" || slices.Contains(known, word) {
		return nil
	}
	return story.Unknown(strings.ToLower(strings.TrimSuffix(placeholder, "S")), word, known)
}

func (l *Layout) checkSelector(role, of, cluster string) error {
	switch {
	case role == "server" && cluster != "":
		return errors.Join(l.CheckWord("DEVICE", of), l.CheckWord("CLUSTER", cluster))
	case cluster != "":
		return fmt.Errorf("%s(…) takes one name", role)
	case role == "server":
		return l.CheckWord("DEVICE", of)
	case role == "leader":
		return l.CheckWord("CLUSTER", of)
	}
	return l.CheckWord("SERVER", of)
}

// Servers returns the members that some checked words mean now.
func (t *Trial) Servers(words []string) (members []*Member, err error) {
	machines, err := t.resolve(words, nil)
	for _, m := range machines {
		members = append(members, m.member)
	}
	return members, err
}

// resolve returns the machines that some checked words mean now, each once. before are those that the statement has named already.
func (t *Trial) resolve(words []string, before []*Machine) (machines []*Machine, err error) {
	words, err = t.resolveServers(words)
	if err != nil {
		return nil, err
	}
	add := func(m *Machine, cluster string) {
		isNamed := slices.ContainsFunc(words, func(word string) bool { return word == m.name || word == cluster })
		isAmongAll := slices.Contains(words, everything) || (slices.Contains(words, rest) && !slices.Contains(before, m))
		if isNamed || isAmongAll {
			machines = append(machines, m)
		}
	}
	for _, m := range t.Members {
		add(&m.Machine, m.Cluster)
	}
	for _, d := range t.Devices {
		add(&d.Machine, "")
	}
	if slices.Contains(words, crowd) {
		machines = append(machines, &t.Crowd)
	}
	return machines, nil
}

// resolveServers replaces each selector by the name of its server.
func (t *Trial) resolveServers(words []string) ([]string, error) {
	words = slices.Clone(words)
	for i, word := range words {
		parts := selector.FindStringSubmatch(word)
		if parts == nil {
			continue
		}
		m := t.selectServer(parts[1], parts[2], parts[3])
		if m == nil {
			return nil, fmt.Errorf("no server is %s now", word)
		}
		words[i] = m.Name
		t.Printf("%s is %s", word, m.Name)
	}
	return words, nil
}

func (t *Trial) selectServer(role, of, cluster string) *Member {
	simulator, isSimulator := t.o.Machines.(Simulator)
	switch {
	case role == "server":
		return t.serverOf(t.Device(of), cluster)
	case role == "successor":
		return t.successorOf(t.Member(of))
	case isSimulator:
		return simulator.Leader(of)
	}
	return nil
}

// successorOf returns a member of the same cluster that has taken a device of a failed one. If none has, it returns any other one.
func (t *Trial) successorOf(failed *Member) *Member {
	var users []*Device
	t.Lock()
	for _, e := range t.events {
		if e.hits(&failed.Machine) && e.isFailure() {
			users = e.users
		}
	}
	t.Unlock()
	for _, d := range users {
		if m := t.serverOf(d, failed.Cluster); m != nil && m != failed {
			return m
		}
	}
	for _, m := range t.cluster(failed.Cluster) {
		if m != failed {
			return m
		}
	}
	return nil
}

func machineNames(machines []*Machine) (all []string) {
	for _, m := range machines {
		all = append(all, m.name)
	}
	return all
}
