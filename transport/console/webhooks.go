package console

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// webhooksData is the webhooks, and the choices for a new one.
type webhooksData struct {
	All               []admin.Webhook
	Subjects, Formats []string
	Name, Secret      string // of the webhook that has just got a secret; "": none
}

// webhookList is the page to add, test and remove webhooks.
func webhookList() *page {
	return &page{
		path: "/webhooks", template: "webhooks.html", title: "Webhooks", tab: clusterTab,
		manual: "webhooks.md",
		show:   func(q *request) (any, error) { return showWebhooks(q) },
		do: map[string]action{
			"add": {everything, onWebhook(addWebhook)}, "test": {everything, onWebhook(testWebhook)},
			"rotate": {everything, onWebhook(rotateWebhook)}, "remove": {everything, onWebhook(removeWebhook)},
		},
	}
}

type webhookSource interface {
	admin.Webhooks
	admin.WebhookRotator
}

func showWebhooks(q *request) (*webhooksData, error) {
	source, err := optional[webhookSource](q)
	if err != nil {
		return nil, err
	}
	all, err := source.Webhooks(q.Context())
	return &webhooksData{All: all, Subjects: admin.Subjects(), Formats: admin.WebhookFormats()}, err
}

// onWebhook gives an action the name in the form.
func onWebhook(run func(q *request, source webhookSource, name string) (string, error)) func(*request) (string, error) {
	return func(q *request) (string, error) {
		source, err := optional[webhookSource](q)
		if err != nil {
			return "", err
		}
		return run(q, source, strings.TrimSpace(q.PostForm.Get("name")))
	}
}

func newWebhookSecret() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return "whsec_" + base64.StdEncoding.EncodeToString(secret)
}

// showSecret makes the answer to this request the only page with a secret.
func showSecret(q *request, name, secret string) error {
	d, err := showWebhooks(q)
	if err != nil {
		return err
	}
	d.Name, d.Secret = name, secret
	q.result = d
	return nil
}

func addWebhook(q *request, source webhookSource, name string) (string, error) {
	f := q.PostForm
	h := &admin.NewWebhook{Name: name, URL: f.Get("url"), Format: f.Get("format"), Secret: newWebhookSecret()}
	for _, subject := range admin.Subjects() {
		if f.Has(subject) {
			h.Subjects = append(h.Subjects, subject)
		}
	}
	if len(h.Subjects) == 0 {
		return "", badInput(errors.New("choose at least one kind of event"))
	}
	if err := q.check(h); err != nil {
		return "", err
	}
	if _, err := source.AddWebhook(q.recordedAs("add webhook: "+name), h); err != nil {
		if strings.Contains(err.Error(), "not a URL") { // the message does not quote the URL, which may hold a secret
			err = inField("url", err)
		}
		return "", err
	}
	return "", showSecret(q, name, h.Secret)
}

func rotateWebhook(q *request, source webhookSource, name string) (string, error) {
	r := &admin.WebhookRotation{Name: name, Secret: newWebhookSecret()}
	if err := q.check(r); err != nil {
		return "", err
	}
	if _, err := source.RotateWebhook(q.recordedAs("rotate the secret of a webhook: "+name), r); err != nil {
		return "", err
	}
	return "", showSecret(q, name, r.Secret)
}

func testWebhook(q *request, source webhookSource, name string) (string, error) {
	_, err := source.TestWebhook(q.Context(), name)
	return "Webhook " + name + ": the test event was delivered", err
}

func removeWebhook(q *request, source webhookSource, name string) (string, error) {
	done := "Webhook " + name + " removed"
	_, err := source.RemoveWebhook(q.recordedAs("remove webhook "+name), name)
	return done, err
}
