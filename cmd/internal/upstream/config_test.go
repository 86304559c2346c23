package upstream

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func rootWith(address vl1.Address, endpoints ...string) vl1.Root {
	r := vl1.Root{Identity: vl1.Identity{Address: address}}
	for _, e := range endpoints {
		r.Endpoints = append(r.Endpoints, netip.MustParseAddrPort(e))
	}
	return r
}

func planetWith(addresses ...vl1.Address) *vl1.World {
	w := &vl1.World{Type: vl1.WorldPlanet, ID: 1, Timestamp: 1}
	for _, a := range addresses {
		w.Roots = append(w.Roots, rootWith(a, "192.0.2.1:9993"))
	}
	return w
}

func TestWhichRootsAreForeign(t *testing.T) {
	foreign, own := planetWith(1, 2).AppendBinary(nil), &fsm.Planet{World: planetWith(9, 2, 3)}
	for _, c := range []struct {
		name     string
		settings settings
		own      *fsm.Planet
		want     string
	}{
		{"no upstream", settings{}, own, ""},
		{"no own planet yet", settings{Planet: foreign}, nil, "1 upstream, 2 upstream"},
		{"a root of both planets counts once", settings{Planet: foreign}, own, "1 upstream, 2 upstream own"},
		{"a zerotier-one in the own planet", settings{Foreign: map[vl1.Address]string{3: "1.14.1"}}, own, "3 own"},
		{"one that has left the own planet", settings{Foreign: map[vl1.Address]string{4: "1.14.1"}}, own, ""},
	} {
		var got []string
		for _, r := range foreignRoots(&c.settings, c.own) {
			text := fmt.Sprint(uint64(r.Identity.Address))
			if r.upstream {
				text += " upstream"
			}
			if r.own {
				text += " own"
			}
			got = append(got, text)
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestRootAtAnEndpoint(t *testing.T) {
	roots := &config{roots: []*foreignRoot{
		{Root: rootWith(1, "192.0.2.1:9993", "[2001:db8::1]:9993")}, {Root: rootWith(2, "192.0.2.1:443")},
	}}
	for from, want := range map[string]string{
		"192.0.2.1:9993":      "1 at 192.0.2.1:9993",
		"192.0.2.1:443":       "2 at 192.0.2.1:443", // the port decides between two roots on one machine
		"192.0.2.1:21000":     "1 at 192.0.2.1:9993",
		"[2001:db8::1]:21000": "1 at [2001:db8::1]:9993",
		"192.0.2.2:9993":      "",
	} {
		got := ""
		if root, listed := roots.rootAt(netip.MustParseAddrPort(from)); root != nil {
			got = fmt.Sprintf("%d at %v", uint64(root.Identity.Address), listed)
		}
		if got != want {
			t.Errorf("%s: %q, want %q", from, got, want)
		}
	}
}

func TestProblemsOfAReport(t *testing.T) {
	on := settings{Planet: planetWith(1).AppendBinary(nil)}
	collision := func(at vl1.Address) *report {
		return &report{Roots: []admin.ForeignRoot{{Address: at, Collisions: []vl1.Address{9}}}}
	}
	for _, c := range []struct {
		name     string
		settings settings
		report   *report
		want     string
	}{
		{"no report yet", on, nil, ""},
		{"all is well", on, &report{}, ""},
		{"no root answers", on, &report{Deaf: true}, "no foreign root answers"},
		{"the upstream was turned off since the report", settings{}, &report{Deaf: true}, ""},
		{"a collision", on, collision(1), "knows the address 0000000009 with another key"},
		{"a collision at a former root", on, collision(2), ""},
	} {
		got := problemsOf(&fsm.State{}, &c.settings, c.report)
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: %v, want %q", c.name, got, c.want)
		}
	}
}
