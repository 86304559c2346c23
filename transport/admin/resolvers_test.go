package admin_test

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestSetResolvers(t *testing.T) {
	for text, want := range map[string]string{
		"9.9.9.9 Corp.Example.=10.0.0.53":      "9.9.9.9:53 corp.example=10.0.0.53:53",
		"*.lan=[fd00::1]:5353 ~lab=10.0.0.1":   "lan=[fd00::1]:5353 lab=10.0.0.1:53",
		"büro.test=10.0.0.1":                   "xn--bro-hoa.test=10.0.0.1:53",
		"7.168.192.in-addr.arpa=192.168.7.1":   "7.168.192.in-addr.arpa=192.168.7.1:53",
		"10.0.0.53=corp.example":               "write the domain first",
		"=10.0.0.53":                           "is not a domain with its DNS server",
		"corp.example=pi":                      `"pi" is not the IP address of a DNS server`,
		"corp.example;reboot=10.0.0.53":        "is not a domain",
		"corp.example=10.0.0.53 dns.quad9.net": "is not the IP address of a DNS server",
	} {
		var c admin.Change
		err := c.SetResolvers(new(admin.Network), strings.Fields(text))
		if got := strings.Join(c.ResolverTexts(), " "); err == nil && got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		} else if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}

func FuzzParseSuffixResolver(f *testing.F) {
	f.Add("corp.example=10.0.0.53")
	f.Add("*.büro.=[fd00::1]:5353")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := admin.ParseSuffixResolver(text)
		if err != nil {
			return
		}
		if again, err := admin.ParseSuffixResolver(r.String()); err != nil || again != r {
			t.Errorf("%q is read as %s, and that as %s: %v", text, r, again, err)
		}
	})
}
