package portal

import (
	"crypto/tls"
	"net/http"
	"regexp"
	"testing"
)

func TestNamesOfThePages(t *testing.T) {
	for typed, want := range map[string]string{
		" ZT.Example.net. ": "https://zt.example.net", "https://zt.example.net:443/": "https://zt.example.net",
		"zt.example.net:8443": "https://zt.example.net:8443", "bücher.example": "https://xn--bcher-kva.example",
		"http://localhost:9998": "http://localhost:9998", "[2001:db8::1]": "https://[2001:db8::1]",
		"2001:DB8:0::1": "https://[2001:db8::1]", "203.0.113.1": "https://203.0.113.1",
		"zt.example.net:0443": "https://zt.example.net", "zt.example.net:0": "", "zt.example.net:84433": "",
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
