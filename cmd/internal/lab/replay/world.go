package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/replay/overlay"
)

// worldPackage has the tests that run whole members.
const worldPackage = "github.com/rootd/rootd/cmd/internal/lab/world"

// world is those tests, built with the runtime that repeats.
type world struct {
	dir     string // temporary; it has the program
	program string
	source  string // the directory of the package, in which its tests run
}

// findWorld returns a world that is not built yet.
func findWorld(ctx context.Context, goCommand string) (*world, error) {
	source, err := exec.CommandContext(ctx, goCommand, "list", "-find", "-f", "{{.Dir}}", worldPackage).Output()
	if err != nil {
		return nil, fmt.Errorf("find the source of rootd with %s list: %w; run make replay in a clone of rootd", goCommand, err)
	}
	return &world{source: strings.TrimSpace(string(source))}, nil
}

func (w *world) stories() fs.FS { return os.DirFS(filepath.Join(w.source, "stories")) }

// build makes the program. The caller must remove it, also after an error.
func (w *world) build(ctx context.Context, goCommand string) (err error) {
	w.dir, err = os.MkdirTemp("", "rootd-replay-")
	if err != nil {
		return err
	}
	w.program = filepath.Join(w.dir, "world")
	g, err := overlay.Prepare(ctx, goCommand, w.dir)
	if err != nil {
		return err
	}
	return g.BuildTest(ctx, worldPackage, w.program)
}

func (w *world) remove() { _ = os.RemoveAll(w.dir) }

// result is what one run has found.
type result struct {
	Story    string       `json:"story,omitempty"`
	Without  []string     `json:"without,omitempty"` // the reasons for resets that were switched off
	Seed     uint64       `json:"seed"`
	Repeat   string       `json:"repeat"` // the command
	Digest   string       `json:"digest"` // "": the run has crashed
	Passed   bool         `json:"passed"`
	MustFail bool         `json:"must_fail,omitempty"` // the story is about an open fault, or lacks a reason that it needs
	Steps    []judge.Step `json:"steps,omitempty"`
	Error    string       `json:"error,omitempty"`   // the end of the output, if the run has failed for another reason than a broken rule
	Differs  string       `json:"differs,omitempty"` // how a second run has differed

	CPU    time.Duration `json:"cpu_ns"`
	Memory int64         `json:"memory_bytes"` // the most that was resident; 0: unknown
}

// run runs the scenario of the options once, and copies what it prints to live. gogc is the pace of the collector.
// A failure of the run is a result, not an error.
func (w *world) run(ctx context.Context, o options, gogc int, live io.Writer) (r result, err error) {
	dir, err := privateDir()
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	steps := filepath.Join(dir, "steps.json")
	args, err := o.testArgs(dir, steps)
	if err != nil {
		return r, err
	}
	out := &output{live: live}
	cmd := exec.CommandContext(ctx, w.program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = w.source, out, out
	cmd.Env = append(append(os.Environ(), overlay.Environment(o.Seed)...), fmt.Sprint("GOGC=", gogc), "ROOTD_REPLAY_WITHOUT="+strings.Join(o.Without, ","))
	err = cmd.Run()
	if ctx.Err() != nil {
		return r, context.Cause(ctx)
	}
	if _, hasRun := errors.AsType[*exec.ExitError](err); err != nil && !hasRun {
		return r, err
	}
	r = result{Story: o.stories, Without: o.Without, Seed: o.Seed, Repeat: o.command(), Digest: out.digest(), Passed: err == nil, MustFail: o.mustFail}
	r.CPU, r.Memory = cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), mostResident(cmd.ProcessState)
	if r.Passed && r.Digest == "" {
		return r, fmt.Errorf("-test %s matches no test that runs whole members", o.test)
	}
	if text, err := os.ReadFile(steps); err == nil { // a run that ends early writes none
		if err := json.Unmarshal(text, &r.Steps); err != nil {
			return r, fmt.Errorf("read the steps of seed %d: %w", o.Seed, err)
		}
	}
	if !r.Passed {
		r.Error = strings.Join(out.last, "\n")
	}
	r.Passed = r.Passed && len(r.brokenSteps()) == 0
	return r, nil
}

// privateDir returns a new directory, in memory if the system has such a place. A run draws the names of its files from its seed, so two
// runs must not share one.
func privateDir() (string, error) {
	if dir, err := os.MkdirTemp("/dev/shm", "rootd-replay-"); err == nil {
		return dir, nil
	}
	return os.MkdirTemp("", "rootd-replay-")
}

func (o *options) testArgs(dir, steps string) ([]string, error) {
	timeout := time.Duration(0)
	if o.stories != "" {
		timeout = o.storyTimeout
	}
	args := []string{fmt.Sprint("-test.timeout=", timeout), "-world.dir", dir, "-world.seed", fmt.Sprint(o.Seed)}
	args = append(args, fmt.Sprint("-test.short=", o.short), fmt.Sprint("-world.packets=", o.packets))
	if o.profile != "" {
		file, err := filepath.Abs(o.profile)
		if err != nil {
			return nil, err
		}
		args = append(args, "-test.cpuprofile", file)
	}
	if o.test != "" {
		return append(args, "-test.v", "-test.run", o.test), nil
	}
	text, err := json.Marshal(o.Scenario)
	if err != nil {
		return nil, err
	}
	file, test := filepath.Join(dir, "scenario.json"), "^TestTrial$"
	if o.Events != "" {
		test = "^TestScale$"
	}
	return append(args, "-test.run", test, "-trial.scenario", file, "-trial.steps", steps), os.WriteFile(file, text, 0o600)
}

// brokenSteps returns the steps that have broken a rule.
func (r *result) brokenSteps() (broken []judge.Step) {
	for _, s := range r.Steps {
		if len(s.Violations()) > 0 {
			broken = append(broken, s)
		}
	}
	return broken
}

// output reads the lines of a run. It keeps the digests back, so that one can be the last line of the command.
type output struct {
	live    io.Writer
	partial []byte
	digests []string // one for each world
	last    []string // or the first ones of a crash
	crashed bool
}

// ofPackageTesting matches the lines in which package testing sums up. Some have a real duration, so no two runs would print the same.
var ofPackageTesting = regexp.MustCompile(`^(PASS|FAIL|--- FAIL: Test(Trial|Scale) .*)$`)

func (o *output) Write(b []byte) (int, error) {
	o.partial = append(o.partial, b...)
	for {
		text, rest, isWhole := bytes.Cut(o.partial, []byte("\n"))
		if !isWhole {
			return len(b), nil
		}
		o.partial = rest
		line := string(text)
		if digest, isDigest := strings.CutPrefix(line, "digest "); isDigest {
			o.digests = append(o.digests, digest)
		} else if !ofPackageTesting.MatchString(line) {
			o.keep(line)
			fmt.Fprintln(o.live, line)
		}
	}
}

func (o *output) keep(line string) {
	const most = 12
	if !o.crashed && (strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")) {
		o.last, o.crashed = nil, true
	}
	if !o.crashed || len(o.last) < most {
		o.last = append(o.last[max(0, len(o.last)-most+1):], line)
	}
}

func (o *output) digest() string { return combine(o.digests, "worlds") }

// combine returns one digest for several of some things.
func combine(digests []string, things string) string {
	if len(digests) <= 1 {
		return strings.Join(digests, "")
	}
	sum := sha256.Sum256([]byte(strings.Join(digests, "\n")))
	return fmt.Sprintf("%x of %d %s", sum[:16], len(digests), things)
}
