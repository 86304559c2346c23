package admin

import (
	"context"
	"time"
)

// Webhooks is implemented by a [Source] that posts events to the web servers of its operators.
type Webhooks interface {
	Webhooks(ctx context.Context) ([]Webhook, error)
	AddWebhook(ctx context.Context, q *NewWebhook) (*Webhook, error)
	RemoveWebhook(ctx context.Context, name string) (*Webhook, error)
	// TestWebhook posts an event once, from the member that is asked. It fails unless the server takes it.
	TestWebhook(ctx context.Context, name string) (*Webhook, error)
}

// The subjects of webhooks. The type of an event begins with its subject.
const (
	SubjectDevice  = "device"  // device.waiting, device.offline, device.online, device.ending, device.refused
	SubjectMember  = "member"  // member.down, member.up, member.certificate
	SubjectBackup  = "backup"  // backup.failed, backup.recovered
	SubjectProblem = "problem" // problem.began, problem.ended
)

// Subjects returns all subjects of webhooks.
func Subjects() []string {
	return []string{SubjectDevice, SubjectMember, SubjectBackup, SubjectProblem}
}

// The formats of webhooks. All but the first are messages for a chat.
const (
	FormatJSON       = "json"
	FormatSlack      = "slack"
	FormatDiscord    = "discord"
	FormatMattermost = "mattermost"
	FormatNtfy       = "ntfy"
)

// WebhookFormats returns all formats of webhooks.
func WebhookFormats() []string {
	return []string{FormatJSON, FormatSlack, FormatDiscord, FormatMattermost, FormatNtfy}
}

// Webhook is a web server that gets events.
type Webhook struct {
	Name      string    `json:"name"`
	Host      string    `json:"host"` // of its URL, which may hold a secret
	Subjects  []string  `json:"subjects"`
	Delivered time.Time `json:"delivered,omitzero"` // its last event
	Waiting   int       `json:"waiting"`            // events that it has not taken yet
	Problem   string    `json:"problem,omitempty"`  // why the last try has failed

	Format       string `json:"format,omitempty"`
	RetrySeconds uint32 `json:"retry_seconds,omitempty"` // how long an event is repeated
	Disabled     bool   `json:"disabled,omitempty"`      // its server has answered 410; a test that passes enables it
}

// NewWebhook describes the webhook to add.
type NewWebhook struct {
	Name     string   `json:"name"`
	URL      string   `json:"url" limit:"512"`
	Secret   string   `json:"secret"`             // signs the events: "whsec_", then 24 to 64 random bytes in base64
	Subjects []string `json:"subjects,omitempty"` // none: all

	Format       string `json:"format,omitempty"`        // "": that of the chat which the URL belongs to, or else "json"
	RetrySeconds uint32 `json:"retry_seconds,omitempty"` // 0: six hours
}

// WebhookRotator is implemented by a [Source] that replaces the secrets of webhooks.
type WebhookRotator interface {
	RotateWebhook(ctx context.Context, q *WebhookRotation) (*Webhook, error)
}

// WebhookRotation gives a webhook a new secret. For a day, events are signed with the old one, too.
type WebhookRotation struct {
	Name   string `json:"name"`
	Secret string `json:"secret"`        // see [NewWebhook]
	Now    bool   `json:"now,omitempty"` // old secrets end at once
}

// Detail describes the request for the record of changes.
func (q *WebhookRotation) Detail() string { return q.Name }

// Detail describes the request for the record of changes.
func (q *NewWebhook) Detail() string { return q.Name }

var (
	webhooks      = plain("GET /v1/webhooks", "list webhooks", "The webhooks, without their URLs", Webhooks.Webhooks).in("webhooks")
	addWebhook    = declare("POST /v1/webhooks", "add webhook", "Post events to a URL", Webhooks.AddWebhook)
	removeWebhook = value("DELETE /v1/webhooks/{name}", "remove webhook {name}", "Remove a webhook", Webhooks.RemoveWebhook)
	testWebhook   = value("POST /v1/webhooks/{name}/test", "test webhook {name}", "Post a test event", Webhooks.TestWebhook).dependsOn(ownState)
	rotateWebhook = declare("PATCH /v1/webhooks", "rotate the secret of a webhook", "Replace the secret of a webhook",
		WebhookRotator.RotateWebhook)

	_ Webhooks = (*Client)(nil)
)

// Webhooks implements [Webhooks].
func (c *Client) Webhooks(ctx context.Context) ([]Webhook, error) {
	return webhooks.do(ctx, c, &none{})
}

// AddWebhook implements [Webhooks].
func (c *Client) AddWebhook(ctx context.Context, q *NewWebhook) (*Webhook, error) {
	return addWebhook.do(ctx, c, q)
}

// RemoveWebhook implements [Webhooks].
func (c *Client) RemoveWebhook(ctx context.Context, name string) (*Webhook, error) {
	return removeWebhook.do(ctx, c, &name)
}

// TestWebhook implements [Webhooks].
func (c *Client) TestWebhook(ctx context.Context, name string) (*Webhook, error) {
	return testWebhook.do(ctx, c, &name)
}

// RotateWebhook implements [WebhookRotator].
func (c *Client) RotateWebhook(ctx context.Context, q *WebhookRotation) (*Webhook, error) {
	return rotateWebhook.do(ctx, c, q)
}
