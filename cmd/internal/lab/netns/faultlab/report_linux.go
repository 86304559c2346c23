package faultlab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

const resultFile = "result.json"

// result is what one seed found.
type result struct {
	Seed      uint64          `json:"seed"`
	Dir       string          `json:"dir"`
	Repeat    string          `json:"repeat"` // the command
	Steps     []judge.Step    `json:"steps"`
	Calm      []calmDevice    `json:"calm,omitempty"`
	NATs      []natPair       `json:"nats,omitempty"`
	Positions string          `json:"positions,omitempty"` // on the globe
	Findings  []judge.Finding `json:"findings,omitempty"`
	Stalled   float64         `json:"stalled_seconds,omitempty"` // in the grid of NATs
	Error     string          `json:"error,omitempty"`           // why the lab ended early
}

// failures returns what went wrong, one line each.
func (r *result) failures() (all []string) {
	for _, s := range r.Steps {
		if len(s.Violations()) > 0 {
			all = append(all, s.Failure())
		}
	}
	for _, d := range r.Calm {
		if d.Changes > 0 {
			all = append(all, fmt.Sprintf("%s changed its root %d times without a fault", d.Device, d.Changes))
		}
	}
	for _, p := range r.NATs {
		if failure := p.failure(); failure != "" {
			all = append(all, p.Devices+": "+failure)
		}
	}
	for _, f := range r.Findings {
		if f.Missed {
			all = append(all, fmt.Sprintf("%s: %s: %s; the goal is %s", f.Part, f.What, f.Result, f.Goal))
		}
	}
	if r.Error != "" {
		all = append(all, "the lab ended early: "+r.Error)
	}
	return all
}

// readResults reads the directories of seeds, or of whole runs.
func readResults(dirs []string) (results []result, err error) {
	for _, dir := range dirs {
		files, _ := filepath.Glob(filepath.Join(dir, "seed-*", resultFile)) // a bad pattern matches nothing
		if len(files) == 0 {
			files = []string{filepath.Join(dir, resultFile)}
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			if err != nil {
				return nil, fmt.Errorf("%s has no results of a lab: %w", dir, err)
			}
			var r result
			if err := json.Unmarshal(data, &r); err != nil {
				return nil, fmt.Errorf("read %s: %w", file, err)
			}
			results = append(results, r)
		}
	}
	return results, nil
}

// report prints the results in the directories as one. It returns an error if any of them has a failure.
func report(w io.Writer, dirs []string, asJSON bool) error {
	results, err := readResults(dirs)
	if err != nil {
		return err
	}
	var steps []judge.Step
	passed := true
	for _, r := range results {
		steps = append(steps, r.Steps...)
		passed = passed && len(r.failures()) == 0
	}
	rows := judge.Rows(steps)
	if asJSON {
		err = json.NewEncoder(w).Encode(map[string]any{"passed": passed, "table": rows, "seeds": results})
	} else {
		if slices.ContainsFunc(results, func(r result) bool { return len(r.NATs) > 0 }) {
			writeNATs(w, results)
		} else {
			judge.WriteTable(w, rows)
		}
		writeCalm(w, results)
		writeFindings(w, results)
		writeVerdict(w, results)
	}
	if !passed {
		return errors.New("the lab found failures")
	}
	return err
}

func writeVerdict(w io.Writer, results []result) {
	var tally judge.Tally
	var stalled, longestStall float64
	for _, r := range results {
		stalled += r.Stalled
		longestStall = max(longestStall, r.Stalled)
		tally.Add(r.Steps)
		for _, s := range r.Steps {
			stalled += s.Stalled
			longestStall = max(longestStall, s.Stalled)
		}
		if failures := r.failures(); len(failures) > 0 {
			fmt.Fprintf(w, "\nseed %d:\n  %s\n  logs and captures: %s\n  repeat: %s\n", r.Seed, strings.Join(failures, "\n  "), r.Dir, r.Repeat)
		}
	}
	fmt.Fprintf(w, "\nseeds: %d, %v\n", len(results), &tally)
	if stalled > 0 {
		fmt.Fprintf(w, "The machine stalled for %.1f s, at most %.1f s in one step. The figures include that.\n", stalled, longestStall)
	}
}
