package main

import (
	"fmt"
	"io"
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

// otherMargin is the share of the other root's value that is added to the margin, because long times vary more.
const otherMargin = 0.25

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
	isRepeated   bool // the first try has failed
}

const (
	same     = "same"
	better   = "better"
	bothFail = "both fail"
	inLimit  = "within the limit"
	worse    = "WORSE"
	failed   = "FAILED"
)

// judge compares two figures. theirs is nil without the other root.
func judge(ours, theirs *figure, mayFail bool) string {
	isAbove := func(a, b float64) bool { return a > b+b*otherMargin+ours.Margin }
	found := map[string]bool{}
	for i, value := range ours.Values {
		switch {
		case value == never && (theirs == nil || theirs.Values[i] == never):
			// Unless that is expected, it must not pass: a situation that was set up wrongly would fail with both roots.
			found[bothFail], found[failed] = true, found[failed] || !mayFail
		case theirs == nil:
			found[inLimit], found[failed] = true, found[failed] || isAbove(value, 0)
		case isAbove(value, theirs.Values[i]):
			found[worse] = true
		case isAbove(theirs.Values[i], value):
			found[better] = true
		}
	}
	for _, verdict := range []string{worse, failed, bothFail, better, inLimit} {
		if found[verdict] {
			return verdict
		}
	}
	return same
}

// row is a line of the table.
type row struct{ measure, ours, theirs, verdict string }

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
		rows = append(rows, row{ours.Name, ours.text(), theirs.text(), judge(ours, theirs, o.mayFail)})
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
		texts[i] = strconv.FormatFloat(value, 'f', f.Digits, 64)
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

// decide returns the outcome of a situation. A busy machine can delay a client for seconds, so a situation that fails is run again, and
// must then pass twice.
func decide(run func(try int) outcome) outcome {
	out := run(1)
	if out.passes() {
		return out
	}
	for try := 2; try <= 3; try++ {
		out = run(try)
		out.isRepeated = true
		if !out.passes() {
			break
		}
	}
	return out
}

// report prints a table in Markdown. It returns an error if a situation does not pass.
func report(w io.Writer, outcomes []outcome) error {
	var bad, clients []string
	fmt.Fprintln(w, "| situation | measure | rootd | zerotier-one | rootd is |\n|---|---|---|---|---|")
	for _, o := range outcomes {
		name := "`" + o.name + "`"
		if o.isRepeated {
			name += " (failed at first)"
		}
		for _, r := range o.rows() {
			fmt.Fprintf(w, "| %s | %s | %s | %s | %s |\n", name, r.measure, r.ours, r.theirs, r.verdict)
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
