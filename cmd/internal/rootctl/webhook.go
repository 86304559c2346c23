package rootctl

import (
	"crypto/rand"
	"encoding/base64"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

func newWebhook(e *env) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the webhooks, and the state of their deliveries",
		Example: "  rootctl webhook list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().Webhooks(cmd.Context())
			return e.print(all, err, func() {
				for h, row := range rows(e, all, "NAME", "HOST", "FORMAT", "EVENTS", "LAST EVENT", "WAITING", "PROBLEM") {
					problem := orDash(h.Problem)
					if h.Disabled {
						problem = "disabled: " + problem
					}
					row(h.Name, h.Host, orDash(h.Format), strings.Join(h.Subjects, ","), ago(e.now(), h.Delivered), count(h.Waiting), problem)
				}
			})
		},
	}
	test := &cobra.Command{
		Use:     "test NAME",
		Short:   "Post a test event from this server",
		Example: "  rootctl webhook test chat",
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := e.rootd().TestWebhook(cmd.Context(), args[0])
			return e.print(h, err, func() { e.printf("%s: the test event was delivered\n", h.Host) })
		},
	}
	remove := &cobra.Command{
		Use:     "remove NAME",
		Short:   "Remove a webhook, and drop its undelivered events",
		Example: "  rootctl webhook remove chat",
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := e.rootd().RemoveWebhook(cmd.Context(), args[0])
			return e.print(h, err, func() { e.printf("webhook %s is removed\n", h.Name) })
		},
	}
	return group("webhook", "Get notified when a device waits, a server is down, or backups fail",
		"The leader posts each event as signed JSON or as a message for a chat, and repeats it until the server takes it.",
		newWebhookAdd(e), list, test, newWebhookRotate(e), remove)
}

func newWebhookAdd(e *env) *cobra.Command {
	var q admin.NewWebhook
	c := &cobra.Command{
		Use:   "add NAME URL|-",
		Short: "Post events to a URL",
		Long: "add prints the secret with which the server can check the signatures. The cluster cannot show it again, nor the URL. " +
			"With -, the URL comes from standard input, and stays out of the shell's history.\n\n" +
			"Slack, Discord, Mattermost and ntfy get a message that they show. add recognizes their usual URLs; otherwise use --format.",
		Example: "  rootctl webhook add chat https://chat.example.net/hooks/xxxx --format mattermost\n" +
			"  rootctl webhook add pager - --subject member,backup <url.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			if q.Name, q.URL = args[0], args[1]; q.URL == "-" {
				text, err := io.ReadAll(io.LimitReader(e.stdin, 4096))
				if err == nil {
					q.URL, err = input.Word(text)
				}
				if err != nil {
					return &userError{what: "cannot read the URL", err: err}
				}
			}
			if cmd.Flags().Changed("retry-for") && q.RetrySeconds == 0 {
				return usageError("--retry-for must be a time, at most 7d")
			}
			q.Secret = newWebhookSecret()
			h, err := e.rootd().AddWebhook(cmd.Context(), &q)
			if err == nil && h.Format == "" && (q.Format != "" || q.RetrySeconds != 0) {
				e.note("warning: this rootd is too old for --format and --retry-for: upgrade it, and add the webhook again")
			}
			return e.print(webhookWithSecret{h, q.Secret}, err, func() {
				e.fields("webhook", h.Name, "host", h.Host, "format", orDash(h.Format), "events", strings.Join(h.Subjects, ", "), "secret", q.Secret)
				e.note("next: rootctl webhook test %s", h.Name)
			})
		},
	}
	c.Flags().StringSliceVar(&q.Subjects, "subject", nil, "only events about these: "+strings.Join(admin.Subjects(), ", ")+" (default: all)")
	c.Flags().StringVar(&q.Format, "format", "", "one of "+strings.Join(admin.WebhookFormats(), ", ")+" (default: by the URL)")
	c.Flags().Var((*shortSecondsFlag)(&q.RetrySeconds), "retry-for", "how long an event is repeated, at most 7d (default: 6h)")
	return c
}

// webhookWithSecret is the only answer that shows a secret.
type webhookWithSecret struct {
	*admin.Webhook
	Secret string `json:"secret"`
}

func newWebhookSecret() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return "whsec_" + base64.StdEncoding.EncodeToString(secret)
}

func newWebhookRotate(e *env) *cobra.Command {
	var q admin.WebhookRotation
	c := &cobra.Command{
		Use:     "rotate NAME",
		Short:   "Give a webhook a new secret",
		Long:    "rotate prints a new secret. For a day, each event also has a signature of the old one, so the server loses no event.",
		Example: "  rootctl webhook rotate pager",
		RunE: func(cmd *cobra.Command, args []string) error {
			q.Name, q.Secret = args[0], newWebhookSecret()
			h, err := e.rootd().RotateWebhook(cmd.Context(), &q)
			return e.print(webhookWithSecret{h, q.Secret}, err, func() { e.fields("webhook", h.Name, "secret", q.Secret) })
		},
	}
	c.Flags().BoolVar(&q.Now, "now", false, "stop signing with the old secret at once")
	return c
}
