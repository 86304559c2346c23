package console

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

func TestLoginByLinkSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parentIsValid := true
		o := Options{
			Address: netip.MustParseAddrPort("127.0.0.1:9996"), Session: time.Hour, ID: "test",
			Directory: filepath.Join(t.TempDir(), "logins"), IsValid: func(admin.Credential) bool { return parentIsValid },
		}
		restart := func() *Logins { return NewLogins(o, slog.New(slog.DiscardHandler)) }
		logIn := func(l *Logins) *http.Request {
			caller := admin.Caller{Name: "ann", Credential: admin.Credential{Kind: admin.CredentialOperator, Name: "ann", ID: "1"}}
			made, err := l.OpenConsole(admin.WithCaller(t.Context(), caller), admin.ConsoleRequest{Role: admin.ConsoleLook})
			if err != nil {
				t.Fatal(err)
			}
			_, key, _ := strings.Cut(made.URL, "key=")
			cookie, _ := l.login(key)
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.AddCookie(&http.Cookie{Name: o.cookie(), Value: cookie})
			return r
		}

		first, successor := restart(), restart() // in an upgrade, the successor starts while the first still serves
		stays, leaves := logIn(first), logIn(first)
		if s := successor.of(stays); s == nil || s.user != "ann" || s.rights.Role != admin.ConsoleLook || !s.lasts() {
			t.Fatalf("after a restart, the login is %+v", s)
		}
		if err := successor.logout(leaves); err != nil || restart().of(leaves) != nil {
			t.Errorf("a restart brings back a login that was ended; logout: %v", err)
		}
		parentIsValid = false
		if restart().of(stays) != nil {
			t.Error("a stored login outlasts its credential")
		}
		parentIsValid = true
		time.Sleep(o.Session)
		if restart().of(stays) != nil {
			t.Error("a stored login does not expire")
		}

		damaged := logIn(restart())
		files, _ := filepath.Glob(filepath.Join(o.Directory, "*"))
		if len(files) != 1 {
			t.Fatalf("one login has the files %q", files)
		}
		if err := os.WriteFile(files[0], []byte(`{"role":"root","expires":"2100-01-01T00:00:00Z"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if restart().of(damaged) != nil {
			t.Error("a damaged file logs in")
		}
	})
}

func TestNextPageStaysOnTheSite(t *testing.T) {
	for next, want := range map[string]string{
		"/devices?search=nas": "/devices?search=nas", "/": "/", "": "/", "devices": "/", "https://example.net/": "/",
		"//example.net": "/", `/\example.net`: "/", "/\t/example.net": "/", "/.//example.net": "/",
	} {
		r := httptest.NewRequest(http.MethodPost, "/login", nil)
		r.PostForm = url.Values{"next": {next}}
		if got := NextPage(r); got != want {
			t.Errorf("%q leads to %q, want %q", next, got, want)
		}
	}
}
