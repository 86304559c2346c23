package scenario

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/scripts/testenv"
)

func planOf(text string) (*Plan, error) {
	s := Default()
	s.Story = text
	return s.Plan()
}

func TestManualHasTheStatements(t *testing.T) {
	check := func(source string, rows [][]string) {
		testenv.CheckTable(t, "internals/testing.md", "cmd/internal/lab/"+source, rows)
	}
	code := func(text string) string {
		if text == "" {
			return ""
		}
		return "`" + text + "`"
	}
	table := func(statements []faults.Statement, header ...string) [][]string {
		rows := [][]string{header}
		for _, s := range statements {
			rows = append(rows, []string{code(string(s.Form)), s.About, code(s.Ending)}[:len(header)])
		}
		return rows
	}
	check("replay/scenario/setup.go", table(SetupStatements(), "statement", "meaning"))
	check("faults/verbs.go", table(faults.Statements(), "statement", "does", "ends with"))
	check("replay/scenario/expect.go", table(Expectations(), "expectation", "holds if"))
	options := [][]string{{"option", "meaning"}}
	for _, o := range DeviceOptions() {
		options = append(options, []string{code(o.String()), o.About})
	}
	check("replay/scenario/options.go", options)
}

func TestWrittenStoryHasTheSameMachines(t *testing.T) {
	s := Default()
	s.Crowd, s.InNetworks, s.Cores, s.Wait = 10, 1, 0.5, 2*s.Wait
	want, err := s.Plan()
	if err != nil {
		t.Fatal(err)
	}
	got, err := planOf(want.WriteStory([]judge.Step{{Number: 1, Name: "kill", Lines: []string{"kill a1", "after 3s start a1"}}}))
	if err != nil {
		t.Fatal(err)
	}
	got.Story = ""
	onlyForRandomFaults := cmpopts.IgnoreFields(faults.DevicePlan{}, "Guest")
	if diff := cmp.Diff(want.Layout, got.Layout, onlyForRandomFaults) + cmp.Diff(want.Scenario, got.Scenario); diff != "" {
		t.Error(diff)
	}
	if len(got.Steps) != 1 || len(got.Steps[0].Lines) != 2 || got.Steps[0].Lines[1].String() != "after 3s start a1" {
		t.Errorf("the steps are %+v", got.Steps)
	}
}

func TestOptionsAreSharedOut(t *testing.T) {
	p, err := planOf("device pc{1..2} with pings=nas{1..2} names\ndevice nas{1..2}\n\nkill a1\n")
	if err != nil {
		t.Fatal(err)
	}
	if first, second := p.device("pc1"), p.device("pc2"); first.Pings != "nas1" || second.Pings != "nas2" || !first.Names || !second.Names {
		t.Errorf("the devices are %+v and %+v", first, second)
	}
}

func TestMistakesInStories(t *testing.T) {
	const setUp, step = "device pc with names\n", "\n\nkill a1\n"
	for text, want := range map[string]string{
		"device pc" + step:                                  "nothing would be judged",
		"servers a2\n" + setUp + step:                       "counted from 1",
		setUp + "servers a1" + step:                         "before the devices",
		setUp + "device pc" + step:                          `"pc" cannot name a device`,
		setUp + "device bob" + step:                         `"bob" cannot name a device`,
		setUp + "kill a1" + step:                            "put an empty line before it",
		setUp + "crowd many" + step:                         "not a number",
		setUp + "cores 0" + step:                            "above 0",
		"device pc with name" + step:                        "names",
		"device pc with nat = strict" + step:                "without blanks",
		"device pc with pings=nas" + step:                   "no other device",
		"device pc with names only-tcp" + step:              "no option relay",
		"device pc with names near=a4" + step:               "not a place",
		"device pc with names client=2.0" + step:            "1.16",
		"device pc{1..3} with pings=nas{1..2}" + step:       "once for each device",
		setUp + step + "expect limit new-land over 10s":     "new-lan",
		setUp + step + "expect problem no-leaders":          "no-leader",
		setUp + step + "expect nas served within 3s":        "nas",
		setUp + step + "expect no reset\nstart a1":          "the expectations end a step",
		setUp + step + "after 3s expect no reset":           "watch for 3s",
		setUp + step + "expect all served within 3 seconds": "expect all served within TIME",
	} {
		if _, err := planOf(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", text, err, want)
		}
	}
}
