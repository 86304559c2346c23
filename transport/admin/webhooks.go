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
	SubjectDevice = "device" // device.waiting, device.ending, device.refused
	SubjectMember = "member" // member.down, member.up, member.certificate
	SubjectBackup = "backup" // backup.failed, backup.recovered
)

// Subjects returns all subjects of webhooks.
func Subjects() []string { return []string{SubjectDevice, SubjectMember, SubjectBackup} }

// Webhook is a web server that gets events.
type Webhook struct {
	Name      string    `json:"name"`
	Host      string    `json:"host"` // of its URL, which may hold a secret
	Subjects  []string  `json:"subjects"`
	Delivered time.Time `json:"delivered,omitzero"` // its last event
	Waiting   int       `json:"waiting"`            // events that it has not taken yet
	Problem   string    `json:"problem,omitempty"`  // why the last try has failed
}

// NewWebhook describes the webhook to add.
type NewWebhook struct {
	Name     string   `json:"name"`
	URL      string   `json:"url"`
	Secret   string   `json:"secret"`             // signs the events: "whsec_", then 24 to 64 random bytes in base64
	Subjects []string `json:"subjects,omitempty"` // none: all
}

// Detail describes the request for the record of changes.
func (q *NewWebhook) Detail() string { return q.Name }

var (
	webhooks      = plain("GET /v1/webhooks", "list webhooks", "The webhooks, without their URLs", Webhooks.Webhooks).in("webhooks")
	addWebhook    = declare("POST /v1/webhooks", "add webhook", "Post events to a URL", Webhooks.AddWebhook)
	removeWebhook = value("DELETE /v1/webhooks/{name}", "remove webhook {name}", "Remove a webhook", Webhooks.RemoveWebhook)
	testWebhook   = value("POST /v1/webhooks/{name}/test", "test webhook {name}", "Post a test event", Webhooks.TestWebhook).dependsOn(ownState)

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
