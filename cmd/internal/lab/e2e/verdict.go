package e2e

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Violation is a kind of wrong answer.
type Violation string

// The violations.
const (
	AppliedTwice  Violation = "a change took effect twice, or although it was refused"
	FieldUndone   Violation = "a change undid a field that it did not set"
	StaleRead     Violation = "a GET showed an old state without the header Rootd-Stale"
	NoOrder       Violation = "no order of the operations explains their answers"
	NotWhole      Violation = "a part of a change was visible"
	NameUsedTwice Violation = "two networks have one name"
	OtherAnswer   Violation = "a repeated key did not get the first answer"
	BadAnswer     Violation = "an answer is malformed"
	Undecided     Violation = "the search for an order did not end"
)

// Finding is a violation in the history of one object.
type Finding struct {
	Violation Violation
	Object    string
	Detail    string // the operations involved, one on each line
	Page      []byte // HTML that draws the history; nil if the violation does not depend on the order
}

func (f Finding) String() string { return fmt.Sprintf("%s: %s\n%s", f.Object, f.Violation, f.Detail) }

// judge checks a finished history.
func judge(h *history, objects []*object) *Result {
	result := &Result{Findings: h.findings, Work: h.total, Faults: h.faults}
	for _, o := range objects {
		if violation, evidence := classify(o, h.operations[o]); violation != "" {
			result.Findings = append(result.Findings, Finding{violation, o.name, evidence.explain(), evidence.draw(h.faults)})
		}
	}
	return result
}

// classify returns the violation in the history of an object, or "", and the search that shows it. Stale reads would hide the
// other faults, so it looks for those in the changes, their answers and the final reads alone.
func classify(o *object, all []*operation) (Violation, *search) {
	whole := runSearch(o, all, strict)
	switch whole.result {
	case porcupine.Ok:
		return "", nil
	case porcupine.Unknown:
		return Undecided, whole
	}
	changes := slices.DeleteFunc(slices.Clone(all), func(op *operation) bool { return op.kind == kindRead })
	withoutReads := runSearch(o, changes, strict)
	switch withoutReads.result {
	case porcupine.Ok:
		if o.initial.revision == 0 { // without revisions, a GET may be the only witness of a wrong change
			return NoOrder, whole
		}
		return StaleRead, whole
	case porcupine.Unknown:
		return NoOrder, whole
	}
	if counted := runSearch(o, changes, atMostOnce); counted.result == porcupine.Illegal {
		counted.model.DescribeState = func(s any) string { return fmt.Sprint("at most revision ", s.(state).revision) }
		return AppliedTwice, counted
	}
	if o.initial.revision != 0 && runSearch(o, changes, ownFieldsOnly).result == porcupine.Ok {
		return FieldUndone, withoutReads
	}
	return NoOrder, withoutReads
}

// search is porcupine's search for an order of operations that the rules allow.
type search struct {
	operations []*operation
	model      porcupine.Model
	result     porcupine.CheckResult
	info       porcupine.LinearizationInfo
}

func runSearch(o *object, operations []*operation, allowed rules) *search {
	s := &search{operations: operations, model: porcupine.Model{
		Init:              func() any { return state{record: o.initial} },
		Step:              func(s, op, _ any) (bool, any) { return allowed(s.(state), op.(*operation)) },
		DescribeOperation: func(op, _ any) string { return op.(*operation).summary() },
		DescribeState:     func(s any) string { return o.describe(s.(state).record) },
	}}
	var last time.Duration
	for _, op := range operations {
		last = max(last, op.end)
	}
	var input []porcupine.Operation
	freeRow := 2 * clientCount // operations in one row of the drawing must not overlap
	for _, op := range operations {
		row, end := 2*op.client, op.end
		if op.kind == kindAnswer {
			row++
		} else if op.outcome == unknown {
			row, end = freeRow, last+1
			freeRow++
		}
		input = append(input, porcupine.Operation{ClientId: row, Input: op, Call: int64(op.start), Return: int64(end)})
	}
	s.result, s.info = porcupine.CheckOperationsVerbose(s.model, input, patience)
	return s
}

// explain lists the end of the longest order that the rules allow, the first operation that does not fit, and those around it.
func (s *search) explain() string {
	const shownBefore, shownAround = 8, 16
	var longest []porcupine.Operation
	for _, order := range slices.Concat(s.info.PartialLinearizationsOperations()...) {
		if len(order) > len(longest) {
			longest = order
		}
	}
	var text strings.Builder
	text.WriteString("  the longest possible order ends with:\n")
	listed, placed, now := map[*operation]bool{}, map[*operation]bool{}, s.model.Init()
	for i, step := range longest {
		op := step.Input.(*operation)
		_, now = s.model.Step(now, op, nil)
		if placed[op] = true; i >= len(longest)-shownBefore {
			listed[op] = true
			fmt.Fprintf(&text, "    %v\n", op)
		}
	}
	var stuck *operation
	for _, op := range s.operations {
		if !placed[op] && op.outcome != unknown && (stuck == nil || op.end < stuck.end) {
			stuck = op
		}
	}
	if stuck == nil {
		return text.String()
	}
	fmt.Fprintf(&text, "  then the model has %s, which does not allow:\n    %v\n", s.model.DescribeState(now), stuck)
	shown := 0
	for _, op := range s.operations {
		open := op.start <= stuck.end && (op.end >= stuck.start-time.Second || op.outcome == unknown)
		if op.kind == kindChange && open && op != stuck && !listed[op] && shown < shownAround {
			if shown++; shown == 1 {
				text.WriteString("  other changes around that time:\n")
			}
			fmt.Fprintf(&text, "    %v\n", op)
		}
	}
	return text.String()
}

// draw returns porcupine's drawing of the search, with the faults.
func (s *search) draw(faults []Event) []byte {
	var notes []porcupine.Annotation
	for _, f := range faults {
		notes = append(notes, porcupine.Annotation{Tag: "faults", Start: int64(f.Start), End: int64(f.End), Description: f.What})
	}
	s.info.AddAnnotations(notes)
	var page bytes.Buffer
	if err := porcupine.Visualize(s.model, s.info, &page); err != nil {
		return []byte(err.Error())
	}
	return page.Bytes()
}
