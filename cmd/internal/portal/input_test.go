package portal

import (
	"crypto/tls"
	"net/http"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func TestNamesOfThePages(t *testing.T) {
	for typed, want := range map[string]string{
		" ZT.Example.net. ": "https://zt.example.net", "https://zt.example.net:443/": "https://zt.example.net",
		"zt.example.net:8443": "https://zt.example.net:8443", "bücher.example": "https://xn--bcher-kva.example",
		"http://localhost:9998": "http://localhost:9998", "[2001:db8::1]": "https://[2001:db8::1]",
		"http://zt.example.net": "", "zt.example.net/rootd": "", "a;b.example": "", "$(id).example": "", "ann@example.net": "",
	} {
		if got, err := cleanURL(typed); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", typed, got, err)
		}
	}
}

func FuzzTextsOfStrangers(f *testing.F) {
	for _, seed := range []string{"zt.example.net", "[::1%eth0]:1", "a'b", "\xff\x1b[2J", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"} {
		f.Add(seed)
	}
	safeInShell := regexp.MustCompile(`^https?://[][0-9a-zA-Z.:-]+$`)
	f.Fuzz(func(t *testing.T, text string) {
		if url, err := cleanURL(text); err == nil && !safeInShell.MatchString(url) {
			t.Errorf("URL %q", url)
		}
		if name := cleanName(text); !isPrintable(name, maxText) {
			t.Errorf("name %q", name)
		}
		parseToken(text)
	})
}

func TestOnlyAProxyNamesTheSource(t *testing.T) {
	r := &http.Request{RemoteAddr: "192.0.2.1:5", Header: http.Header{"X-Forwarded-For": {"10.0.0.1", "10.0.0.2, 198.51.100.7"}}}
	if got := sourceOf(r).String(); got != "198.51.100.7" {
		t.Errorf("behind a proxy: %s", got)
	}
	if r.TLS = new(tls.ConnectionState); sourceOf(r).String() != "192.0.2.1" {
		t.Errorf("directly: %s", sourceOf(r))
	}
}

func TestClaims(t *testing.T) {
	c := &signInSettings{Provider: &admin.Provider{}, Roles: []admin.GroupRole{{Group: "staff"}}}
	for _, test := range []struct {
		claims map[string]any
		name   string
		groups int
	}{
		{map[string]any{"email": "Ann@example.net", "email_verified": "true", "groups": "staff"}, "ann@example.net", 1},
		{map[string]any{"email": "ann@example.net", "groups": []any{"other", 7, "staff"}}, "id:7", 1},
		{map[string]any{"email": "\u212aim@example.net", "email_verified": true}, "id:7", 0}, // the sign for Kelvin
	} {
		if who, err := c.personOf("7", test.claims, time.Now()); err != nil || who.Name != test.name || len(who.Groups) != test.groups {
			t.Errorf("%v: %+v, %v", test.claims, who, err)
		}
	}
}

func TestRightsOfSeveralGroups(t *testing.T) {
	role := func(group, role string, networks ...vl2.NetworkID) admin.GroupRole {
		return admin.GroupRole{Group: group, Rights: admin.Rights{Role: role, Networks: networks}}
	}
	c := &signInSettings{Roles: []admin.GroupRole{role("all", "look"), role("a", "networks", 1), role("b", "networks", 2), role("c", "look", 3)}}
	got := c.rightsOf(&person{Groups: []string{"all", "a", "b", "c"}})
	if got.Role != "networks" || !slices.Equal(got.Networks, []vl2.NetworkID{1, 2}) || len(c.Roles[1].Networks) != 1 {
		t.Errorf("%+v", got)
	}
	if got := c.rightsOf(&person{Groups: []string{"c", "all"}}); len(got.Networks) > 0 || c.rightsOf(&person{}) != nil {
		t.Errorf("%+v", got)
	}
}
