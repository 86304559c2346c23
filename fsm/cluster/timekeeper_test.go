package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/problem"
)

// TestClockVerdict: only a majority moves the date, and no further than all of that majority agree.
func TestClockVerdict(t *testing.T) {
	const hour, unset = time.Hour, -50 * 365 * 24 * time.Hour
	for _, c := range []struct {
		name           string
		ahead          []time.Duration
		silent, voters int
		want           time.Duration
		decided        bool
	}{
		{"alone", []time.Duration{-8 * hour}, 0, 1, -8 * hour, true},
		{"alone and never set", []time.Duration{unset}, 0, 1, 0, false},
		{"small differences", []time.Duration{time.Second, time.Second, time.Second}, 0, 3, 0, true},
		{"one of three", []time.Duration{8 * hour, 0, 0}, 0, 3, 0, true},
		{"one of two", []time.Duration{8 * hour, 0}, 0, 1, 0, true},
		{"two of three", []time.Duration{8 * hour, 0, 2 * hour}, 0, 3, 2 * hour, true},
		{"two of three behind", []time.Duration{-8 * hour, 0, -2 * hour}, 0, 3, -2 * hour, true},
		{"two in opposite directions", []time.Duration{8 * hour, 0, -8 * hour}, 0, 3, 0, true},
		{"the others are silent", []time.Duration{8 * hour}, 2, 3, 0, false},
		{"the others have stopped", []time.Duration{8 * hour}, 0, 3, 0, false},
		{"two of five, two silent", []time.Duration{8 * hour, 8 * hour, 0}, 2, 5, 0, true},
		{"after an outage, two never set", []time.Duration{unset, unset, 3 * hour}, 0, 3, 3 * hour, true},
	} {
		p := clockPoll{date: table.Epoch.AddDate(7, 0, 0), ahead: clockErrors{}, silent: c.silent, voters: c.voters}
		for i, ahead := range c.ahead {
			p.ahead[table.MemberID(i+1)] = ahead
		}
		if by, decided := p.verdict(); by != c.want || decided != c.decided {
			t.Errorf("%s: verdict() = %v, %v, want %v, %v", c.name, by, decided, c.want, c.decided)
		}
	}
}

func TestProblemsOfClocks(t *testing.T) {
	twoBehind := clockErrors{1: -time.Hour, 2: -time.Hour}
	for name, c := range map[string]struct {
		level int
		wrong clockErrors
		want  []*problem.Kind
	}{
		"all are right":                {fsm.ClockLevel - 1, nil, nil},
		"one is behind":                {fsm.ClockLevel - 1, clockErrors{1: -time.Hour}, []*problem.Kind{problem.ClockWrong}},
		"most are behind":              {fsm.ClockLevel - 1, twoBehind, []*problem.Kind{problem.ClusterTimeAhead}},
		"the same, and it can go back": {fsm.ClockLevel, twoBehind, []*problem.Kind{problem.ClockWrong, problem.ClockWrong}},
	} {
		state := &fsm.State{Settings: fsm.Settings{FeatureLevel: c.level}, Members: []fsm.Member{{ID: 1}, {ID: 2}, {ID: 3}}}
		got := clockProblems(c.wrong, state, table.Epoch, nil)
		if !slices.EqualFunc(got, c.want, func(p problem.Problem, k *problem.Kind) bool { return p.Is(k) }) {
			t.Errorf("%s: the problems are %q", name, problem.Texts(got))
		}
	}
}
