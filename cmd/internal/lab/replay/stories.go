package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/cmd/internal/lab/story"
	"github.com/rootd/rootd/transport/input"
)

// The folders of stories that mean something to this command.
const (
	openFaults = "open"   // their stories fail today, and must, until the fault is fixed
	reasons    = "resets" // each story has the name of a reason
)

const storyExtension = ".txt"

// storyFile is a story that has been read.
type storyFile struct {
	name string // as -stories takes it
	plan *scenario.Plan

	// isOpen is set if it was chosen with the folder of open faults. One that is named by itself fails like any other.
	isOpen bool
}

// chooseStories reads the stories that the options name.
func (o *options) chooseStories(folder fs.FS) (chosen []storyFile, err error) {
	files, err := fs.Glob(folder, "*/*"+storyExtension)
	if err != nil {
		return nil, err
	}
	for _, word := range strings.FieldsFunc(o.stories, func(r rune) bool { return r == ',' }) {
		found, err := o.findStories(folder, files, strings.TrimSpace(word))
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, found...)
	}
	switch {
	case o.stories != "" && len(chosen) == 0:
		return nil, errors.New("-stories names no story")
	case len(chosen) > 1 && (o.Device != "" || o.profile != ""):
		return nil, errors.New("-device and -cpuprofile need one story")
	}
	return chosen, nil
}

func (o *options) findStories(folder fs.FS, files []string, word string) (found []storyFile, err error) {
	if text, err := readStory(word); err == nil {
		s, err := o.parseStory(word, text)
		return []storyFile{s}, err
	}
	word = strings.TrimSuffix(strings.TrimSuffix(word, storyExtension), "/")
	var known []string
	for _, file := range files {
		name := strings.TrimSuffix(file, storyExtension)
		known = append(known, name, path.Dir(name))
		isInFolder := word == "all" || word == path.Dir(name)
		if !isInFolder && word != name && word != path.Base(name) {
			continue
		}
		text, err := fs.ReadFile(folder, file)
		if err != nil {
			return nil, err
		}
		s, err := o.parseStory(name, text)
		if err != nil {
			return nil, err
		}
		s.isOpen = isInFolder && path.Dir(name) == openFaults
		found = append(found, s)
	}
	if len(found) == 0 {
		return nil, story.Unknown("story or file", word, known)
	}
	return found, nil
}

// readStory reads one byte more than a story may have, so that the parser refuses a larger file.
func readStory(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, story.MostBytes+1))
}

func (o *options) parseStory(name string, file []byte) (storyFile, error) {
	text, err := input.Text(file) // the scenario goes to the world as JSON, which has no UTF-16
	s := o.Scenario
	s.Story = text + "\n" // an empty one would mean random faults
	var plan *scenario.Plan
	if err == nil {
		plan, err = s.Plan()
	}
	if err != nil {
		return storyFile{}, fmt.Errorf("story %s: %w", name, err)
	}
	return storyFile{name: name, plan: plan}, nil
}

// storyRuns returns a run of each story for each seed, and another one without each reason that the story needs.
func (o options) storyRuns(stories []storyFile) (runs []options) {
	// Who has switched reasons off, or follows one run closely, wants only that run.
	checksNeeds := len(o.Without) == 0 && o.Device == "" && o.profile == "" && !o.packets
	for _, s := range stories {
		run := o
		run.stories, run.Story, run.mustFail = s.name, s.plan.Story, s.isOpen
		runs = append(runs, run.forEachSeed()...)
		for _, reason := range s.plan.Needs {
			if checksNeeds {
				run.Without, run.mustFail, run.twice = []string{reason}, true, false
				runs = append(runs, run.forEachSeed()...)
			}
		}
	}
	return runs
}

func runStories(ctx context.Context, w *world, o options, stories []storyFile, stdout, progress io.Writer) (passed bool, err error) {
	results, err := runAll(ctx, w, o.storyRuns(stories), stdout, progress)
	if err != nil {
		return false, err
	}
	return reportStories(stdout, o, stories, results)
}

func (r *result) whyItMustFail() string {
	if len(r.Without) > 0 {
		return fmt.Sprintf("the story says that it needs %s, but passes without: make it stricter, or remove its line \"needs\"", r.Without[0])
	}
	return fmt.Sprintf("the story passes, so its fault is fixed: move it out of the folder %s", openFaults)
}

// needlessReasons returns the reasons whose stories pass without them.
func needlessReasons(stories []storyFile) (all []string) {
	for _, s := range stories {
		if path.Dir(s.name) == reasons && !slices.Contains(s.plan.Needs, path.Base(s.name)) {
			all = append(all, path.Base(s.name))
		}
	}
	return all
}

// reportStories prints the runs that have not ended as they must, and ends with the digest of all.
func reportStories(w io.Writer, o options, stories []storyFile, results []result) (passed bool, err error) {
	var digests []string
	var cpu time.Duration
	wrong := 0
	for _, r := range results {
		digests, cpu = append(digests, cmp.Or(r.Digest, "missing")), cpu+r.CPU
		if !r.isRight() {
			wrong++
		}
	}
	digest, needless := combine(digests, "runs"), needlessReasons(stories)
	if o.json {
		report := map[string]any{"passed": wrong == 0, "runs": results, "needless_reasons": needless, "digest": digest}
		return wrong == 0, json.NewEncoder(w).Encode(report)
	}
	for _, r := range results {
		r.printFailures(w)
	}
	if len(needless) > 0 {
		fmt.Fprintf(w, "\nreasons that their stories do not need: %s\n", strings.Join(needless, ", "))
	}
	fmt.Fprintf(w, "\nstories: %d, runs: %d, that did not end as they must: %d\nCPU time: %v\ndigest %s\n",
		len(stories), len(results), wrong, cpu.Round(100*time.Millisecond), digest)
	return wrong == 0, nil
}

// writeStory writes the faults of a run to the file that the options name, if they name one.
func (o *options) writeStory(r result, progress io.Writer) error {
	if o.write == "" {
		return nil
	}
	if len(r.Steps) == 0 {
		return fmt.Errorf("cannot write %s: the run has ended before its first step", o.write)
	}
	plan, err := o.Plan()
	if err != nil {
		return err
	}
	again := options{Scenario: scenario.Default(), stories: o.write}
	again.Seed, again.Without = r.Seed, o.Without
	text := fmt.Sprintf("# The faults of: %s\n# With this, they run as they did: %s\n\n%s", r.Repeat, again.command(), plan.WriteStory(r.Steps))
	if err := os.WriteFile(o.write, []byte(text), 0o644); err != nil {
		return fmt.Errorf("cannot write the story: %w", err)
	}
	fmt.Fprintf(progress, "wrote %s; run it with: %s\n", o.write, again.command())
	return nil
}
