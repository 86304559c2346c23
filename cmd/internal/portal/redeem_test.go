package portal

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func formWith(field, value string) *http.Request {
	return &http.Request{PostForm: url.Values{field: {value}}}
}

func TestCodeInALink(t *testing.T) {
	for _, typed := range []string{"3aaf", "3AAF", "3aaf.", "3aaf),", "3aaf> "} {
		r := &http.Request{}
		r.SetPathValue("code", typed)
		if got := codeOf(r); got != "3aaf" {
			t.Errorf("%q: %q", typed, got)
		}
	}
}

func TestDeviceInAForm(t *testing.T) {
	for typed, want := range map[string]vl1.Address{
		"8a1b2c3d4e": 0x8a1b2c3d4e, " 8A1B2C3D4E\n": 0x8a1b2c3d4e, "": 0, "8a1b2c3d4": 0, "8a1b2c3d4e000001": 0, "laptop": 0,
	} {
		if got, err := deviceOf(formWith("device", typed)); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %v, %v", typed, got, err)
		}
	}
}

func TestSubnetsOfAGateway(t *testing.T) {
	for sent, want := range map[string]string{
		"":                             "[]",
		"192.168.7.11/24,fd00::5/64,":  "[192.168.7.0/24 fd00::/64]",
		"10.0.0.1/32,10.1.0.1/16":      "[10.1.0.0/16]",
		"peer,10.0.0.1,192.168.7.1/24": "[192.168.7.0/24]",
	} {
		if got := fmt.Sprint(subnetsOf(formWith("subnets", sent))); got != want {
			t.Errorf("%q: %s, want %s", sent, got, want)
		}
	}
}

func TestPublicSeesOnlyRejections(t *testing.T) {
	const secret = "pool 10.1.0.0/24"
	p := &Portal{o: Options{Logger: slog.New(slog.DiscardHandler)}}
	for _, c := range []struct {
		name   string
		err    error
		status int
	}{
		{"a rejection", fmt.Errorf("%s: %w", secret, reject(http.StatusGone, "It has expired.")), http.StatusGone},
		{"a refusal for an operator", admin.Refuse("authorize", secret, secret), http.StatusConflict},
		{"a failure", errors.New(secret), http.StatusServiceUnavailable},
	} {
		if got := p.public(c.err); got.Status != c.status || strings.Contains(got.Text, secret) {
			t.Errorf("%s: %d %q, want status %d without details", c.name, got.Status, got.Text, c.status)
		}
	}
}

func TestFormsOfOtherSites(t *testing.T) {
	for _, c := range []struct {
		header, value string
		accepted      bool
	}{
		{"Sec-Fetch-Site", "same-origin", true},
		{"Sec-Fetch-Site", "same-site", false}, // another host of the domain
		{"Sec-Fetch-Site", "cross-site", false},
		{"Origin", "https://zt.example.net", true},
		{"Origin", "https://www.example.net", false},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://zt.example.net/logout", http.NoBody)
		r.Header.Set(c.header, c.value)
		w := httptest.NewRecorder()
		if got := isSameSite(w, r); got != c.accepted || (w.Code == http.StatusForbidden) == got {
			t.Errorf("%s: %s: accepted is %t with status %d, want %t", c.header, c.value, got, w.Code, c.accepted)
		}
	}
}
