package scenario

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// Plan is a scenario with its machines. For a story, it also has the steps, and the sizes that the set-up names.
type Plan struct {
	Scenario
	faults.Layout

	Steps []Step   // of a story
	Needs []string // the reasons for resets without which the story must fail
}

// Step is a step of a story.
type Step struct {
	Title        string
	Lines        []story.Line // without the expectations
	Expectations []Expectation
}

// Plan returns the plan of a scenario that deals faults or tells a story.
func (s *Scenario) Plan() (*Plan, error) {
	p := &Plan{Scenario: *s}
	if s.Story == "" {
		p.Layout = s.usualLayout()
		return p, nil
	}
	text, err := story.Parse([]byte(s.Story))
	if err != nil {
		return nil, err
	}
	if err := p.readSetup(text.Setup); err != nil {
		return nil, err
	}
	for _, step := range text.Steps {
		planned, err := p.readStep(step)
		if err != nil {
			return nil, err
		}
		p.Steps = append(p.Steps, planned)
	}
	return p, nil
}

// usualLayout returns the machines of the lab, with a gateway and an office. Neighbours run different clients, as in the lab.
func (s *Scenario) usualLayout() (l faults.Layout) {
	l.Members = slices.DeleteFunc(faults.MemberPlans(), isOnTheIsland)
	l.Devices = slices.DeleteFunc(faults.DevicePlans(), func(d faults.DevicePlan) bool { return d.Island || d.Idle })
	l.Devices = slices.Concat(l.Devices, faults.OfficePlans(s.Desks), faults.GatewayPlans(s.Users))
	for i := 1; i < len(l.Devices); i += 2 {
		l.Devices[i].Client = "1.16"
	}
	return l
}

func isOnTheIsland(m faults.MemberPlan) bool {
	return m.Cluster == faults.Foreign || m.Cluster == faults.Home
}

func (p *Plan) readStep(step story.Step) (planned Step, err error) {
	planned.Title = step.Title
	for _, line := range step.Lines {
		if line.Words[0] != expect {
			if len(planned.Expectations) > 0 {
				return planned, line.Errorf("the expectations end a step: put an empty line before this statement")
			}
			planned.Lines = append(planned.Lines, line)
			continue
		}
		e, err := p.readExpectation(line)
		if err != nil {
			return planned, err
		}
		planned.Expectations = append(planned.Expectations, e)
	}
	return planned, p.Layout.Check(planned.Lines)
}

// WriteStory returns the story of a run of the plan. With the same seed, it repeats that run.
func (p *Plan) WriteStory(steps []judge.Step) string {
	s := story.Story{Setup: p.setup()}
	for _, step := range steps {
		written := story.Step{Title: fmt.Sprintf("Fault %d: %s", step.Number, step.Name)}
		if violations := step.Violations(); len(violations) > 0 {
			written.Title += ". Broke a rule: " + strings.Join(violations, "; ")
		}
		for _, line := range step.Lines {
			written.Lines = append(written.Lines, story.Say(line))
		}
		s.Steps = append(s.Steps, written)
	}
	return s.String()
}
