package webhook

import (
	"encoding/json"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

func TestFormatOfURL(t *testing.T) {
	for text, want := range map[string]string{
		"https://hooks.slack.com/services/T000/B000/XXXX":              admin.FormatSlack,
		"https://discord.com/api/webhooks/123/a-b_c":                   admin.FormatDiscord,
		"https://discordapp.com/api/v10/webhooks/123/abc/slack":        admin.FormatDiscord,
		"https://chat.example.net/mm/hooks/abcdefghijklmnopqrstuvwxyz": admin.FormatMattermost,
		"https://ntfy.sh/alerts":                                       admin.FormatNtfy,
		"https://ops.example.net/hooks/rootd":                          admin.FormatJSON,
		"https://ops.example.net/api/webhooks/rootd":                   admin.FormatJSON,
	} {
		if got := (&target{URL: text}).format(); got != want {
			t.Errorf("%s gets %s, want %s", text, got, want)
		}
	}
}

// shown returns the text that a chat gets for an event.
func shown(t *testing.T, format, text string, age time.Duration) string {
	t.Helper()
	e := newEvent(&fsm.State{}, time.Unix(1800000000, 0), "device.waiting", text, nil)
	m, err := render(format, &e, e.At.Add(age))
	if err != nil {
		t.Fatal(err)
	}
	got := string(m.body)
	if format != admin.FormatNtfy {
		var post struct{ Type, Text, Content string }
		if err := json.Unmarshal(m.body, &post); err != nil || post.Type != "" {
			t.Fatalf("%s: %s: %v", format, m.body, err)
		}
		got = post.Text + post.Content
	}
	return strings.TrimPrefix(got, "rootd : ")
}

func TestNamesStayText(t *testing.T) {
	const name = "<!channel> @all *a* [b](c) :x: ann@example.net\n# d"
	for format, want := range map[string]string{
		admin.FormatSlack:      "&lt;!channel&gt; @\u200ball *a* [b](c) :x: ann@example.net # d",
		admin.FormatMattermost: "&lt;!channel&gt; @\u200b" + `all \*a\* \[b\]\(c\) \:x: ann@example.net \# d`,
		admin.FormatDiscord:    `\<!channel\> @` + "\u200b" + `all \*a\* \[b\]\(c\) \:x: ann@example.net \# d`,
		admin.FormatNtfy:       strings.ReplaceAll(name, "\n", " "),
	} {
		if got := shown(t, format, name, 0); got != want {
			t.Errorf("%s gets %q, want %q", format, got, want)
		}
	}
	if got := shown(t, admin.FormatNtfy, "Down.", time.Hour); !strings.HasPrefix(got, "Down. (delayed, from 2027-01-15") {
		t.Errorf("a late message is %q", got)
	}
}

// FuzzMattermost checks that no markup is left, and that the reader sees the text itself.
func FuzzMattermost(f *testing.F) {
	f.Add("<a|b> `c` \\*d* &amp; _@here ~town $e$ :f_g:")
	escaped, live := regexp.MustCompile(`\\(.)`), regexp.MustCompile("[`*_~\\[\\]<>#]|\\B@\\w")
	f.Fuzz(func(t *testing.T, name string) {
		if len(name) > maxText || !utf8.ValidString(name) || strings.Contains(name, "\u200b") {
			return
		}
		got := shown(t, admin.FormatMattermost, name, 0)
		seen := html.UnescapeString(strings.ReplaceAll(escaped.ReplaceAllString(got, "$1"), "\u200b", ""))
		if live.MatchString(escaped.ReplaceAllString(got, " ")) || seen != oneLine(name) {
			t.Errorf("%q becomes %q", name, got)
		}
	})
}

func TestReasonHasNoSecret(t *testing.T) {
	to, _ := url.Parse("https://ann:pass-word@chat.example/hooks/s3cret?auth=t0ken")
	for body, want := range map[string]string{
		"invalid_payload\n": "invalid_payload",
		`{"id":"x","message":"Invalid webhook.","status_code":400}`: "Invalid webhook.",
		`{"code":40301,"error":"forbidden"}`:                        "forbidden",
		"Cannot POST /hooks/s3cret?auth=t0ken as pass-word":         "Cannot POST /hooks/...?...=... as ...",
		"<html>s3cret</html>":                                       "",
		"a\x1b[2J\r\nb" + strings.Repeat("c", 200):                  "a [2J b" + strings.Repeat("c", maxReason-7),
	} {
		if got := reasonIn([]byte(body), to); got != want {
			t.Errorf("%q: got %q, want %q", body, got, want)
		}
	}
}
