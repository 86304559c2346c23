package webhook

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

const (
	stepEvery  = time.Second
	stepWithin = 30 * time.Second

	maxProblem = 200 // bytes
)

// Run finds and posts events while this member leads, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var w *watcher
	var retries map[string]*schedule
	for wait.Tick(ctx, stepEvery) {
		if len(s.book().Hooks) == 0 || !s.o.Cluster.IsLeader() {
			w = nil
			continue
		}
		if w == nil {
			w, retries = &watcher{Service: s, downSince: map[string]time.Time{}}, map[string]*schedule{}
		}
		step, cancel := context.WithTimeout(ctx, stepWithin)
		if err := errors.Join(w.watch(step), s.deliver(step, retries)); err != nil && ctx.Err() == nil {
			s.o.Logger.Warn("events for webhooks are not in the log; retrying", "error", err)
		}
		cancel()
	}
	return nil
}

func (s *Service) now() time.Time { return s.o.Cluster.View().Clock().Now() }

// deliver posts the oldest event of each hook that is due.
func (s *Service) deliver(ctx context.Context, retries map[string]*schedule) error {
	b := s.book()
	events, failures := make([]*records.Event, len(b.Hooks)), make([]error, len(b.Hooks))
	var posting sync.WaitGroup
	for i := range b.Hooks {
		h := &b.Hooks[i]
		plan := retries[h.Name]
		if plan == nil || plan.noted && h.Problem == "" { // a test has passed, or it is a new hook with the same name
			plan = new(schedule)
			retries[h.Name] = plan
		}
		if events[i] = plan.next(b.Events, h.Name, time.Now()); events[i] != nil {
			posting.Go(func() { failures[i] = s.post(ctx, h, events[i]) })
		}
	}
	posting.Wait()
	var errs []error
	for i, e := range events {
		if e != nil {
			errs = append(errs, s.conclude(ctx, &b.Hooks[i], e, failures[i], retries[b.Hooks[i].Name]))
		}
	}
	return errors.Join(errs...)
}

// conclude plans what follows a try, and writes its outcome to the log.
func (s *Service) conclude(ctx context.Context, h *records.Webhook, e *records.Event, failure error, plan *schedule) error {
	if failure != nil {
		plan.failed(e, failure, time.Now())
		err := s.noteFailure(ctx, h, e, failure)
		plan.noted = err == nil
		return err
	}
	plan.taken(e)
	err := s.noteHook(ctx, h.Name, func(_ *records.Tx, b *book, h *records.Webhook) {
		h.Delivered = s.now().UTC().Truncate(time.Second)
		if len(plan.refused) == 0 {
			h.Problem = ""
		}
		b.settle(h.Name, func(other *records.Event) bool { return other.ID == e.ID })
	})
	if err != nil { // the event is still queued, and must not come again every second
		plan.failed(e, err, time.Now())
		plan.noted = false
	}
	return err
}

// noteFailure writes a failure to the log, unless that has it already.
func (s *Service) noteFailure(ctx context.Context, h *records.Webhook, tried *records.Event, failure error) error {
	to, _ := s.targetOf(h) // the failure has reported that error
	now, problem := s.now(), fmt.Sprintf("%.*s", maxProblem, failure.Error())
	expired := func(e *records.Event) bool { return now.Sub(e.At) > to.retriesFor() }
	if h.Problem == problem && !expired(tried) {
		return nil
	}
	s.o.Logger.Warn("an event was not delivered to a webhook", "name", h.Name, "error", failure)
	return s.noteHook(ctx, h.Name, func(tx *records.Tx, b *book, h *records.Webhook) {
		h.Problem = problem
		h.Disabled = isGone(failure) && tx.State.Feature() >= fsm.RecordsLevel
		b.settle(h.Name, func(e *records.Event) bool { return h.Disabled || expired(e) })
	})
}

// noteHook changes a hook, unless it was removed meanwhile.
func (s *Service) noteHook(ctx context.Context, name string, change func(*records.Tx, *book, *records.Webhook)) error {
	return s.update(ctx, "note the outcome of a webhook", func(tx *records.Tx, b *book) error {
		if i := b.index(name); i >= 0 {
			change(tx, b, &b.Hooks[i])
		}
		return nil
	})
}

// settle ends the tries of a hook for some events, and removes those that no hook waits for.
func (b *book) settle(name string, done func(*records.Event) bool) {
	for i := range b.Events {
		if e := &b.Events[i]; done(e) {
			e.For = slices.DeleteFunc(e.For, func(other string) bool { return other == name })
		}
	}
	b.Events = slices.DeleteFunc(b.Events, func(e records.Event) bool { return len(e.For) == 0 })
}

// forgetRemoved ends the tries of hooks that no longer exist. A restore may have removed them.
func (b *book) forgetRemoved() {
	for i := range b.Events {
		b.Events[i].For = slices.DeleteFunc(b.Events[i].For, func(name string) bool { return b.index(name) < 0 })
	}
	b.Events = slices.DeleteFunc(b.Events, func(e records.Event) bool { return len(e.For) == 0 })
}
