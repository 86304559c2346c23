package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// shortEnough is the number of faults in a history that a person can follow.
const shortEnough = 3

// shrinker looks for a short history that fails in the same kind of step as the first failure of a seed.
type shrinker struct {
	world *world
	o     options // of the history in hand
	out   io.Writer
	kind  string // see [failureKind]
	best  result // the last run that has failed in that way
}

// shrinkSeed prints such a history.
func shrinkSeed(ctx context.Context, w *world, o options, out io.Writer) error {
	history, err := o.History()
	if err != nil {
		return err
	}
	first, err := w.run(ctx, o, o.collectorPace(), io.Discard)
	if err != nil {
		return err
	}
	if first.Passed {
		return fmt.Errorf("there is nothing to shrink, because this passes: %s", first.Repeat)
	}
	s := &shrinker{world: w, o: o, out: out, kind: failureKind(first), best: first}
	var numbers []int
	for _, f := range history {
		numbers = append(numbers, f.Number)
	}
	last, _ := failureOfKind(first, s.kind, numbers)
	if err := s.dropFaults(ctx, upTo(numbers, last)); err != nil {
		return err
	}
	if len(s.o.Keep) > shortEnough {
		if err := s.tryOtherSeeds(ctx); err != nil {
			return err
		}
	}
	if s.best.Repeat != s.o.command() { // the best run had further faults at its end, and so another digest
		if _, _, err := s.failsAt(ctx, s.o); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "\n%d of %d faults remain:\n  %s\n  repeat: %s\ndigest %s\n",
		len(s.o.Keep), len(history), strings.Join(s.best.failures(), "\n  "), s.best.Repeat, s.best.Digest)
	return s.o.writeStory(s.best, out)
}

// failsAt runs the faults that the options keep, and returns the number of the one that fails.
func (s *shrinker) failsAt(ctx context.Context, o options) (number int, fails bool, err error) {
	r, err := s.world.run(ctx, o, o.collectorPace(), io.Discard)
	if err != nil {
		return 0, false, err
	}
	number, fails = failureOfKind(r, s.kind, o.Keep)
	verdict := "do not fail in that way"
	if fails {
		verdict, s.best = "fail", r
	}
	fmt.Fprintf(s.out, "seed %d: faults %v %s\n", o.Seed, o.Keep, verdict)
	return number, fails, nil
}

// dropFaults keeps as few faults of the seed in hand as it can. The history fails at its last fault.
func (s *shrinker) dropFaults(ctx context.Context, history []int) (err error) {
	s.o.Keep, err = shrink(history, func(keep []int) (int, bool, error) {
		o := s.o
		o.Keep = keep
		return s.failsAt(ctx, o)
	})
	return err
}

// tryOtherSeeds deals the last kinds of faults with the following seeds, until one fails. A failure that needs an exact moment keeps
// faults that only lead up to that moment, and another seed may meet it at once.
func (s *shrinker) tryOtherSeeds(ctx context.Context) error {
	history, err := s.o.History()
	if err != nil {
		return err
	}
	var kinds []string
	for _, f := range history[len(history)-shortEnough:] {
		kinds = append(kinds, f.Name)
	}
	for i := range uint64(s.o.otherSeeds) {
		o := s.o
		o.Seed += 1 + i
		o.Scenario, err = o.Dealing(kinds)
		if err != nil {
			return err
		}
		number, fails, err := s.failsAt(ctx, o)
		if err != nil {
			return err
		}
		if fails {
			s.o = o
			return s.dropFaults(ctx, upTo(o.Keep, number))
		}
	}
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
