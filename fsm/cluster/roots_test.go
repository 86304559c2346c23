package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
)

// TestCanServe: one other root that answers at more than half of its endpoints is enough. So is one that cannot be probed.
func TestCanServe(t *testing.T) {
	root := func(answers string) otherRoot {
		n := otherRoot{identity: vl1.Identity{Address: 0x0102030405}}
		for i, a := range answers {
			n.probes = append(n.probes, join.Probe{Endpoint: netip.MustParseAddrPort(fmt.Sprintf("192.0.2.%d:9993", i+1)), OK: a == 'y'})
		}
		return n
	}
	for _, c := range []struct {
		roots []string
		want  string
	}{
		{nil, ""},
		{[]string{""}, ""}, // of a family that this host does not have
		{[]string{"yyy"}, ""},
		{[]string{"yny"}, ""},
		{[]string{"n"}, "0102030405 answers at 0 of 1 endpoints, not at 192.0.2.1:9993"},
		{[]string{"yn"}, "answers at 1 of 2 endpoints, not at 192.0.2.2:9993"},
		{[]string{"nny"}, "answers at 1 of 3 endpoints, not at 192.0.2.1:9993, 192.0.2.2:9993"},
		{[]string{"nnn", "y"}, ""},
		{[]string{"nnn", "n"}, "of 3 endpoints, not at 192.0.2.1:9993, 192.0.2.2:9993, 192.0.2.3:9993; root "},
	} {
		var all []otherRoot
		for _, r := range c.roots {
			all = append(all, root(r))
		}
		if err := canServe("drain member", all); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.roots, err, c.want)
		}
	}
}

// A root that has moved is probed at its source addresses with its old ports. The number of probes is limited.
func TestPlacesOfARootElsewhere(t *testing.T) {
	ports := func(list ...string) (all []netip.AddrPort) {
		for _, s := range list {
			all = append(all, netip.MustParseAddrPort(s))
		}
		return all
	}
	r := &vl1.Root{Endpoints: ports("192.0.2.1:9993", "192.0.2.2:9993", "192.0.2.3:443")}
	from := ports("198.51.100.7:50001", "198.51.100.7:50002", "[2001:db8::7]:50003", "198.51.100.8:50001")
	want := ports("198.51.100.7:9993", "198.51.100.7:443", "[2001:db8::7]:9993", "[2001:db8::7]:443")
	if got := placesOf(from, r); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got := placesOf(nil, r); got != nil {
		t.Errorf("%v", got)
	}
}
