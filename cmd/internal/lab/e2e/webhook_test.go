package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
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
	s.says("the test event was delivered", "webhook", "test", "chat")
	s.decode(&added, "webhook", "rotate", "chat")
	s.says("the test event was delivered", "webhook", "test", "chat") // by the old secret
	s.decode(&added, "webhook", "rotate", "chat", "--now")
	s.refuses("status 403", "webhook", "test", "chat")
	if v, err = standardwebhooks.NewWebhook(added.Secret); err != nil {
		t.Fatal(err)
	}
	verifier.Store(v)
	s.says("the test event was delivered", "webhook", "test", "chat")
	s.refuses(`no format "teams"`, "webhook", "add", "other", server.URL, "--format", "teams")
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

func TestNtfyShowsTheText(t *testing.T) {
	t.Parallel()
	ntfy := testenv.Program(t, "ntfy")
	s, at := newSite(t, 1), freePort(t).String()
	server := procs.StartTest(t, procs.Command{Path: ntfy, Args: []string{"serve", "--config", saved(t, "{}"), "--listen-http", at}})
	if err := server.WaitReady(deadline(t), "http://"+at+"/v1/health"); err != nil {
		t.Fatal(err)
	}
	s.says("ntfy", "webhook", "add", "phone", "http://"+at+"/alerts", "--format", "ntfy")
	s.ctl("webhook", "test", "phone")
	eventually(t, "the message in the topic", func() bool {
		shown, _ := exec.CommandContext(t.Context(), ntfy, "subscribe", "--config", saved(t, "{}"), "--poll", "http://"+at+"/alerts").Output()
		return regexp.MustCompile(`"message":"rootd [^:"]*: This is a test."`).Match(shown)
	})
}
