package webhook

import (
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// The paths of incoming webhooks. Mattermost runs under any host name, and a proxy may stand in front of the others.
var (
	slackPath      = regexp.MustCompile(`^/services/T\w+/B\w+/\w+/?$`)
	discordPath    = regexp.MustCompile(`^/api/(v\d+/)?webhooks/\d+/[\w-]+(/slack)?/?$`)
	mattermostPath = regexp.MustCompile(`/hooks/[a-z0-9]{26}/?$`)
)

// formatOf returns the format that a URL calls for.
func formatOf(u *url.URL) string {
	switch host := strings.ToLower(u.Hostname()); {
	case host == "hooks.slack.com", slackPath.MatchString(u.Path):
		return admin.FormatSlack
	case discordPath.MatchString(u.Path):
		return admin.FormatDiscord
	case mattermostPath.MatchString(u.Path):
		return admin.FormatMattermost
	case strings.HasPrefix(host, "ntfy."):
		return admin.FormatNtfy
	}
	return admin.FormatJSON
}

// message is an event in the form that a receiver takes.
type message struct {
	body   []byte
	header http.Header
}

// lateAfter is the age from which a message for a chat names its time. It may arrive after newer ones.
const lateAfter = time.Minute

func render(format string, e *records.Event, now time.Time) (*message, error) {
	if format == admin.FormatJSON {
		return jsonMessage(e.Body), nil
	}
	var event struct{ Text string }
	if err := json.Unmarshal(e.Body, &event); err != nil {
		return nil, err
	}
	text := oneLine(event.Text)
	if now.Sub(e.At) >= lateAfter {
		text += " (delayed, from " + e.At.Format(admission.TimeFormat) + ")"
	}
	var fields map[string]any
	switch format {
	case admin.FormatSlack:
		fields = map[string]any{"text": slackEscapes.Replace(withoutMentions(text)), "mrkdwn": false, "unfurl_links": false}
	case admin.FormatMattermost:
		// Mattermost rewrites Slack's <URL|label> and <!channel> before it reads Markdown, so a backslash is not enough for those.
		fields = map[string]any{"text": escapeMarkdown(slackEscapes.Replace(withoutMentions(text)))}
	case admin.FormatDiscord:
		const suppressEmbeds = 1 << 2
		noMentions := map[string]any{"parse": []string{}}
		fields = map[string]any{"content": escapeMarkdown(withoutMentions(text)), "allowed_mentions": noMentions, "flags": suppressEmbeds}
	case admin.FormatNtfy:
		header := http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "Title": {mime.QEncoding.Encode("utf-8", e.Type)}}
		return &message{[]byte(text), header}, nil
	default:
		return nil, fmt.Errorf("this server does not know the format %q", format)
	}
	body, err := json.Marshal(fields)
	return jsonMessage(body), err
}

func jsonMessage(body []byte) *message {
	return &message{body, http.Header{"Content-Type": {"application/json"}}}
}

// oneLine removes what could begin a block of Markdown, or reverse the text after it.
func oneLine(text string) string { return input.ReplaceControls(text, false) }

var (
	slackEscapes = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

	markup  = regexp.MustCompile("[\\\\`*_~|\\[\\]()<>#$]")
	emoji   = regexp.MustCompile(`:([\w\\+-]+:)`)
	mention = regexp.MustCompile(`\B@|_@`) // an e-mail address stays as it is
)

func escapeMarkdown(text string) string {
	text = markup.ReplaceAllString(text, `\$0`)
	return emoji.ReplaceAllString(text, `\:$1`)
}

// withoutMentions puts a space without width behind the @ of a mention. No escape keeps Mattermost from notifying @channel.
func withoutMentions(text string) string { return mention.ReplaceAllString(text, "$0\u200b") }
