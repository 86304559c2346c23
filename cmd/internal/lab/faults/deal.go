package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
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
	limit *clientLimit
}

// clientLimit is a delay of one device that no root can shorten.
type clientLimit struct {
	device *Device
	delay  time.Duration
	why    string
	// measured returns the delay at the end of the step, if it depends on what the client did. The caller holds the lock. It may be nil.
	measured func(now time.Time) time.Duration
}

func (c *clientLimit) allowed(now time.Time) time.Duration {
	if c.measured != nil {
		return c.measured(now)
	}
	return c.delay
}

// Deal applies a fault and its repair, and returns when all is well.
func (t *Trial) Deal(ctx context.Context, f Numbered) error {
	if err := t.deal(ctx, f); err != nil {
		return fmt.Errorf("fault %d, %s: %w", f.Number, f.Name, err)
	}
	return nil
}

func (t *Trial) deal(ctx context.Context, f Numbered) error {
	const streamsOfTheTrial = 2
	t.random = rand.New(rand.NewPCG(t.o.Seed, streamsOfTheTrial+uint64(f.Number)))
	damage, repair := f.plan(ctx, t)
	if err := t.Step(ctx, f.Number, f.Name, damage); err != nil {
		return err
	}
	if repair.Do != nil {
		if err := t.Step(ctx, f.Number, f.Name+", repair", repair); err != nil {
			return err
		}
	}
	if err := t.o.Machines.AwaitWhole(ctx); err != nil {
		return err
	}
	if t.gaveUp {
		return t.RecoverDevices(ctx, 0)
	}
	return nil
}

// Step runs an action, watches what follows, and records it.
func (t *Trial) Step(ctx context.Context, number int, name string, a Action) error {
	began := time.Now()
	s := judge.Step{Seed: t.o.Seed, Number: number, Name: name, What: a.What, Began: began.Format(ClockFormat)}
	fmt.Fprintf(t.o.Diary, "%s #%d %s: %s; relays:%s\n", s.Began, number, name, a.What, t.Routes())
	// What a probe got between two steps counts for the later one.
	done := make(chan error, 1)
	go func() { done <- a.Do() }()
	if err := t.watch(ctx, &s, a, done); err != nil {
		return err
	}
	t.measure(&s, a)
	t.Steps = append(t.Steps, s)
	t.Printf("#%d %s: %s: %s", number, name, a.What, summary(&s))

	violations := s.Violations()
	if len(violations) == 0 {
		return nil
	}
	t.Printf("#%d FAILED: %s", number, strings.Join(violations, "; "))
	if t.o.Broken == nil {
		return nil
	}
	return t.o.Broken(&s, began)
}

// watch waits until the action is done and all is well again, or until the longest wait is over.
func (t *Trial) watch(ctx context.Context, s *judge.Step, a Action, done <-chan error) error {
	patience := t.o.Wait
	if a.limit != nil {
		patience += a.limit.delay
	}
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
		if acted.IsZero() || time.Since(acted) < a.Hold {
			continue
		}
		isSettled := time.Since(wellSince) > settled && time.Since(acted) > settled
		t.gaveUp = !a.Timed && len(unwell) > 0 && time.Since(acted) > patience
		if a.Timed || isSettled || t.gaveUp {
			return nil
		}
	}
}

// measure takes the figures of a step from the probes.
func (t *Trial) measure(s *judge.Step, a Action) {
	t.Lock()
	defer t.Unlock()
	now := time.Now()
	for _, p := range t.probes {
		outage, leak := p.Take(now)
		f := judge.Figure{Kind: p.kind(), Who: p.String(), Seconds: seconds(outage), Open: !p.Well(now)}
		if a.limit != nil && (p.From == a.limit.device || p.To == a.limit.device) && a.limit.allowed(now) > 0 {
			f.Allowed = seconds(a.limit.allowed(now))
			s.Limit = a.limit.why
		}
		if p.judged {
			s.Figures = append(s.Figures, f)
		}
		if p.barred {
			s.Figures = append(s.Figures, judge.Figure{Kind: judge.Leak, Who: f.Who, Seconds: seconds(leak), Open: f.Open})
		}
		if t.gaveUp {
			p.Restart(now)
		}
		p.judged, p.barred = p.Expected(&t.World)
	}
	s.Stalled = seconds(t.Stalled)
	t.Stalled = 0
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

func summary(s *judge.Step) string {
	var parts []string
	for _, kind := range judge.Kinds() {
		if f, found := s.Worst(kind); found {
			parts = append(parts, fmt.Sprintf("%s %s s", kind, f.Time()))
		}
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
	t.measure(&judge.Step{}, Action{})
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
