package admin

import (
	"fmt"
	"net/netip"
	"testing"

	"pgregory.net/rapid"
)

func TestCheckDomain(t *testing.T) {
	for _, good := range []string{"lan", "home.lan", "Corp.Example.com.", "büro.lan", "10.in-addr.arpa", "1.2.3.example", "a_b.x1"} {
		if err := CheckDomain(good); err != nil {
			t.Errorf("CheckDomain(%q) = %v, want nil", good, err)
		}
	}
	for _, bad := range []string{"10.5.0.533", "10.5", "10.5.0.53:53", "10.5.0.53/24", "10.5.0.5e", "fd00:::53", "a..b", ".", "a:/"} {
		if CheckDomain(bad) == nil {
			t.Errorf("CheckDomain(%q) = nil, want an error", bad)
		}
	}
}

// TestMistypedServerIsNoDomain: an address with one wrong character never becomes the domain.
func TestMistypedServerIsNoDomain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := rapid.SliceOfN(rapid.Byte(), 3, 3).Draw(t, "address")
		text := fmt.Sprintf("10.%d.%d.%d", b[0], b[1], b[2])
		at := rapid.IntRange(0, len(text)).Draw(t, "at")
		text = text[:at] + rapid.SampledFrom([]string{"0", "9", ".", ":", "/", "o", "l", "-"}).Draw(t, "typed") + text[at:]
		if d, err := ParseDNS([]string{text}); err == nil && d.Domain != "" {
			t.Errorf("ParseDNS(%q) = domain %q, want a server or an error", text, d.Domain)
		}
	})
}

func FuzzParseDNS(f *testing.F) {
	for _, seed := range []string{"home.lan 10.20.0.53", "10.5.0.533", "..", "fd00::53;a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDNS([]string{text})
		if _, isAddress := netip.ParseAddr(d.Domain); err == nil && d.Domain != "" && (isAddress == nil || CheckDomain(d.Domain) != nil) {
			t.Errorf("ParseDNS(%q) = domain %q", text, d.Domain)
		}
	})
}
