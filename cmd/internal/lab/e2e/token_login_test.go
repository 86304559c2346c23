package e2e_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// TestLoginByToken logs in to the console with API tokens, in a cluster that has neither a name nor a provider.
func TestLoginByToken(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	office, home := s.createNetwork("office").String(), "/networks/"+s.home.String()
	secret := strings.TrimPrefix(s.bearer("ann", "--role", "networks", "--network", "home")[1], "Bearer ")
	viewerSecret := strings.TrimPrefix(s.bearer("ben")[1], "Bearer ")
	authorize := form("do", "authorize", "device", "aa00000001")

	v := s.visitor(0)
	if page := v.gets(http.StatusUnauthorized, `autocomplete="current-password"`, "GET "+home, ""); !strings.Contains(page, home) {
		t.Errorf("the form does not lead back to %s:\n%s", home, page)
	}
	v.gets(http.StatusOK, ".login", "GET /static/style.css", "")
	v.gets(http.StatusUnauthorized, "not an API token", "POST /login", form("token", "hunter2"))
	v.gets(http.StatusUnauthorized, "unknown", "POST /login", form("token", secret+"A"))
	v.gets(http.StatusForbidden, "", "POST /login", form("token", secret), "Sec-Fetch-Site", "cross-site")
	v.gets(http.StatusOK, "token ann", "POST /login", form("token", " "+secret+"\n", "next", home))
	v.gets(http.StatusOK, "aa00000001", "POST "+home, authorize)
	v.gets(http.StatusForbidden, "only for some networks", "GET /networks/"+office, "")
	s.says("log in to the console", "changes", "--by", "token ann")

	viewer := s.visitor(1)
	viewer.gets(http.StatusOK, "token ben", "POST /login", form("token", viewerSecret))
	viewer.gets(http.StatusForbidden, "needs the role networks", "POST "+home, authorize)

	if err := s.Members[0].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	s.Start(s.Members[0])
	v.gets(http.StatusOK, "token ann", "GET "+home, "")

	portal, copied := &url.URL{Scheme: "https", Host: siteName}, s.visitor(1)
	copied.Jar.SetCookies(portal, v.Jar.Cookies(portal))
	copied.gets(http.StatusOK, "token ann", "GET "+home, "")
	v.gets(http.StatusUnauthorized, "Log in", "POST /logout", "")
	copied.gets(http.StatusUnauthorized, "Log in", "GET "+home, "")

	viewer.gets(http.StatusOK, "token ben", "GET "+home, "")
	s.ctl("api-token", "revoke", "ben")
	viewer.gets(http.StatusUnauthorized, "Log in", "GET "+home, "")
}
