package webhook

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// target is the sealed part of a hook. Members of feature level 4 keep it as it is, and read only URL and Secret.
type target struct {
	URL          string          `json:"url"`
	Secret       string          `json:"secret"`
	Format       string          `json:"format,omitempty"`        // "": the URL decides
	RetrySeconds uint32          `json:"retry_seconds,omitempty"` // 0: giveUpAfter
	Retired      []retiredSecret `json:"retired,omitempty"`       // the oldest first
}

// retiredSecret still signs for a while, so that a server can change its secret without losing an event.
type retiredSecret struct {
	Secret string    `json:"secret"`
	Until  time.Time `json:"until"`
}

const (
	retiredFor = 24 * time.Hour
	maxRetired = 4
)

func (s *Service) targetOf(h *records.Webhook) (*target, error) {
	to := new(target)
	text, err := records.Webhooks.Open(s.key, h.Key, h.Target)
	if err != nil {
		return to, err
	}
	return to, json.Unmarshal(text, to)
}

func (s *Service) seal(h *records.Webhook, to *target) {
	text, _ := json.Marshal(to) //nolint:gosec // it is sealed at once
	h.Target = records.Webhooks.Seal(s.key, h.Key, text)
}

func (t *target) format() string {
	u, err := url.Parse(t.URL)
	if err != nil {
		return admin.FormatJSON // the request reports it
	}
	return cmp.Or(t.Format, formatOf(u))
}

func (t *target) retriesFor() time.Duration {
	return cmp.Or(time.Duration(t.RetrySeconds)*time.Second, giveUpAfter)
}

// secrets returns those that sign an event.
func (t *target) secrets(now time.Time) []string {
	all := []string{t.Secret}
	for _, r := range t.Retired {
		if now.Before(r.Until) {
			all = append(all, r.Secret)
		}
	}
	return all
}

func checkSecret(what, text string) error {
	secret, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(text, "whsec_"))
	if err != nil || len(secret) < 24 || len(secret) > 64 {
		return admin.Refuse(what, "a secret is whsec_ and 24 to 64 bytes in base64", "")
	}
	return nil
}

// RotateWebhook implements [admin.WebhookRotator].
func (s *Service) RotateWebhook(ctx context.Context, q *admin.WebhookRotation) (rotated *admin.Webhook, err error) {
	const what = "rotate the secret of a webhook"
	if err := checkSecret(what, q.Secret); err != nil {
		return nil, err
	}
	err = s.update(ctx, what, func(tx *records.Tx, b *book) error {
		i := b.index(q.Name)
		switch {
		case i < 0:
			return notFound(q.Name)
		case tx.State.Feature() < fsm.RecordsLevel:
			return admin.Refuse(what, "older servers would sign only with the new secret", "rootctl upgrade finalize")
		}
		h := &b.Hooks[i]
		to, err := s.targetOf(h)
		if err != nil {
			return err
		}
		if err := to.rotate(q, s.now()); err != nil {
			return err
		}
		s.seal(h, to)
		rotated = s.describe(b, h)
		return nil
	})
	return rotated, err
}

// rotate keeps all secrets of the last day. After a rotation whose answer was lost, the server still has the one before.
func (t *target) rotate(q *admin.WebhookRotation, now time.Time) error {
	t.Retired = slices.DeleteFunc(t.Retired, func(r retiredSecret) bool { return q.Now || !now.Before(r.Until) })
	if !q.Now && q.Secret != t.Secret {
		t.Retired = append(t.Retired, retiredSecret{t.Secret, now.Add(retiredFor)})
	}
	if len(t.Retired) > maxRetired {
		return admin.Refuse("", "too many old secrets still sign the events", "wait a day, or end them with --now")
	}
	t.Secret = q.Secret
	return nil
}
