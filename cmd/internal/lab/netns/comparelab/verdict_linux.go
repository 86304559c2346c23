package comparelab

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

// measure is something that a client experiences. Less is better.
type measure struct {
	Name string
	// Margin is the difference that chance or the client's timers can make. Without the other root, it is the limit.
	Margin float64
	Digits int // after the point
}

// never is the value of a measure if the client did not get there at all.
const never = 1e9

// figure has the values of a measure, one for each version of the client.
type figure struct {
	measure
	Values []float64
}

// result is what a world has measured.
type result struct {
	Clients []string // the versions
	Figures []figure
	Alarms  []string // limits that the root has reported
}

const resultFile = "result.json"

// outcome is a situation with both roots.
type outcome struct {
	name         string
	mayFail      bool
	ours, theirs *result // theirs is nil if the other root did not run
	err          error
}

// The verdicts say what rootd is.
const (
	better   = "better"
	noWorse  = "no worse"
	inMargin = "worse, within the margin"
	inLimit  = "within the margin" // the other root did not run
	bothFail = "both fail"
	worse    = "WORSE"
	failed   = "FAILED"
)

// judge compares two figures. theirs is nil without the other root.
func judge(ours, theirs *figure, mayFail bool) string {
	found := map[string]bool{}
	for i, value := range ours.Values {
		switch {
		case value == never && (theirs == nil || theirs.Values[i] == never):
			// Unless that is expected, it must not pass: a situation that was set up wrongly would fail with both roots.
			found[bothFail], found[failed] = true, found[failed] || !mayFail
		case theirs == nil:
			found[inLimit], found[failed] = true, found[failed] || value > ours.Margin
		case value > theirs.Values[i]+ours.Margin:
			found[worse] = true
		case ours.rounded(value) > ours.rounded(theirs.Values[i]):
			found[inMargin] = true
		case value < theirs.Values[i]-ours.Margin:
			found[better] = true
		}
	}
	for _, verdict := range []string{worse, failed, bothFail, inMargin, better, inLimit} {
		if found[verdict] {
			return verdict
		}
	}
	return noWorse
}

// rounded returns a value as the table shows it.
func (m measure) rounded(value float64) float64 {
	unit := math.Pow10(m.Digits)
	return math.Round(value*unit) / unit
}

// row is a line of the table.
type row struct{ measure, ours, theirs, margin, verdict string }

func (o *outcome) rows() (rows []row) {
	if o.err != nil {
		firstLine, _, _ := strings.Cut(o.err.Error(), "\n")
		return []row{{measure: firstLine, verdict: failed}}
	}
	for i := range o.ours.Figures {
		ours, theirs := &o.ours.Figures[i], (*figure)(nil)
		if o.theirs != nil {
			theirs = &o.theirs.Figures[i]
		}
		margin := strconv.FormatFloat(ours.rounded(ours.Margin), 'f', -1, 64)
		rows = append(rows, row{ours.Name, ours.text(), theirs.text(), margin, judge(ours, theirs, o.mayFail)})
	}
	for _, alarm := range o.ours.Alarms {
		rows = append(rows, row{measure: "alarm", ours: alarm, verdict: worse})
	}
	return rows
}

func (f *figure) text() string {
	if f == nil {
		return "not run"
	}
	texts := make([]string, len(f.Values))
	for i, value := range f.Values {
		texts[i] = strconv.FormatFloat(f.rounded(value), 'f', f.Digits, 64)
		if value == never {
			texts[i] = "fails"
		}
	}
	return strings.Join(texts, " / ")
}

func (r row) isBad() bool { return r.verdict == worse || r.verdict == failed }

func (o *outcome) passes() bool { return !slices.ContainsFunc(o.rows(), row.isBad) }

func (o *outcome) summary() string {
	for _, r := range o.rows() {
		if r.isBad() {
			return fmt.Sprintf("%s: %s: %s; zerotier-one: %s", r.verdict, r.measure, r.ours, r.theirs)
		}
	}
	return "ok"
}

// report prints a table in Markdown. It returns an error if a situation does not pass.
func report(w io.Writer, outcomes []outcome) error {
	var bad, clients []string
	fmt.Fprintln(w, "| situation | measure | rootd | zerotier-one | margin | rootd is |\n|---|---|---|---|---|---|")
	for _, o := range outcomes {
		name := "`" + o.name + "`"
		for _, r := range o.rows() {
			fmt.Fprintf(w, "| %s | %s | %s | %s | %s | %s |\n", name, r.measure, r.ours, r.theirs, r.margin, r.verdict)
			name = ""
		}
		if !o.passes() {
			bad = append(bad, o.name)
		}
		if o.err == nil {
			clients = o.ours.Clients
		}
	}
	fmt.Fprintf(w, "\n%d situations, with clients %s\n", len(outcomes), strings.Join(clients, " / "))
	if len(bad) > 0 {
		return fmt.Errorf("rootd is worse or fails in: %s; repeat one with -only NAME", strings.Join(bad, ", "))
	}
	return nil
}
