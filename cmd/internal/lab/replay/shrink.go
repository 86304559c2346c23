package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// shrinkSeed prints a short history of a seed that fails in the same kind of step as its first failure.
func shrinkSeed(ctx context.Context, w *world, o options, out io.Writer) error {
	history, err := o.History()
	if err != nil {
		return err
	}
	best, err := w.run(ctx, o, o.collectorPace(), io.Discard)
	if err != nil {
		return err
	}
	if best.Passed {
		return fmt.Errorf("there is nothing to shrink, because this passes: %s", best.Repeat)
	}
	kind := failureKind(best)
	var numbers []int
	for _, f := range history {
		numbers = append(numbers, f.Number)
	}
	// failsAt runs some faults, and returns the number of the one that fails.
	failsAt := func(keep []int) (number int, fails bool, err error) {
		o.Keep = keep
		r, err := w.run(ctx, o, o.collectorPace(), io.Discard)
		if err != nil {
			return 0, false, err
		}
		number, fails = failureOfKind(r, kind, keep)
		verdict := "do not fail in that way"
		if fails {
			verdict, best = "fail", r
		}
		fmt.Fprintf(out, "faults %v %s\n", keep, verdict)
		return number, fails, nil
	}
	first, _ := failureOfKind(best, kind, numbers)
	o.Keep, err = shrink(upTo(numbers, first), failsAt)
	if err != nil {
		return err
	}
	if best.Repeat != o.command() { // the best run had further faults at its end, and so another digest
		if _, _, err := failsAt(o.Keep); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "\n%d of %d faults remain:\n  %s\n  repeat: %s\ndigest %s\n",
		len(o.Keep), len(history), strings.Join(best.failures(), "\n  "), best.Repeat, best.Digest)
	return nil
}

// failureKind returns the name of the first step that has broken a rule, or "" for a run that has failed otherwise.
func failureKind(r result) string {
	if broken := r.brokenSteps(); len(broken) > 0 {
		return broken[0].Name
	}
	return ""
}

// failureOfKind returns the number of the fault at which a run of some faults has failed in that way.
func failureOfKind(r result, kind string, dealt []int) (number int, found bool) {
	if kind == "" {
		return dealt[len(dealt)-1], r.Error != ""
	}
	broken := r.brokenSteps()
	i := slices.IndexFunc(broken, func(s judge.Step) bool { return s.Name == kind })
	if i < 0 {
		return 0, false
	}
	return broken[i].Number, true
}

// upTo drops the faults after the one that fails. They cannot have caused that.
func upTo(numbers []int, last int) []int { return numbers[:slices.Index(numbers, last)+1] }

// shrink drops faults from a history that fails at its last fault, until no single one can go.
//
// Most failures need only the fault itself or the few before it, so it first tries the shortest ends of the history.
// Then it drops parts of half the size each time, as delta debugging does.
func shrink(history []int, failsAt func(keep []int) (number int, fails bool, err error)) (_ []int, err error) {
	tried := map[string]bool{}
	try := func(keep []int) bool {
		key := fmt.Sprint(keep)
		if err != nil || tried[key] {
			return false
		}
		tried[key] = true
		var number int
		var fails bool
		if number, fails, err = failsAt(keep); fails {
			history = upTo(keep, number)
		}
		return fails
	}
	for length := 1; length < len(history); length *= 2 {
		if try(history[len(history)-length:]) {
			break
		}
	}
	for size := len(history) / 2; size >= 1; {
		hasShrunk := false
		for at := 0; at+size < len(history); {
			if try(slices.Concat(history[:at], history[at+size:])) {
				hasShrunk = true
			} else {
				at += size
			}
		}
		if size > 1 || !hasShrunk {
			size /= 2
		}
	}
	return history, err
}
