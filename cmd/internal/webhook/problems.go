package webhook

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// callProblems asks a member for its problems, not folded.
const callProblems cluster.Call[cluster.None, []problem.Problem] = "problems/1"

const (
	problemsLevel = 6               // the feature level of that call, and of the events about problems
	askWithin     = 3 * time.Second // the member may itself wait a second for the leader

	maxToldProblems = 64 // limits what the queue remembers; further problems begin when earlier ones have ended
	maxToldOfKind   = 8  // of a numerous kind, so that it leaves room for the others
	maxSentOfKind   = 50 // of a numerous kind, in the answer of a member
	maxToldSubject  = 80 // bytes

	eventBegan = "problem.began"
	eventEnded = "problem.ended"
)

// survey has the problems of all members at one moment.
type survey struct {
	lists  [][]problem.Problem // of each member that has answered, not folded
	silent []string            // the names of the other members
}

// survey asks all members that are up for their problems.
func (s *Service) survey(ctx context.Context) *survey {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	c := s.o.Cluster
	state := c.View().State()
	lists, answered := make([][]problem.Problem, len(state.Members)), make([]bool, len(state.Members))
	var asking sync.WaitGroup
	for i := range state.Members {
		switch m := &state.Members[i]; {
		case m.ID == c.ID():
			asking.Go(func() { lists[i], answered[i] = s.o.Problems(ctx), true })
		case m.Status == fsm.StatusUp && state.Feature() >= problemsLevel:
			asking.Go(func() {
				list, err := callProblems.Ask(ctx, c.Calls, m.ID, cluster.None{})
				lists[i], answered[i] = list, err == nil
			})
		}
	}
	asking.Wait()
	found := &survey{lists: lists}
	for i := range state.Members {
		if !answered[i] {
			found.silent = append(found.silent, state.Members[i].Name)
		}
	}
	return found
}

func keyOf(p problem.Problem) records.ToldProblem {
	return records.ToldProblem{Code: p.Code, Subject: clip(p.Subject, maxToldSubject), Member: p.Member}
}

// causes returns the problems that any member shows to its operator, each once.
func (s *survey) causes() []problem.Problem {
	var all []problem.Problem
	for _, list := range s.lists {
		all = append(all, problem.Fold(problem.Shorten(list, problem.MostShown))...)
	}
	return distinct(all)
}

// announcedBy returns the problems that are declared with a type of event, each once.
func (s *survey) announcedBy(eventType string) []problem.Problem {
	return distinct(problem.Select(slices.Concat(s.lists...), func(k *problem.Kind) bool { return k.Event == eventType }))
}

// mayHave reports whether a problem lasts, or may last. It has not ended if it has become a detail of another one, or if its member is
// silent. In a list that was shortened, a problem without a subject stands for any of its kind.
func (s *survey) mayHave(key records.ToldProblem) bool {
	isIt := func(p problem.Problem) bool {
		if p.Code != key.Code || p.Member != key.Member {
			return false
		}
		isSummary := p.Kind().IsNumerous() && (p.Subject == "" || key.Subject == "")
		return isSummary || keyOf(p) == key
	}
	inList := func(list []problem.Problem) bool { return slices.ContainsFunc(list, isIt) }
	return slices.Contains(s.silent, key.Member) || slices.ContainsFunc(s.lists, inList)
}

// distinct removes the problems that several members have reported.
func distinct(all []problem.Problem) []problem.Problem {
	seen := map[records.ToldProblem]bool{}
	return slices.DeleteFunc(all, func(p problem.Problem) bool {
		repeated := seen[keyOf(p)]
		seen[keyOf(p)] = true
		return repeated
	})
}

// problemTracker finds the problems that have begun or ended. Either must have lasted for downFor, so that a restart or a problem that
// comes and goes does not flood a chat.
type problemTracker struct {
	differsSince map[difference]time.Time
}

// difference is a problem that the surveys show but that was not told, or the reverse.
type difference struct {
	records.ToldProblem
	wasTold bool
}

// problemChange has the problems of one kind that have begun, or ended.
type problemChange struct {
	eventType string
	kind      *problem.Kind
	problems  []problem.Problem
}

// changes compares a survey with the problems that were told. It returns what is to be told now, and what is told after that.
func (t *problemTracker) changes(
	surveyed time.Time, seen *survey, told []records.ToldProblem,
) (changes []problemChange, next []records.ToldProblem) {
	before := t.differsSince
	t.differsSince = map[difference]time.Time{}
	hasLasted := func(d difference) bool {
		t.differsSince[d] = cmp.Or(before[d], surveyed)
		return surveyed.Sub(t.differsSince[d]) >= downFor
	}
	for _, key := range told {
		if seen.mayHave(key) || !hasLasted(difference{key, true}) {
			next = append(next, key)
			continue
		}
		changes = withChange(changes, eventEnded, problem.Problem{Code: key.Code, Subject: key.Subject, Member: key.Member})
	}
	for _, p := range seen.causes() {
		if key := keyOf(p); !slices.Contains(told, key) && hasLasted(difference{key, false}) && hasRoom(next, p.Kind()) {
			changes, next = withChange(changes, eventBegan, p), append(next, key)
		}
	}
	return changes, next
}

// hasRoom reports whether the queue can remember another problem of a kind.
func hasRoom(told []records.ToldProblem, kind *problem.Kind) bool {
	ofKind := 0
	for _, key := range told {
		if key.Code == kind.Code {
			ofKind++
		}
	}
	return len(told) < maxToldProblems && (!kind.IsNumerous() || ofKind < maxToldOfKind)
}

// withChange adds a problem to the change for its kind.
func withChange(changes []problemChange, eventType string, p problem.Problem) []problemChange {
	i := slices.IndexFunc(changes, func(c problemChange) bool { return c.eventType == eventType && p.Is(c.kind) })
	if i < 0 {
		return append(changes, problemChange{eventType, p.Kind(), []problem.Problem{p}})
	}
	changes[i].problems = append(changes[i].problems, p)
	return changes
}

// event returns the event that announces the change.
func (c *problemChange) event(state *fsm.State, now time.Time) records.Event {
	type occurrence struct {
		Subject string `json:"subject,omitempty"`
		Member  string `json:"member,omitempty"`
		Text    string `json:"text,omitempty"`
	}
	var listed []occurrence
	for _, p := range c.problems[:min(len(c.problems), maxListed)] {
		listed = append(listed, occurrence{clip(p.Subject, maxToldSubject), p.Member, clip(p.Text, maxText)})
	}
	k := c.kind
	return newEvent(state, now, c.eventType, c.text(state), map[string]any{
		"code": k.Code, "severity": k.Severity, "title": k.Title, "fix": k.Fix, "page": k.Page, "count": len(c.problems), "problems": listed,
	})
}

// text returns the message for a chat. It describes the first problem.
func (c *problemChange) text(state *fsm.State) string {
	first := c.problems[0]
	heading := fmt.Sprintf("%s [%s]", c.kind.Title, c.kind.Code)
	if first.Member != "" {
		heading += ", at server " + first.Member
	}
	if len(c.problems) > 1 {
		heading += fmt.Sprintf(", and %d more", len(c.problems)-1)
	}
	if c.eventType == eventBegan {
		return heading + ". " + admin.Sentence(first.Text)
	}
	if subject := describeSubject(state, first); subject != "" {
		heading += ": " + subject
	}
	return "Resolved: " + heading + "."
}

// describeSubject returns the subject of a problem with names in place of IDs. The subjects of networks are NETWORK, NETWORK/DEVICE and
// NETWORK/SERVICE[/PORT].
func describeSubject(state *fsm.State, p problem.Problem) string {
	if _, err := strconv.Atoi(p.Subject); err == nil && p.Is(problem.LimitReached) {
		return "" // members of feature level 6 number their limits
	}
	first, rest, _ := strings.Cut(p.Subject, "/")
	id, err := vl2.ParseNetworkID(first)
	if err != nil {
		return p.Subject
	}
	n, exists := state.Networks.Network(id)
	if !exists {
		return p.Subject
	}
	network := "network " + input.Clip(cmp.Or(n.Name, first))
	if rest == "" {
		return network
	}
	if a, err := vl1.ParseAddress(rest); err == nil {
		rest = cmp.Or(state.Networks.DeviceOrEmpty(id, a).Name, rest)
	}
	return input.Clip(rest) + " in " + network
}
