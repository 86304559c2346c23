package main

import (
	"errors"
	"io"
	"regexp"
	"slices"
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
		{"within the margin", []float64{2, 0}, []float64{0, 2}, false, same},
		{"long times vary more", []float64{76}, []float64{60}, false, same},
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
	good := outcome{ours: &result{Figures: []figure{{lostPings, []float64{0}}}}}
	lossy := outcome{ours: &result{Figures: []figure{{lostPings, []float64{1}}}}}
	for name, c := range map[string]struct {
		tries  []outcome
		passes bool
	}{
		"good":            {[]outcome{good}, true},
		"one of three":    {[]outcome{lossy, good, good}, true},
		"two of three":    {[]outcome{lossy, good, lossy}, false},
		"an alarm":        {slices.Repeat([]outcome{{ours: &result{Alarms: []string{"too many"}}}}, 2), false},
		"a broken set-up": {slices.Repeat([]outcome{{err: errors.New("set-up")}}, 2), false},
	} {
		out := decide(func(try int) outcome { return c.tries[try-1] })
		if err := report(io.Discard, []outcome{out}); (err == nil) != c.passes || out.isRepeated != (len(c.tries) > 1) {
			t.Errorf("%s: %v; repeated: %t", name, err, out.isRepeated)
		}
	}
}

func TestManualHasTheSituations(t *testing.T) {
	page, err := docs.Pages.ReadFile("internals/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	differences, results, _ := strings.Cut(string(page), "\n## Results\n")
	isKnown := map[string]bool{}
	for _, s := range situations() {
		isKnown[s.name] = true
		if !strings.Contains(results, "| `"+s.name+"`") {
			t.Errorf("the results lack %s: run make compare, and copy its table", s.name)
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
