package names

import (
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

// TestHostNames: how display names are converted to DNS names.
func TestHostNames(t *testing.T) {
	for name, want := range map[string]string{
		"":                             "",
		"laptop":                       "laptop",
		"Anna's Laptop":                "annas-laptop",
		"Anna’s MacBook Pro":           "annas-macbook-pro",
		"PRINTER_2":                    "printer-2",
		"  a -- b  ":                   "a-b",
		"-":                            "",
		"🚀":                            "",
		"🚀 nas ☕️":                     "nas",
		"büro":                         "xn--bro-hoa",
		"BU\u0308RO":                   "xn--bro-hoa",
		"xn--bro-hoa":                  "xn--bro-hoa",
		"Straße 7":                     "xn--strae-7-3va",
		"打印机":                          "xn--wlr595avud",
		"xn--":                         "xn",
		"xn--zzzzzz99999999":           "xn-zzzzzz99999999",
		"printer.office":               "printer.office",
		"Server (1st floor). Rack 2":   "server-1st-floor.rack-2",
		"annas-mbp.local":              "annas-mbp",
		"web1.home.zt":                 "web1",
		"web1.Home.zt.":                "web1",
		"web1.example.com":             "web1.example.com",
		"..a..b..":                     "a.b",
		"8A1B2C3D4E":                   "8a1b2c3d4e",
		strings.Repeat("x", 200):       strings.Repeat("x", 63),
		strings.Repeat("x", 62) + " y": strings.Repeat("x", 62),
		strings.Repeat("ü", 200):       "xn--td" + strings.Repeat("a", 57),
		strings.Repeat("a.", 100):      strings.Repeat("a.", 59) + "a",
	} {
		if got := hostName(name, "home.zt"); got != want {
			t.Errorf("%q is %q, want %q", name, got, want)
		}
	}
}

func TestDomain(t *testing.T) {
	for _, c := range []struct{ domain, name, want string }{
		{"", "Home", "home.zt"},
		{"", "Anna's LAN", "annas-lan.zt"},
		{"", "", "8056c2e21c000001.zt"},
		{"", "🚀", "8056c2e21c000001.zt"},
		{"", "home.zt", "home.zt"},
		{"Corp.Example.", "Home", "corp.example"},
		{"my_corp.local", "Home", "my_corp.local"},
		{"büro.example", "Home", "xn--bro-hoa.example"},
		{"not a domain", "Home", "home.zt"},
		{"a..b", "Home", "home.zt"},
		{strings.Repeat("x", 64) + ".zt", "Home", "home.zt"},
	} {
		if got := Domain(&network.Network{ID: home, Name: c.name, DNSDomain: c.domain}); got != c.want {
			t.Errorf("domain %q of %q: %q, want %q", c.domain, c.name, got, c.want)
		}
	}
}

// FuzzHostName: every name converts to a DNS name or to "", and converting the result changes nothing.
func FuzzHostName(f *testing.F) {
	for _, s := range []string{"Anna's Laptop", "büro", "xn--bro-hoa", "xn--a", "ŉ", "İ", "ﬁ.ﷺ", "א1", "a\u0301", "\u200dx", "ａ．ｂ", "xn--xn---x", "a。b", "\xff", strings.Repeat("ü", 99)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		name := hostName(s, "home.zt")
		if name == "" {
			return
		}
		if _, ok := dns.IsDomainName(name); !ok || len(name) > maxName {
			t.Fatalf("%q is %q", s, name)
		}
		for l := range strings.SplitSeq(name, ".") {
			if again := label(l); again != l || len(l) > maxLabel || strings.Trim(l, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
				t.Errorf("%q has the label %q, and that is %q", s, l, again)
			}
		}
		if hostOf(name) != name {
			t.Errorf("%q is %q, and a query for that means %q", s, name, hostOf(name))
		}
	})
}
