package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// statement is a line of a story, with what it means.
type statement struct {
	line story.Line
	verb *verb
	args story.Args

	// These are set when its turn has come.
	began        time.Time
	these, those []*Machine // of its first and its second list of machines
	background   *errgroup.Group
}

// Prepare returns the action that runs some statements in order.
func (t *Trial) Prepare(ctx context.Context, lines ...story.Line) (a Action, err error) {
	layout := t.layout()
	statements, err := layout.read(lines)
	if err != nil {
		return a, err
	}
	var what []string
	for _, s := range statements {
		a.lines = append(a.lines, s.line.String())
		if s.verb.form != settle {
			what = append(what, s.line.String())
		}
		a.Hold = max(a.Hold, s.verb.hold)
	}
	for _, s := range statements {
		a.settles = a.settles || s.verb.form == settle
		if s.verb.form == watchFor || s.verb.form == continueForm {
			a.Hold, _ = story.ParseTime(s.args.Word(0)) // the layout has checked it
			a.Timed = s.verb.form == continueForm
		}
	}
	a.What, a.Do = strings.Join(what, "; "), func() error { return t.run(ctx, statements) }
	return a, nil
}

func (t *Trial) run(ctx context.Context, statements []*statement) (err error) {
	var background errgroup.Group
	defer func() { err = errors.Join(err, background.Wait()) }()
	for _, s := range statements {
		if s.line.After > 0 {
			if err := Sleep(ctx, s.line.After); err != nil {
				return err
			}
		}
		if s.verb.do == nil {
			continue
		}
		s.began, s.background = time.Now(), &background
		if err := t.aim(s); err != nil {
			return s.line.Errorf("%w", err)
		}
		if err := s.verb.do(ctx, t, s); err != nil {
			return s.line.Errorf("%w", err)
		}
	}
	return nil
}

// aim finds the machines that a statement means now.
func (t *Trial) aim(s *statement) (err error) {
	var lists [][]string
	for i, placeholder := range s.verb.form.Placeholders() {
		if placeholder == "SERVERS" || placeholder == "DEVICES" || placeholder == "MACHINES" {
			lists = append(lists, s.args[i])
		}
	}
	if len(lists) > 0 {
		s.these, err = t.resolve(lists[0], nil)
	}
	if len(lists) > 1 && err == nil {
		s.those, err = t.resolve(lists[1], s.these)
	}
	if err != nil || len(lists) != 1 {
		return err
	}
	return t.checkNotBroken(s)
}

// checkNotBroken refuses a second fault whose end would also end the first.
func (t *Trial) checkNotBroken(s *statement) error {
	switchOff := []string{"kill", "stop", "freeze", "unplug", "sleep", "stop-client"}
	needsMachine := slices.Contains(switchOff, s.verb.form.Verb()) || s.verb.form.Verb() == "restart"
	t.Lock()
	defer t.Unlock()
	for _, e := range t.events {
		collides := e.verb.ending == s.verb.ending || (needsMachine && e.is(switchOff...))
		if e.isOpen() && collides && slices.ContainsFunc(s.these, e.hits) {
			return fmt.Errorf("%q still lasts: end it first, with %s", e.text, e.verb.ending)
		}
	}
	return nil
}
