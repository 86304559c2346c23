package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

func TestWebhookCommands(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	var verifier atomic.Pointer[standardwebhooks.Webhook]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/moved-hush" {
			http.Redirect(w, r, "/hush", http.StatusTemporaryRedirect)
		} else if verifier.Load().Verify(body, r.Header) != nil {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	var added struct{ Secret string }
	s.decode(&added, "webhook", "add", "chat", server.URL+"/hush")
	v, err := standardwebhooks.NewWebhook(added.Secret)
	if err != nil {
		t.Fatal(err)
	}
	verifier.Store(v)
	s.says("has taken the event", "webhook", "test", "chat")
	s.refuses("one with that name", "webhook", "add", "Chat", server.URL)
	s.refuses("not a URL", "webhook", "add", "other", "chat.example.net/hush")
	s.refuses(`no subject "members"`, "webhook", "add", "other", server.URL, "--subject", "members")
	s.ctl("webhook", "add", "moved", server.URL+"/moved-hush")
	s.refuses("status 307", "webhook", "test", "moved")
	server.Close()
	refusal, _ := s.command("webhook", "test", "chat").CombinedOutput()
	shown := string(refusal) + s.ctl("webhook", "list", "-o", "json") + s.ctl("changes") + s.Members[0].Process().Output()
	if !strings.Contains(shown, "does not answer") || strings.Contains(shown, "hush") || strings.Contains(shown, added.Secret) {
		t.Errorf("a failure is missing, or a secret is shown:\n%s", shown)
	}
	s.ctl("webhook", "remove", "chat")
	s.refuses("no webhook", "webhook", "test", "chat")
}
