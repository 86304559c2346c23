package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// settled is how long all must be well before the lab goes on.
const settled = 3 * time.Second

// action is one change of the world.
type action struct {
	what  string
	do    func() error
	hold  time.Duration // the least time before the next action
	timed bool          // the next action follows after hold, whether or not all is well
	limit *clientLimit
}

// clientLimit is a delay of one device that no root can shorten.
type clientLimit struct {
	device *device
	delay  time.Duration
	why    string
	// measured returns the delay at the end of the step, if it depends on what the client did. The caller holds lab.mu. It may be nil.
	measured func(now time.Time) time.Duration
}

func (c *clientLimit) allowed(now time.Time) time.Duration {
	if c.measured != nil {
		return c.measured(now)
	}
	return c.delay
}

// dealFaults deals the deck again and again, shuffled each time, so that all faults come equally often.
func (l *lab) dealFaults(ctx context.Context) error {
	var deck []fault
	for number := 1; number <= l.count; number++ {
		if len(deck) == 0 {
			deck = slices.Clone(l.deck)
			l.random.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		if err := l.deal(ctx, number, deck[0]); err != nil {
			return fmt.Errorf("fault %d, %s: %w", number, deck[0].name, err)
		}
		deck = deck[1:]
	}
	return nil
}

// deal applies a fault and its repair, and leaves a lab in which all is well.
func (l *lab) deal(ctx context.Context, number int, f fault) error {
	damage, repair := f.plan(ctx, l)
	if err := l.step(ctx, number, f.name, damage); err != nil {
		return err
	}
	if repair.do != nil {
		if err := l.step(ctx, number, f.name+", repair", repair); err != nil {
			return err
		}
	}
	if err := l.awaitWhole(ctx); err != nil {
		return err
	}
	if l.gaveUp {
		return l.recoverDevices(ctx, 0)
	}
	return nil
}

// step runs an action, watches what follows, and records it.
func (l *lab) step(ctx context.Context, number int, name string, a action) error {
	began := time.Now()
	s := judge.Step{Seed: l.seed, Number: number, Name: name, What: a.what, Began: began.Format(clockFormat)}
	fmt.Fprintf(l.diary, "%s #%d %s: %s; relays:%s\n", s.Began, number, name, a.what, l.routes())
	// What a probe got between two steps counts for the later one.
	done := make(chan error, 1)
	go func() { done <- a.do() }()
	if err := l.watch(ctx, &s, a, done); err != nil {
		return err
	}
	l.measure(&s, a)
	l.result.Steps = append(l.result.Steps, s)
	l.printf("#%d %s: %s: %s", number, name, a.what, summary(&s))

	violations := s.Violations()
	if len(violations) == 0 {
		return nil
	}
	l.printf("#%d FAILED: %s", number, strings.Join(violations, "; "))
	return l.internet.WriteCapture(l.evidence(&s, "pcap"), began.Add(-10*time.Second))
}

// watch waits until the action is done and all is well again, or until the longest wait is over.
func (l *lab) watch(ctx context.Context, s *judge.Step, a action, done <-chan error) error {
	wait := l.wait
	if a.limit != nil {
		wait += a.limit.delay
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
		case <-time.After(pingEvery):
		}
		unwell, outage := l.unwell()
		if len(unwell) > 0 {
			wellSince = time.Now()
		}
		nearLimit := outage.Seconds() > judge.OutageLimit-1
		if nearLimit && len(s.Status) == 0 && time.Since(asked) > 2*time.Second {
			if asked.IsZero() {
				l.keepState(ctx, s, unwell)
			}
			s.Status = l.reports(ctx)
			asked = time.Now()
		}
		if acted.IsZero() || time.Since(acted) < a.hold {
			continue
		}
		isSettled := time.Since(wellSince) > settled && time.Since(acted) > settled
		l.gaveUp = !a.timed && len(unwell) > 0 && time.Since(acted) > wait
		if a.timed || isSettled || l.gaveUp {
			return nil
		}
	}
}

// measure takes the figures of a step from the probes.
func (l *lab) measure(s *judge.Step, a action) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for _, p := range l.probes {
		outage, leak := p.Take(now)
		f := judge.Figure{Kind: judge.Pings, Who: p.String(), Seconds: seconds(outage), Open: !p.Well(now)}
		if p.to == nil {
			f.Kind = judge.Names
		}
		if a.limit != nil && (p.from == a.limit.device || p.to == a.limit.device) && a.limit.allowed(now) > 0 {
			f.Allowed = seconds(a.limit.allowed(now))
			s.Limit = a.limit.why
		}
		if p.judged {
			s.Figures = append(s.Figures, f)
		}
		if p.barred {
			s.Figures = append(s.Figures, judge.Figure{Kind: judge.Leak, Who: f.Who, Seconds: seconds(leak), Open: f.Open})
		}
		if l.gaveUp {
			p.Restart(now)
		}
		p.judged, p.barred = p.expected(&l.world)
	}
	s.Stalled = seconds(l.stalled)
	l.stalled = 0
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

func summary(s *judge.Step) string {
	var parts []string
	for _, kind := range []string{judge.Pings, judge.Names, judge.Leak} {
		if f, found := s.Worst(kind); found {
			parts = append(parts, fmt.Sprintf("%s %s s", kind, f.Time()))
		}
	}
	if s.Stalled > 0 {
		parts = append(parts, fmt.Sprintf("the machine stalled for %.1f s", s.Stalled))
	}
	return strings.Join(parts, ", ")
}

// recoverDevices waits until all is well. It restarts the clients that are still out after patience, so that the next fault is judged
// by itself. That time is in no figure.
func (l *lab) recoverDevices(ctx context.Context, patience time.Duration) error {
	var unwell []*probe
	allWell := func() error {
		unwell, _ = l.unwell()
		if len(unwell) > 0 {
			return fmt.Errorf("without any fault, these get no answer: %v", unwell)
		}
		return nil
	}
	err := retry(ctx, patience, allWell)
	for attempt := 0; attempt < 3 && err != nil && ctx.Err() == nil; attempt++ {
		l.printf("restarting the clients of %v", unwell)
		for _, d := range l.devices {
			if !slices.ContainsFunc(unwell, func(p *probe) bool { return p.from == d || p.to == d }) {
				continue
			}
			if err := l.restartClient(d); err != nil {
				return err
			}
		}
		err = retry(ctx, 30*time.Second, allWell)
	}
	if err == nil {
		err = sleep(ctx, settled)
	}
	l.measure(&judge.Step{}, action{})
	return err
}

// evidence returns the name of a file about a step.
func (l *lab) evidence(s *judge.Step, extension string) string {
	return filepath.Join(l.dir, fmt.Sprintf("fault-%d-%s.%s", s.Number, strings.ReplaceAll(s.Name, ", ", "-"), extension))
}

// keepState writes down the paths of the devices that are out, and where the members believe them to be.
func (l *lab) keepState(ctx context.Context, s *judge.Step, unwell []*probe) {
	text := fmt.Appendf(nil, "%s\nout: %v\nrelays:%s\n", time.Now().Format(clockFormat), unwell, l.routes())
	file := l.evidence(s, "txt")
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	go func() {
		defer cancel()
		for _, d := range l.devices {
			text = fmt.Appendf(text, "\n== %v, %v\n%s", d, d.address, d.paths(ctx))
		}
		for _, m := range l.members {
			out, _ := l.rootctl(ctx, m, "peer", "list", "--timeout", "1s") // a member that is down has no list
			text = fmt.Appendf(text, "\n== %s, %v\n%s", m.name, m.endpoints(), out)
		}
		_ = os.WriteFile(file, text, 0o600) // only an aid: the capture has the same facts
	}()
}
