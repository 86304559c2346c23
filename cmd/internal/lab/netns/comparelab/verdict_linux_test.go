package comparelab

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/docs"
)

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name         string
		ours, theirs []float64 // theirs is nil without the other root
		mayFail      bool
		want         string
	}{
		{"within the margin", []float64{2, 0}, []float64{0, 2}, false, inMargin},
		{"equal, or a little better", []float64{1.2, 0}, []float64{1, 2}, false, noWorse},
		{"a long time has the same margin", []float64{63}, []float64{60}, false, worse},
		{"worse for one version", []float64{0, 2.1}, []float64{9, 0}, false, worse},
		{"better", []float64{0, 0}, []float64{0, 3}, false, better},
		{"only rootd fails", []float64{never}, []float64{100}, true, worse},
		{"only the other fails", []float64{100}, []float64{never}, false, better},
		{"both fail, as expected", []float64{never}, []float64{never}, true, bothFail},
		{"both fail for one version", []float64{never, 0}, []float64{never, 0}, false, failed},
		{"alone", []float64{2}, nil, false, inLimit},
		{"alone and above the limit", []float64{3, 0}, nil, false, failed},
		{"alone and above the limit, before a failure", []float64{3, never}, nil, true, failed},
	} {
		m := measure{Margin: 2}
		var theirs *figure
		if c.theirs != nil {
			theirs = &figure{m, c.theirs}
		}
		if got := judge(&figure{m, c.ours}, theirs, c.mayFail); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestWhatFailsTheRun(t *testing.T) {
	with := func(m measure, value float64) outcome {
		return outcome{ours: &result{Figures: []figure{{m, []float64{value}}}}}
	}
	for name, c := range map[string]struct {
		outcome
		passes bool
	}{
		"good":                             {with(lostPings, 0), true},
		"a lost ping":                      {with(lostPings, 1), false},
		"an alarm":                         {outcome{ours: &result{Alarms: []string{"too many"}}}, false},
		"a broken set-up":                  {outcome{err: errors.New("set-up")}, false},
		"CPU time without revocations":     {with(cpuTime(0), 1.5), false},
		"CPU time for 100 revocations":     {with(cpuTime(100), 3), false},
		"CPU time for a minute of them":    {with(cpuTime(10_000), 7), true},
		"CPU time for more than that many": {with(cpuTime(10_000), 15), false},
	} {
		if err := report(io.Discard, []outcome{c.outcome}); (err == nil) != c.passes {
			t.Errorf("%s: %v; want it to pass: %t", name, err, c.passes)
		}
	}
}

// manualFrom returns a page of the manual from a heading to its end.
func manualFrom(t *testing.T, file, heading string) string {
	t.Helper()
	page, err := docs.Pages.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", file, heading)
	}
	return rest
}

func TestManualHasTheSituations(t *testing.T) {
	differences := manualFrom(t, "internals/protocol.md", "Differences from ZeroTier")
	results := manualFrom(t, "internals/measurements.md", "Beside zerotier-one")
	isKnown := map[string]bool{}
	for _, s := range situations() {
		isKnown[s.name] = true
		if !strings.Contains(results, "| `"+s.name+"`") {
			t.Errorf("the results lack %s: run make long NAME=compare, and copy its main figure", s.name)
		}
	}
	// The last cell of a difference names its situations, or says why it has none.
	for _, row := range regexp.MustCompile(`(?m)^\| [^|]+\|.*\| ([^|]+) \|$`).FindAllStringSubmatch(differences, -1) {
		if strings.HasPrefix(row[1], "none: ") {
			continue
		}
		for name := range strings.SplitSeq(row[1], ", ") {
			if !isKnown[strings.Trim(name, "`")] {
				t.Errorf("there is no situation %s, in: %s", name, row[0])
			}
		}
	}
}
