package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// collectorPace returns GOGC. A small world runs faster with few collections, and a crowd has no memory for that.
func (o *options) collectorPace() int {
	const fitsEasily = 100_000
	if o.Crowd > fitsEasily {
		return 50
	}
	return 300
}

// runSeeds runs all seeds. A single one prints as it runs. Of several, progress gets a line each.
func runSeeds(ctx context.Context, w *world, o options, stdout, progress io.Writer) ([]result, error) {
	live := io.Discard
	switch {
	case len(o.seeds) == 1 && o.json:
		live = progress
	case len(o.seeds) == 1:
		live = stdout
	}
	results := make([]result, len(o.seeds))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(o.jobs)
	for i, seed := range o.seeds {
		o := o
		o.Seed = seed
		group.Go(func() (err error) {
			results[i], err = runSeed(ctx, w, o, live)
			if err == nil && len(o.seeds) > 1 {
				fmt.Fprintf(progress, "seed %d: %s\n", seed, results[i].summary())
			}
			return err
		})
	}
	return results, group.Wait()
}

// runSeed runs one seed, and again if that is asked for. The second run differs in all that must not matter.
func runSeed(ctx context.Context, w *world, o options, live io.Writer) (result, error) {
	first, err := w.run(ctx, o, o.collectorPace(), live)
	if err != nil || !o.twice {
		return first, err
	}
	o.profile = ""
	if o.Device == "" && o.test == "" && o.Events == "" {
		o.Device = "dual1"
	} else {
		o.Device = ""
	}
	second, err := w.run(ctx, o, o.collectorPace()*2/3, io.Discard)
	first.Differs = difference(first, second)
	return first, err
}

// difference returns "" for two runs that are the same.
func difference(first, second result) string {
	if first.Digest == second.Digest && first.Digest != "" {
		return ""
	}
	text := fmt.Sprintf("the digests are %s and %s", cmp.Or(first.Digest, "missing"), cmp.Or(second.Digest, "missing"))
	for i := range min(len(first.Steps), len(second.Steps)) {
		if s := first.Steps[i]; !reflect.DeepEqual(s, second.Steps[i]) {
			return fmt.Sprintf("%s; the figures differ from #%d %s on", text, s.Number, s.Name)
		}
	}
	return text
}

func (r *result) summary() string {
	verdict := "passed"
	switch {
	case r.Differs != "":
		verdict = "DOES NOT REPEAT"
	case !r.Passed:
		verdict = "FAILED"
	}
	return fmt.Sprintf("%s, digest %s", verdict, cmp.Or(r.Digest, "missing"))
}

// failures returns what went wrong, one line each.
func (r *result) failures() (all []string) {
	for _, s := range r.brokenSteps() {
		all = append(all, s.Failure())
	}
	if r.Error != "" {
		all = append(all, "the run has failed, and ended with:\n"+r.Error)
	}
	if r.Differs != "" {
		all = append(all, "a second run differs: "+r.Differs)
	}
	return all
}

// report prints the results, and ends with their digest.
func report(w io.Writer, o options, results []result) (passed bool, err error) {
	var steps []judge.Step
	var digests []string
	passed = true
	for _, r := range results {
		steps, digests = append(steps, r.Steps...), append(digests, cmp.Or(r.Digest, "missing"))
		passed = passed && r.Differs == "" && r.Error == "" && (r.Passed || o.onlyRepeat)
	}
	digest := combine(digests, "seeds")
	if o.json {
		return passed, json.NewEncoder(w).Encode(map[string]any{"passed": passed, "table": judge.Rows(steps), "seeds": results, "digest": digest})
	}
	if len(results) > 1 && len(steps) > 0 {
		judge.WriteTable(w, judge.Rows(steps))
	}
	for _, r := range results {
		if failures := r.failures(); len(failures) > 0 {
			fmt.Fprintf(w, "\nseed %d:\n  %s\n  repeat: %s\n", r.Seed, strings.Join(failures, "\n  "), r.Repeat)
		}
	}
	fmt.Fprintf(w, "\n%s\ndigest %s\n", totals(o, results), digest)
	return passed, nil
}

func totals(o options, results []result) string {
	var sum judge.Tally
	var cpu time.Duration
	var memory int64
	failed, repeated := 0, 0
	for _, r := range results {
		sum.Add(r.Steps)
		cpu, memory = cpu+r.CPU, max(memory, r.Memory)
		if !r.Passed {
			failed++
		}
		if r.Differs == "" {
			repeated++
		}
	}
	text := fmt.Sprintf("seeds: %d, that failed: %d", len(results), failed)
	if o.twice {
		text += fmt.Sprintf(", that repeated: %d", repeated)
	}
	if o.test == "" {
		text += ", " + sum.String()
	}
	return text + fmt.Sprintf("\nCPU time: %v, most memory of a run: %d MiB", cpu.Round(100*time.Millisecond), memory>>20)
}
