package install_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/install"
)

func newLinks(t testing.TB, secret string) *install.Links {
	t.Helper()
	l, err := install.NewLinks(secret, func(context.Context) (install.Planet, error) { return planet(), nil }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func get(l *install.Links, method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	l.ServeHTTP(w, &http.Request{Method: method, URL: &url.URL{Path: path}})
	return w
}

func TestLinks(t *testing.T) {
	l, other := newLinks(t, "secret of the root"), newLinks(t, "secret of another root")
	token := newLinks(t, "secret of the root").Token(time.Now().Add(time.Hour)) // made by another member
	for _, c := range []struct {
		method, path string
		status       int
		body         string
	}{
		{"GET", "/" + token, 200, install.Shell(planet())},
		{"GET", "/" + token + "/windows", 200, install.PowerShell(planet())},
		{"GET", "/" + token + "/planet", 200, string(planet().AppendBinary(nil))},
		{"POST", "/" + token, 404, ""},
		{"GET", "/" + token + "/identity.secret", 404, ""},
		{"GET", "/" + token + "/../planet", 404, ""},
		{"GET", "/", 404, ""},
		{"GET", "", 404, ""},
		{"GET", "/planet", 404, ""},
		{"GET", "/" + token[:26] + "_", 404, ""},
		{"GET", "/" + l.Token(time.Now().Add(-time.Second)), 410, ""},
		{"GET", "/" + other.Token(time.Now().Add(time.Hour)), 404, ""},
		{"GET", "/" + other.Token(time.Now().Add(-time.Hour)), 404, ""},
	} {
		w := get(l, c.method, c.path)
		if w.Code != c.status || c.body != "" && w.Body.String() != c.body {
			t.Errorf("%s %q: status %d, want %d\n%s", c.method, c.path, w.Code, c.status, w.Body)
		}
	}
}

// TestPin: the pin matches the TLS key. It is the same on all members of a cluster, and differs between clusters.
func TestPin(t *testing.T) {
	l := newLinks(t, "secret of the root")
	_, pin, err := newLinks(t, "secret of the root").Certificate()
	if err != nil {
		t.Fatal(err)
	}
	if _, other, _ := newLinks(t, "secret of another root").Certificate(); other == pin {
		t.Error("another root has the same key")
	}
	pair, _, err := l.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	on, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- l.Run(ctx, on, &tls.Config{Certificates: []tls.Certificate{*pair}, MinVersion: tls.VersionTLS12})
	}()
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} //nolint:gosec // the pin is compared below
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+on.Addr().String()+"/"+l.Token(time.Now().Add(time.Hour)), nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	sum := sha256.Sum256(answer.TLS.PeerCertificates[0].RawSubjectPublicKeyInfo)
	if got := "sha256//" + base64.StdEncoding.EncodeToString(sum[:]); got != pin {
		t.Errorf("the key has the pin %s, not %s", got, pin)
	}
	if b, err := io.ReadAll(answer.Body); err != nil || string(b) != install.Shell(planet()) {
		t.Errorf("%v\n%s", err, b)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// FuzzLink: no request without a valid token gets content.
func FuzzLink(f *testing.F) {
	l, other := newLinks(f, "secret of the root"), newLinks(f, "secret of another root")
	f.Add("/" + other.Token(time.Unix(4e9, 0)) + "/planet")
	f.Add("/AAAA/../windows")
	f.Fuzz(func(t *testing.T, path string) {
		if w := get(l, http.MethodGet, path); w.Code != http.StatusNotFound {
			t.Errorf("%q: status %d", path, w.Code)
		}
	})
}
