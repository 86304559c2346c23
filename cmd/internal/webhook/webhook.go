// Package webhook posts events of a cluster to the web servers of its operators, as the Standard Webhooks specification has it.
//
// The leader finds the events (events.go). One change of the log queues them and notes that they are known, so each is found once, whoever
// leads. It stays there until its servers have taken it (deliver.go).
package webhook

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Options connect the webhooks with a member.
type Options struct {
	Cluster   *cluster.Cluster
	Identity  *vl1.SecretIdentity
	Backups   func(context.Context) backup.Health
	Transport http.RoundTripper // nil: the usual one
	Logger    *slog.Logger

	Expiring func() []string // a sentence for each certificate that is about to end; may be nil
}

// Service is a member's part of the webhooks.
type Service struct {
	o       Options
	key     records.Key
	records *records.Editor
}

var _ admin.Webhooks = (*Service)(nil)

// New returns a service. It sends nothing before [Service.Run].
func New(o Options) *Service {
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

// target is the secret part of a hook.
type target struct {
	URL    string `json:"url"`
	Secret string `json:"secret"`
}

const maxURL = 512

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,31}$`)

func (b *book) index(name string) int {
	return slices.IndexFunc(b.Hooks, func(h records.Webhook) bool { return strings.EqualFold(h.Name, name) })
}

func (b *book) describe(h *records.Webhook) *admin.Webhook {
	described := h.Webhook
	for i := range b.Events {
		if slices.Contains(b.Events[i].For, h.Name) {
			described.Waiting++
		}
	}
	return &described
}

func notFound(name string) error {
	return &admin.Error{Status: http.StatusNotFound, Why: fmt.Sprintf("there is no webhook %q", name), Hint: "rootctl webhook list shows them"}
}

// Webhooks implements [admin.Webhooks].
func (s *Service) Webhooks(context.Context) ([]admin.Webhook, error) {
	b, all := s.book(), []admin.Webhook{}
	for i := range b.Hooks {
		all = append(all, *b.describe(&b.Hooks[i]))
	}
	return all, nil
}

// Notices returns a sentence for each webhook that does not take its events.
func (s *Service) Notices() (all []string) {
	b := s.book()
	for i := range b.Hooks {
		if h := &b.Hooks[i]; h.Problem != "" {
			all = append(all, fmt.Sprintf("webhook %s does not take its events: %s; try it with rootctl webhook test %[1]s", h.Name, h.Problem))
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
			b.Queue = records.Queue{Told: records.Told{WaitingSince: tx.State.Time}}
		}
		h.Parent = records.ParentOf(ctx, tx)
		b.Hooks = append(b.Hooks, *h)
		return nil
	})
	return &h.Webhook, err
}

func (s *Service) newHook(q *admin.NewWebhook) (*records.Webhook, error) {
	const what = "add webhook"
	to, err := url.Parse(strings.TrimSpace(q.URL))
	secret, badSecret := base64.StdEncoding.DecodeString(strings.TrimPrefix(q.Secret, "whsec_"))
	switch {
	case !validName.MatchString(q.Name):
		return nil, admin.Refuse(what, "a name has up to 32 letters, digits, dots, hyphens and underscores", "")
	case err != nil || to.Hostname() == "" || to.Scheme != "https" && to.Scheme != "http":
		return nil, admin.Refuse(what, "that is not a URL that begins with https:// or http://", "")
	case len(q.URL) > maxURL:
		return nil, admin.Refuse(what, fmt.Sprintf("the URL is longer than %d bytes", maxURL), "")
	case badSecret != nil || len(secret) < 24 || len(secret) > 64:
		return nil, admin.Refuse(what, "a secret is whsec_ and 24 to 64 bytes in base64", "")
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
	text, _ := json.Marshal(target{to.String(), q.Secret}) //nolint:gosec // it is sealed at once
	h := &records.Webhook{Row: records.Row{Key: strings.ToLower(q.Name)}, Webhook: admin.Webhook{Name: q.Name, Host: to.Host, Subjects: subjects}}
	h.Target = records.Webhooks.Seal(s.key, h.Key, text)
	return h, nil
}

// RemoveWebhook implements [admin.Webhooks].
func (s *Service) RemoveWebhook(ctx context.Context, name string) (removed *admin.Webhook, err error) {
	err = s.update(ctx, "remove webhook", func(tx *records.Tx, b *book) error {
		i := b.index(name)
		if i < 0 {
			return notFound(name)
		}
		removed = b.describe(&b.Hooks[i])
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
		return nil, admin.Refuse("test webhook "+h.Name, err.Error(), "")
	}
	if h.Problem == "" {
		return b.describe(h), nil
	}
	cured := b.describe(h)
	cured.Problem = ""
	return cured, s.update(ctx, "test webhook", func(_ *records.Tx, b *book) error {
		if i := b.index(name); i >= 0 {
			b.Hooks[i].Problem = ""
		}
		return nil
	})
}
