package world

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// storiesIn reads the stories of a folder, by their names.
func storiesIn(t *testing.T, folder string) map[string]*scenario.Plan {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("stories", folder, "*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no stories in %s: %v", folder, err)
	}
	plans := map[string]*scenario.Plan{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		s := scenario.Default()
		s.Story = string(text)
		if plans[strings.TrimSuffix(filepath.Base(file), ".txt")], err = s.Plan(); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
	}
	return plans
}

func checkStoryNames(t *testing.T, plans map[string]*scenario.Plan, want []string) {
	t.Helper()
	if diff := cmp.Diff(slices.Sorted(maps.Keys(plans)), slices.Sorted(slices.Values(want))); diff != "" {
		t.Fatalf("remove (-) or write (+) these stories:\n%s", diff)
	}
}

// expects reports whether a step of a story has an expectation about something.
func expects(p *scenario.Plan, form story.Form, word string) bool {
	return slices.ContainsFunc(p.Steps, func(s scenario.Step) bool {
		return slices.ContainsFunc(s.Expectations, func(e scenario.Expectation) bool { return e.Form == form && e.Args.Word(0) == word })
	})
}

func TestAllStoriesCanBeRead(t *testing.T) { storiesIn(t, "*") }

func TestEachFaultHasAStory(t *testing.T) {
	var names []string
	for _, f := range faults.All() {
		names = append(names, f.Name)
	}
	checkStoryNames(t, storiesIn(t, "faults"), names)
}

func TestEachLimitHasAStory(t *testing.T) {
	plans := storiesIn(t, "limits")
	var names []string
	for _, l := range faults.Limits() {
		names = append(names, l.Name)
		if p := plans[l.Name]; p != nil && l.CausesOutage() && !expects(p, scenario.MeetsLimit, l.Name) {
			t.Errorf("the story %s would pass without its limit: add %q", l.Name, scenario.MeetsLimit)
		}
	}
	checkStoryNames(t, plans, names)
}

func TestEachReasonHasAStory(t *testing.T) {
	plans := storiesIn(t, "resets")
	inWorld(t, 1, 1, []int{amsterdam}, func(w *world) {
		checkStoryNames(w.T, plans, slices.Collect(maps.Keys(w.hosts[0].running().Root.ResetReasons())))
	})
	for reason, p := range plans {
		if !expects(p, scenario.ResetFor, reason) {
			t.Errorf("the story %s would pass without its reset: add %q", reason, scenario.ResetFor)
		}
	}
}

// An expectation that no reset has a mistyped reason would always hold.
func TestStoriesRuleOutOnlyKnownReasons(t *testing.T) {
	reasons := storiesIn(t, "resets")
	for name, p := range storiesIn(t, "*") {
		for _, step := range p.Steps {
			for _, e := range step.Expectations {
				if e.Form == scenario.NoResetFor && reasons[e.Args.Word(0)] == nil {
					t.Errorf("the story %s names %q, which is no reason for a reset", name, e.Args.Word(0))
				}
			}
		}
	}
}

// make stories runs all stories, but its goroutines take turns. These also run with the usual runtime, and so with the race detector.
func TestStories(t *testing.T) {
	plans := storiesIn(t, "faults")
	for _, name := range []string{"kill", "shut-out", "upgrade"} {
		t.Run(name, func(t *testing.T) {
			inTrial(t, plans[name].Scenario, t.Output(), func(tr *trial) {
				tr.run()
				for _, step := range tr.Steps {
					if violations := step.Violations(); len(violations) > 0 {
						t.Errorf("step %d: %s", step.Number, strings.Join(violations, "; "))
					}
				}
			})
		})
	}
}
