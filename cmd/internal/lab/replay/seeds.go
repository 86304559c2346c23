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
	const fitsEasily, fitsEasilyWithPeers = 100_000, 5_000
	if o.Crowd > fitsEasily || (o.Mesh != 0 && o.Crowd > fitsEasilyWithPeers) {
		return 50
	}
	return 300
}

// forEachSeed returns the options of one run for each seed.
func (o options) forEachSeed() (runs []options) {
	for _, o.Seed = range o.seeds {
		runs = append(runs, o)
	}
	return runs
}

// runAll makes some runs. A single one prints as it runs. Of several, progress gets a line each.
func runAll(ctx context.Context, w *world, runs []options, stdout, progress io.Writer) ([]result, error) {
	live := io.Discard
	switch {
	case len(runs) == 1 && runs[0].json:
		live = progress
	case len(runs) == 1:
		live = stdout
	}
	results := make([]result, len(runs))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runs[0].jobs)
	for i, o := range runs {
		group.Go(func() (err error) {
			results[i], err = runSeed(ctx, w, o, live)
			if err == nil && len(runs) > 1 {
				fmt.Fprintf(progress, "%s: %s\n", results[i].title(), results[i].summary())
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
	o.Device = o.otherTrace()
	second, err := w.run(ctx, o, o.collectorPace()*2/3, io.Discard)
	first.Differs = difference(first, second)
	return first, err
}

// otherTrace returns a device to trace if the options name none, and otherwise "".
func (o *options) otherTrace() string {
	if o.Device != "" || o.test != "" || o.Events != "" {
		return ""
	}
	plan, err := o.Plan()
	if err != nil || len(plan.Devices) == 0 {
		return ""
	}
	return plan.Devices[len(plan.Devices)/4].Name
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

// title names the run.
func (r *result) title() string {
	switch {
	case r.Story == "":
		return fmt.Sprint("seed ", r.Seed)
	case len(r.Without) > 0:
		return fmt.Sprintf("%s without %s, seed %d", r.Story, strings.Join(r.Without, ", "), r.Seed)
	}
	return fmt.Sprintf("%s, seed %d", r.Story, r.Seed)
}

func (r *result) summary() string {
	verdict := "passed"
	switch {
	case r.Differs != "":
		verdict = "DOES NOT REPEAT"
	case r.MustFail && r.Error == "" && r.Passed:
		verdict = "PASSED, BUT MUST FAIL"
	case r.MustFail && r.Error == "":
		verdict = "failed, as it must"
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

// isRight reports whether a run has ended as it must.
func (r *result) isRight() bool { return r.Differs == "" && r.Error == "" && r.Passed != r.MustFail }

func (r *result) printFailures(w io.Writer) {
	if r.isRight() {
		return
	}
	failures := r.failures()
	if r.MustFail && r.Passed {
		failures = append(failures, r.whyItMustFail())
	}
	fmt.Fprintf(w, "\n%s:\n  %s\n  repeat: %s\n", r.title(), strings.Join(failures, "\n  "), r.Repeat)
}

// report prints the results, and ends with their digest.
func report(w io.Writer, o options, results []result) (passed bool, err error) {
	var steps []judge.Step
	var digests []string
	passed = true
	for _, r := range results {
		steps, digests = append(steps, r.Steps...), append(digests, cmp.Or(r.Digest, "missing"))
		passed = passed && r.isRight()
	}
	digest := combine(digests, "seeds")
	if o.json {
		return passed, json.NewEncoder(w).Encode(map[string]any{"passed": passed, "table": judge.Rows(steps), "seeds": results, "digest": digest})
	}
	if len(results) > 1 && len(steps) > 0 {
		judge.WriteTable(w, judge.Rows(steps))
	}
	for _, r := range results {
		r.printFailures(w)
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
