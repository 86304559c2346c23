package admin

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestParseRoutes(t *testing.T) {
	for text, want := range map[string]string{
		"192.168.7.0/24 through pi1":                               "192.168.7.0/24 through pi1",
		" 192.168.7.1/24  THROUGH pi1  Or pi2\r\n":                 "192.168.7.0/24 through pi1 or pi2",
		"192.168.7.0/24 via pi1, pi2 else nas for staff, role=ops": "192.168.7.0/24 through pi1 or pi2 else nas for staff and role=ops",
		"Internet through `vps`":                                   "0.0.0.0/0 through vps",
		"internet via 10.1.0.5":                                    "0.0.0.0/0 via 10.1.0.5",
		"192.168.7.9/32 through “Anna's Laptop”":                   "192.168.7.9/32 through Anna's Laptop",
		"fd00:7::/64 through 10.1.0.5":                             "fd00:7::/64 through 10.1.0.5",
		"10.1.0.0/16, ::/0 through a, b, 10.2.0.0/16 via 10.1.0.5": "10.1.0.0/16; 10.2.0.0/16 via 10.1.0.5; ::/0 through a or b",

		"10.5.0.0/16 via a Outside b, c lan 10.5.1.9/24":            "10.5.0.0/16 through a lan 10.5.1.0/24 outside b and c",
		"10.5.0.0/16 through lan or home lan box for outside sales": "10.5.0.0/16 through lan or home lan box for outside sales",
		"10.5.0.0/16 through a lan 10.5.1.0":                        "!after lan is not a subnet",
		"10.5.0.0/16 through a inside b for c":                      "10.5.0.0/16 through a for c inside b",

		"192.168.7.0/24 through":                "!a name is missing at the end",
		"192.168.7.0/24 through pi1 for":        "!a name is missing at the end",
		"192.168.7.0/24 through for staff":      `!a name is missing before "for"`,
		"192.168.7.0/24 through a for b else c": `!"else" cannot stand there`,
		"192.168.7.0/33 through pi1":            "!neither a range",
		"192.168.7.0/24 via 10.1.0.533":         "!through DEVICE",
		"192.168.7.0/24 thru pi1":               "!through DEVICE",
	} {
		var n NetworkSettings
		var err error
		n.Routes, n.GatewayRoutes, err = ParseRoutes(SplitRoutes(text)...)
		if part, fails := strings.CutPrefix(want, "!"); fails {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%q: got error %v, want %q", text, err, part)
			}
		} else if got := strings.Join(n.RouteTexts(), "; "); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func checkReadBack(t *testing.T, r *GatewayRoute) {
	t.Helper()
	_, again, err := ParseRoutes(SplitRoutes(r.String())...)
	diff := cmp.Diff([]GatewayRoute{*r}, again, cmpopts.EquateComparable(netip.Prefix{}, netip.Addr{}), cmpopts.EquateEmpty())
	if err != nil || diff != "" {
		t.Errorf("%s is read back as another route: %v\n%s", r, err, diff)
	}
}

func TestNamesThatFitARouteAreReadBack(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 56))
	parts := []string{"pi", "1", " ", " ", "or", "For", "else", ",", ";", "'", "“", "é", "10.0.0.1", "internet", "=", "\t", "via"}
	parts = append(parts, lanWords...)
	names := func(least int) (all []string) {
		for n := least + rnd.IntN(3); len(all) < n; {
			name := ""
			for range 1 + rnd.IntN(4) {
				name += parts[rnd.IntN(len(parts))]
			}
			if FitsRoute(name) {
				all = append(all, name)
			}
		}
		return all
	}
	for range 5000 {
		r := &GatewayRoute{Target: netip.MustParsePrefix("192.168.7.0/24"), Through: names(1), Else: names(0), For: names(0)}
		r.Inside, r.Outside = names(0), names(0)
		checkReadBack(t, r)
	}
}

func FuzzParseGatewayRoute(f *testing.F) {
	f.Add("192.168.7.0/24 through pi1 or pi2 else nas for staff and guests")
	f.Add("internet via 'a b', c")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseGatewayRoute(text)
		if err != nil {
			return
		}
		for _, list := range [][]string{r.Through, r.Else, r.For, r.Inside, r.Outside} {
			for _, name := range list {
				if !FitsRoute(name) {
					return
				}
			}
		}
		checkReadBack(t, &r)
	})
}
