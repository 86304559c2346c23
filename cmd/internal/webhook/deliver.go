package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/transport/wait"
)

const (
	stepEvery  = time.Second
	stepWithin = 30 * time.Second
	postWithin = 10 * time.Second

	firstRetry, longestRetry = 5 * time.Second, 10 * time.Minute
	giveUpAfter              = 6 * time.Hour

	maxProblem = 200 // bytes
)

// retry is when a hook that has failed gets its next try.
type retry struct {
	at    time.Time
	pause time.Duration
	noted bool // the failure is in the log
}

// Run finds and posts events while this member leads, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var w *watcher
	var retries map[string]retry
	for wait.For(ctx, stepEvery) {
		if len(s.book().Hooks) == 0 || !s.o.Cluster.IsLeader() {
			w = nil
			continue
		}
		if w == nil {
			w, retries = &watcher{Service: s, downSince: map[string]time.Time{}}, map[string]retry{}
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
func (s *Service) deliver(ctx context.Context, retries map[string]retry) error {
	b := s.book()
	events, failures := make([]*records.Event, len(b.Hooks)), make([]error, len(b.Hooks))
	var posting sync.WaitGroup
	for i := range b.Hooks {
		h := &b.Hooks[i]
		if retries[h.Name].noted && h.Problem == "" { // a test has passed, or it is a new hook with the same name
			delete(retries, h.Name)
		}
		first := slices.IndexFunc(b.Events, func(e records.Event) bool { return slices.Contains(e.For, h.Name) })
		if first >= 0 && !time.Now().Before(retries[h.Name].at) {
			events[i] = &b.Events[first]
			posting.Go(func() { failures[i] = s.post(ctx, h, events[i]) })
		}
	}
	posting.Wait()
	var errs []error
	for i, e := range events {
		if e == nil {
			continue
		}
		h := &b.Hooks[i]
		err := s.note(ctx, h, e, failures[i])
		if errs = append(errs, err); failures[i] == nil && err == nil {
			delete(retries, h.Name)
			continue
		}
		pause := min(max(firstRetry, 2*retries[h.Name].pause), longestRetry)
		retries[h.Name] = retry{at: time.Now().Add(pause), pause: pause, noted: err == nil}
	}
	return errors.Join(errs...)
}

// note writes the outcome of a try to the log, unless that has it already.
func (s *Service) note(ctx context.Context, h *records.Webhook, tried *records.Event, failure error) error {
	now := s.now()
	expired := func(e *records.Event) bool { return now.Sub(e.At) > giveUpAfter }
	if failure != nil && h.Problem != "" && !expired(tried) {
		return nil
	}
	if failure != nil {
		s.o.Logger.Warn("a webhook has not taken an event", "name", h.Name, "error", failure)
	}
	return s.update(ctx, "note the outcome of a webhook", func(_ *records.Tx, b *book) error {
		switch i := b.index(h.Name); {
		case i < 0:
		case failure == nil:
			b.Hooks[i].Delivered, b.Hooks[i].Problem = now.UTC().Truncate(time.Second), ""
			b.settle(h.Name, func(e *records.Event) bool { return e.ID == tried.ID })
		default:
			b.Hooks[i].Problem = fmt.Sprintf("%.*s", maxProblem, failure.Error())
			b.settle(h.Name, expired)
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

// post sends one event. Its errors do not have the URL, which may be a secret.
func (s *Service) post(ctx context.Context, h *records.Webhook, e *records.Event) error {
	ctx, cancel := context.WithTimeout(ctx, postWithin)
	defer cancel()
	request, err := s.request(ctx, h, e)
	if err != nil {
		return fmt.Errorf("its URL cannot be used; add it again: %w", withoutURL(err))
	}
	client := http.Client{Transport: s.o.Transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("%s does not answer: %w", h.Host, withoutURL(err))
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%s answers with status %d", h.Host, response.StatusCode)
	}
	return nil
}

func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

func (s *Service) request(ctx context.Context, h *records.Webhook, e *records.Event) (*http.Request, error) {
	var to target
	text, err := records.Webhooks.Open(s.key, h.Key, h.Target)
	if err == nil {
		err = json.Unmarshal(text, &to)
	}
	if err != nil {
		return nil, err
	}
	signer, err := standardwebhooks.NewWebhook(to.Secret)
	if err != nil {
		return nil, err
	}
	now := s.now()
	signature, err := signer.Sign(e.ID, now, e.Body)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.URL, bytes.NewReader(e.Body))
	if err != nil {
		return nil, err
	}
	request.Close = true // events are rare
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "rootd/"+build.Current().Version)
	request.Header.Set(standardwebhooks.HeaderWebhookID, e.ID)
	request.Header.Set(standardwebhooks.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
	request.Header.Set(standardwebhooks.HeaderWebhookSignature, signature)
	return request, nil
}
