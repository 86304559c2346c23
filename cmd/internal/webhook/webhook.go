// Package webhook posts events of a cluster to the web servers of its operators, as the Standard Webhooks specification has it.
//
// The leader finds the events (events.go, problems.go). One change of the log queues them and notes that they are known, so each is found
// once, whoever leads. It stays there until its servers have taken it (deliver.go, schedule.go). Chats get it in
// their own form (format.go).
package webhook

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

// Options connect the webhooks with a member.
type Options struct {
	Cluster   *cluster.Cluster
	Identity  *vl1.SecretIdentity
	Backups   func(context.Context) backup.Health
	Transport http.RoundTripper // nil: the usual one
	Logger    *slog.Logger

	Problems func(context.Context) []problem.Problem // of this member, not folded
	Gateways func() []netadmin.GatewayOf             // may be nil
}

// Service is a member's part of the webhooks.
type Service struct {
	o       Options
	key     records.Key
	records *records.Editor

	// Taken and Failed count the posts of this member.
	Taken, Failed atomic.Uint64
}

var _ admin.Webhooks = (*Service)(nil)

// New returns a service. Call it before the cluster runs. It sends nothing before [Service.Run].
func New(o Options) *Service {
	callProblems.Handle(o.Cluster.Calls, func(ctx context.Context, _ pki.Peer, _ cluster.None) ([]problem.Problem, error) {
		return problem.Shorten(o.Problems(ctx), maxSentOfKind), nil
	})
	return &Service{o: o, key: records.NewKey(o.Identity), records: records.NewEditor(o.Cluster)}
}

// book has the records of the webhooks.
type book struct {
	Hooks []records.Webhook `json:"hooks"`
	records.Queue
}

func readBook(from records.Source) *book {
	b := &book{Queue: *records.WebhookQueue.Read(from)}
	for h := range records.Webhooks.All(from) {
		b.Hooks = append(b.Hooks, *h)
	}
	return b
}

func (s *Service) book() *book { return readBook(s.records.Now()) }

// update changes the records of the webhooks in one transaction.
func (s *Service) update(ctx context.Context, what string, change func(*records.Tx, *book) error) error {
	return s.records.Edit(ctx, what, func(tx *records.Tx) error {
		b := readBook(tx)
		if err := change(tx, b); err != nil {
			return err
		}
		b.forgetRemoved()
		for i := range b.Hooks {
			records.Webhooks.Put(tx, &b.Hooks[i])
		}
		records.WebhookQueue.Put(tx, &b.Queue)
		return nil
	})
}

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,31}$`)

func (b *book) index(name string) int {
	return slices.IndexFunc(b.Hooks, func(h records.Webhook) bool { return strings.EqualFold(h.Name, name) })
}

func (s *Service) describe(b *book, h *records.Webhook) *admin.Webhook {
	described := h.Webhook
	if to, err := s.targetOf(h); err == nil {
		described.Format, described.RetrySeconds = to.format(), uint32(to.retriesFor().Seconds())
	}
	for i := range b.Events {
		if slices.Contains(b.Events[i].For, h.Name) {
			described.Waiting++
		}
	}
	return &described
}

// wants reports whether a webhook gets the events of a type.
func wants(h *records.Webhook, eventType string) bool {
	subject, _, _ := strings.Cut(eventType, ".")
	return !h.Disabled && slices.Contains(h.Subjects, subject)
}

func notFound(name string) error {
	return &admin.Error{Status: http.StatusNotFound, Why: fmt.Sprintf("there is no webhook %q", name), Hint: "rootctl webhook list shows them"}
}

// Webhooks implements [admin.Webhooks].
func (s *Service) Webhooks(context.Context) ([]admin.Webhook, error) {
	b, all := s.book(), []admin.Webhook{}
	for i := range b.Hooks {
		all = append(all, *s.describe(b, &b.Hooks[i]))
	}
	return all, nil
}

// ListProblems returns a problem for each webhook that does not take its events.
func (s *Service) ListProblems() (all []problem.Problem) {
	b := s.book()
	for i := range b.Hooks {
		switch h := &b.Hooks[i]; {
		case h.Disabled:
			const text = "webhook %s is disabled: %s; remove it, or enable it with rootctl webhook test %[1]s"
			all = append(all, problem.WebhookDisabled.Newf(h.Name, text, h.Name, h.Problem))
		case h.Problem != "":
			all = append(all, problem.WebhookFailing.Newf(h.Name,
				"webhook %s does not accept its events: %s; try it with rootctl webhook test %[1]s", h.Name, h.Problem))
		}
	}
	return all
}

// AddWebhook implements [admin.Webhooks].
func (s *Service) AddWebhook(ctx context.Context, q *admin.NewWebhook) (*admin.Webhook, error) {
	const what = "add webhook"
	h, err := s.newHook(q)
	if err != nil {
		return nil, err
	}
	err = s.update(ctx, what, func(tx *records.Tx, b *book) error {
		switch {
		case b.index(h.Name) >= 0:
			return admin.Refuse(what, "there is one with that name", "choose another name, or first: rootctl webhook remove "+h.Name)
		case records.Webhooks.IsFull(tx, 0):
			return admin.Refuse(what, fmt.Sprintf("there are %d, and no more can be added", records.Webhooks.Limit), "remove one")
		case len(b.Hooks) == 0:
			b.Queue = records.Queue{WaitingSince: tx.State.Time, WatchedSince: tx.State.Time}
		}
		h.Parent = records.ParentOf(ctx, tx)
		b.Hooks = append(b.Hooks, *h)
		return nil
	})
	return s.describe(new(book), h), err
}

func (s *Service) newHook(q *admin.NewWebhook) (*records.Webhook, error) {
	const what = "add webhook"
	to, err := url.Parse(strings.TrimSpace(q.URL))
	format := strings.ToLower(q.Format)
	switch {
	case !validName.MatchString(q.Name):
		return nil, admin.Refuse(what, "a name has up to 32 letters, digits, dots, hyphens and underscores", "")
	case err != nil || to.Hostname() == "" || to.Scheme != "https" && to.Scheme != "http":
		return nil, admin.Refuse(what, "that is not a URL that begins with https:// or http://", "")
	case format != "" && !slices.Contains(admin.WebhookFormats(), format):
		return nil, admin.Refuse(what, fmt.Sprintf("there is no format %q", q.Format), "choose among "+strings.Join(admin.WebhookFormats(), ", "))
	case float64(q.RetrySeconds) > latestGiveUp.Seconds():
		return nil, admin.Refuse(what, "an event is repeated for 7d at most", "")
	}
	if err := checkSecret(what, q.Secret); err != nil {
		return nil, err
	}
	subjects := admin.Subjects()
	for _, subject := range q.Subjects {
		if !slices.Contains(subjects, subject) {
			return nil, admin.Refuse(what, fmt.Sprintf("there is no subject %q", subject), "choose among "+strings.Join(subjects, ", "))
		}
	}
	if len(q.Subjects) > 0 {
		subjects = slices.DeleteFunc(subjects, func(subject string) bool { return !slices.Contains(q.Subjects, subject) })
	}
	h := &records.Webhook{Key: strings.ToLower(q.Name), Name: q.Name, Host: to.Host, Subjects: subjects}
	h.OmitsProblems = !slices.Contains(subjects, admin.SubjectProblem)
	s.seal(h, &target{URL: to.String(), Secret: q.Secret, Format: format, RetrySeconds: q.RetrySeconds})
	return h, nil
}

// RemoveWebhook implements [admin.Webhooks].
func (s *Service) RemoveWebhook(ctx context.Context, name string) (removed *admin.Webhook, err error) {
	err = s.update(ctx, "remove webhook", func(tx *records.Tx, b *book) error {
		i := b.index(name)
		if i < 0 {
			return notFound(name)
		}
		removed = s.describe(b, &b.Hooks[i])
		records.Webhooks.Delete(tx, b.Hooks[i].Key)
		b.Hooks = slices.Delete(b.Hooks, i, i+1)
		return nil
	})
	return removed, err
}

// TestWebhook implements [admin.Webhooks].
func (s *Service) TestWebhook(ctx context.Context, name string) (*admin.Webhook, error) {
	state := s.o.Cluster.View().State()
	b := readBook(records.In(state))
	i := b.index(name)
	if i < 0 {
		return nil, notFound(name)
	}
	h := &b.Hooks[i]
	if err := s.post(ctx, h, new(newEvent(state, s.now(), "test", "This is a test.", nil))); err != nil {
		return nil, admin.Refuse("test webhook "+h.Name, err.Error(), hintFor(err, s.describe(b, h)))
	}
	if h.Problem == "" {
		return s.describe(b, h), nil
	}
	cured := s.describe(b, h)
	cured.Problem, cured.Disabled = "", false
	return cured, s.update(ctx, "test webhook", func(_ *records.Tx, b *book) error {
		if i := b.index(name); i >= 0 {
			b.Hooks[i].Problem, b.Hooks[i].Disabled = "", false
		}
		return nil
	})
}

// hintFor returns what may help after a failed test, or "".
func hintFor(failure error, h *admin.Webhook) string {
	r, answered := errors.AsType[*refusal](failure)
	if answered && r.status == http.StatusBadRequest && h.Format == admin.FormatJSON {
		return "if it is a chat, remove the webhook, and add it again with --format " + strings.Join(admin.WebhookFormats()[1:], ", ")
	}
	return ""
}
