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
	"github.com/rootd/rootd/cmd/internal/document"
	"github.com/rootd/rootd/fsm"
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
}

// Service is a member's part of the webhooks.
type Service struct {
	o    Options
	key  backup.Key
	book *document.Of[book]
}

var _ admin.Webhooks = (*Service)(nil)

// New returns a service. It sends nothing before [Service.Run].
func New(o Options) *Service {
	return &Service{o: o, key: backup.NewKey(o.Identity), book: document.New[book](o.Cluster, "webhooks")}
}

// book is the document in the log.
type book struct {
	Hooks []hook  `json:"hooks,omitempty"`
	Queue []event `json:"queue,omitempty"` // the oldest first
	known
}

type hook struct {
	admin.Webhook
	Target []byte `json:"target"` // sealed
}

// target is the secret part of a hook.
type target struct {
	URL    string `json:"url"`
	Secret string `json:"secret"`
}

const (
	maxHooks    = 8
	maxURL      = 512
	targetLabel = "webhook"
)

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,31}$`)

func (b *book) index(name string) int {
	return slices.IndexFunc(b.Hooks, func(h hook) bool { return strings.EqualFold(h.Name, name) })
}

func (b *book) describe(h *hook) *admin.Webhook {
	described := h.Webhook
	for i := range b.Queue {
		if slices.Contains(b.Queue[i].For, h.Name) {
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
	b, all := s.book.Now(), []admin.Webhook{}
	for i := range b.Hooks {
		all = append(all, *b.describe(&b.Hooks[i]))
	}
	return all, nil
}

// Notices returns a sentence for each webhook that does not take its events.
func (s *Service) Notices() (all []string) {
	b := s.book.Now()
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
	err = s.book.Edit(ctx, what, func(state *fsm.State, b *book) ([]fsm.Command, error) {
		switch {
		case b.index(h.Name) >= 0:
			return nil, admin.Refuse(what, "there is one with that name", "choose another name, or first: rootctl webhook remove "+h.Name)
		case len(b.Hooks) == maxHooks:
			return nil, admin.Refuse(what, fmt.Sprintf("there are %d, and no more can be added", maxHooks), "remove one")
		case len(b.Hooks) == 0:
			b.known = known{WaitingSince: state.Time}
		}
		b.Hooks = append(b.Hooks, *h)
		return nil, nil
	})
	return &h.Webhook, err
}

func (s *Service) newHook(q *admin.NewWebhook) (*hook, error) {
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
	return &hook{admin.Webhook{Name: q.Name, Host: to.Host, Subjects: subjects}, s.key.Seal(targetLabel, text)}, nil
}

// RemoveWebhook implements [admin.Webhooks].
func (s *Service) RemoveWebhook(ctx context.Context, name string) (removed *admin.Webhook, err error) {
	err = s.book.Update(ctx, "remove webhook", func(b *book) error {
		i := b.index(name)
		if i < 0 {
			return notFound(name)
		}
		removed = b.describe(&b.Hooks[i])
		b.Hooks = slices.Delete(b.Hooks, i, i+1)
		b.settle(removed.Name, func(*event) bool { return true })
		return nil
	})
	return removed, err
}

// TestWebhook implements [admin.Webhooks].
func (s *Service) TestWebhook(ctx context.Context, name string) (*admin.Webhook, error) {
	state := s.o.Cluster.View().State()
	b := s.book.In(state)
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
	return cured, s.book.Update(ctx, "test webhook", func(b *book) error {
		if i := b.index(name); i >= 0 {
			b.Hooks[i].Problem = ""
		}
		return nil
	})
}
