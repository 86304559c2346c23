package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/story"
	"github.com/rootd/rootd/transport/wait"
)

// settled is how long all must be well before the trial goes on.
const settled = 3 * time.Second

// Action is one change of the world.
type Action struct {
	What  string
	Do    func() error
	Hold  time.Duration // the least time before the next action
	Timed bool          // the next action follows after Hold, whether or not all is well

	// Expect returns what a story expects of the step, and has not happened. It may be nil.
	Expect func(*judge.Step) (unmet []string)

	lines   []string
	settles bool
}

// Deal applies a fault and its repair, and returns when all is well.
func (t *Trial) Deal(ctx context.Context, f Numbered) error {
	if err := t.deal(ctx, f); err != nil {
		return fmt.Errorf("fault %d, %s: %w", f.Number, f.Name, err)
	}
	return nil
}

func (t *Trial) deal(ctx context.Context, f Numbered) error {
	for _, step := range t.plan(f) {
		a, err := t.Prepare(ctx, step.Lines...)
		if err != nil {
			return err
		}
		name := f.Name
		if step.Title != "" {
			name += ", " + step.Title
		}
		if err := t.Step(ctx, f.Number, name, a); err != nil {
			return err
		}
	}
	return nil
}

// plan returns the steps of a fault, with its victims.
func (t *Trial) plan(f Numbered) []story.Step {
	const streamsOfTheTrial = 2
	t.random = rand.New(rand.NewPCG(t.o.Seed, streamsOfTheTrial+uint64(f.Number)))
	steps := f.plan(t)
	last := &steps[len(steps)-1]
	last.Lines = append(last.Lines, story.Say(settle))
	return steps
}

// Play runs some statements as one step.
func (t *Trial) Play(ctx context.Context, number int, name string, lines ...story.Line) error {
	a, err := t.Prepare(ctx, lines...)
	if err != nil {
		return err
	}
	return t.Step(ctx, number, name, a)
}

// Step runs an action, watches what follows, and records it.
func (t *Trial) Step(ctx context.Context, number int, name string, a Action) error {
	began := time.Now()
	s := judge.Step{Seed: t.o.Seed, Number: number, Name: name, What: a.What, Lines: a.lines, Began: began.Format(ClockFormat)}
	fmt.Fprintf(t.o.Diary, "%s #%d %s: %s; relays:%s\n", s.Began, number, name, a.What, t.Routes())
	t.takeResets() // those between two steps have no fault as their cause
	// What a probe got between two steps counts for the later one.
	done := make(chan error, 1)
	go func() { done <- a.Do() }()
	if err := t.watch(ctx, &s, a, done); err != nil {
		return err
	}
	t.measure(&s)
	s.Resets, s.Ineffective = t.takeResets(), t.takeIneffective()
	if a.Expect != nil {
		s.Unmet = a.Expect(&s)
	}
	t.Steps = append(t.Steps, s)
	t.Printf("#%d %s: %s: %s", number, name, a.What, summary(&s))
	if err := t.reportViolations(&s, began); err != nil || !a.settles {
		return err
	}
	if err := t.o.Machines.AwaitWhole(ctx); err != nil || !t.gaveUp {
		return err
	}
	return t.RecoverDevices(ctx, 0)
}

func (t *Trial) reportViolations(s *judge.Step, began time.Time) error {
	violations := s.Violations()
	if len(violations) == 0 {
		return nil
	}
	t.Printf("#%d FAILED: %s", s.Number, strings.Join(violations, "; "))
	if t.o.Broken == nil {
		return nil
	}
	return t.o.Broken(s, began)
}

func (t *Trial) takeResets() map[string]uint64 {
	if simulator, ok := t.o.Machines.(Simulator); ok {
		return simulator.TakeResets()
	}
	return nil
}

// watch waits until the action is done and all is well again, or until the longest wait is over.
func (t *Trial) watch(ctx context.Context, s *judge.Step, a Action, done <-chan error) error {
	var acted, asked time.Time
	wellSince := time.Now()
	for {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
			acted = time.Now()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(PingEvery):
		}
		unwell, outage := t.unwell()
		t.noteApart(unwell)
		if len(unwell) > 0 {
			wellSince = time.Now()
		}
		nearLimit := outage.Seconds() > judge.OutageLimit-1
		if nearLimit && len(s.Status) == 0 && time.Since(asked) > 2*time.Second {
			if asked.IsZero() && t.o.Slow != nil {
				t.o.Slow(ctx, s, unwell)
			}
			s.Status = t.reports(ctx)
			asked = time.Now()
		}
		if acted.IsZero() || time.Since(acted) < a.Hold || t.awaitsEffect() {
			continue
		}
		isSettled := time.Since(wellSince) > settled && time.Since(acted) > settled
		t.gaveUp = !a.Timed && len(unwell) > 0 && time.Since(acted) > t.o.Wait+t.delayByLimits(unwell)
		if a.Timed || isSettled || t.gaveUp {
			return nil
		}
	}
}

// measure takes the figures of a step from the probes.
func (t *Trial) measure(s *judge.Step) {
	t.Lock()
	defer t.Unlock()
	now := time.Now()
	for _, p := range t.probes {
		outages, leak := p.Take(now)
		if p.judged {
			for _, o := range outages {
				s.Figures = append(s.Figures, t.figureOf(p, o))
			}
		}
		if p.barred {
			s.Figures = append(s.Figures, judge.Figure{Kind: judge.Leak, Who: p.String(), Seconds: seconds(leak), Open: !p.Well(now)})
		}
		if t.gaveUp {
			p.Restart(now)
		}
		p.judged, p.barred = p.Expected(&t.World)
	}
	s.Stalled = seconds(t.Stalled)
	t.Stalled = 0
}

// figureOf returns the figure of an outage. The caller holds the lock.
func (t *Trial) figureOf(p *Probe, o judge.Outage) judge.Figure {
	f := judge.Figure{Kind: p.kind(), Who: p.String(), Seconds: seconds(o.Length), Open: o.IsOpen}
	for _, d := range p.devices() {
		f.Devices = append(f.Devices, d.Name)
	}
	if limit, allowed := t.recognize(p, o); limit != nil {
		f.Limit, f.Allowed = limit.Name, seconds(allowed)
	}
	return f
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

func summary(s *judge.Step) string {
	var parts []string
	for _, kind := range judge.Kinds() {
		if f, found := s.Worst(kind); found {
			parts = append(parts, fmt.Sprintf("%s %s s", kind, f.Time()))
		}
	}
	if limits := s.KnownLimits(); len(limits) > 0 {
		parts = append(parts, "known limit "+strings.Join(limits, " and "))
	}
	for _, reason := range slices.Sorted(maps.Keys(s.Resets)) {
		parts = append(parts, fmt.Sprintf("%d × %s", s.Resets[reason], reason))
	}
	if s.Stalled > 0 {
		parts = append(parts, fmt.Sprintf("the machine stalled for %.1f s", s.Stalled))
	}
	return strings.Join(parts, ", ")
}

// RecoverDevices waits until all is well. It restarts the clients that are still out after patience, so that the next fault is judged
// by itself. That time is in no figure.
func (t *Trial) RecoverDevices(ctx context.Context, patience time.Duration) error {
	var unwell []*Probe
	allWell := func() error {
		unwell, _ = t.unwell()
		if len(unwell) > 0 {
			return fmt.Errorf("without any fault, these get no answer: %v", unwell)
		}
		return nil
	}
	err := Retry(ctx, patience, allWell)
	for attempt := 0; attempt < 3 && err != nil && ctx.Err() == nil; attempt++ {
		t.Printf("restarting the clients of %v", unwell)
		for _, d := range t.Devices {
			// A restart of the gateway would put its other users out.
			if d.Gateway || !slices.ContainsFunc(unwell, func(p *Probe) bool { return p.From == d || p.To == d }) {
				continue
			}
			if err := t.restartClient(d); err != nil {
				return err
			}
		}
		err = Retry(ctx, 30*time.Second, allWell)
	}
	if err == nil {
		err = Sleep(ctx, settled)
	}
	t.measure(&judge.Step{})
	return err
}

// NoteUsualReports notes what the members report without a fault. That does not count as the report of an outage.
func (t *Trial) NoteUsualReports(ctx context.Context) {
	t.usual = map[string]bool{}
	for _, text := range t.o.Machines.Reports(ctx) {
		t.usual[withoutNumbers(text)] = true
	}
}

// reports returns what the members report, and have not reported before the first fault.
func (t *Trial) reports(ctx context.Context) []string {
	return slices.DeleteFunc(t.o.Machines.Reports(ctx), func(text string) bool { return t.usual[withoutNumbers(text)] })
}

// withoutNumbers lets a report compare equal when only its counts and times differ.
func withoutNumbers(text string) string { return numbers.ReplaceAllString(text, "") }

var numbers = regexp.MustCompile(`\b[0-9]+`)

// Sleep returns the cause if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	if !wait.For(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}

// Retry calls try until it succeeds. After the timeout, it returns the last error.
func Retry(ctx context.Context, timeout time.Duration, try func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if ended := Sleep(ctx, 500*time.Millisecond); ended != nil {
			return errors.Join(ended, err)
		}
	}
}
