package cluster

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// withEndpoints gives each member an endpoint: P is public, p private, and u public but not in the planet.
func withEndpoints(s *fsm.State, letters string) *fsm.State {
	root := vl1.Root{Identity: s.Cluster.Root}
	for i, letter := range letters {
		first := map[rune]byte{'P': 81, 'u': 81, 'p': 10}[letter]
		endpoint := netip.AddrPortFrom(netip.AddrFrom4([4]byte{first, 0, 0, byte(i + 1)}), 9993)
		s.Members[i].Endpoints = []netip.AddrPort{endpoint}
		if letter != 'u' {
			root.Endpoints = append(root.Endpoints, endpoint)
		}
	}
	s.Planet = &fsm.Planet{World: &vl1.World{Roots: []vl1.Root{root}}}
	return s
}

func TestRedundancy(t *testing.T) {
	for _, c := range []struct {
		members, endpoints, want string
		sites                    []admin.Site
		private                  int // members with that problem
	}{
		{members: "V", endpoints: "P"},
		{members: "VVV", endpoints: "PPP", want: "1 of 3 servers may fail"},
		{members: "VVV", endpoints: "ppp", want: "1 of 3 servers may fail"},
		{members: "VVVVV", endpoints: "PPPPP", want: "2 of 5 servers may fail"},
		{members: "VVVVV", endpoints: "PPppu", want: "1 of 5 servers may fail", private: 2},
		{members: "VVV", endpoints: "Ppp", want: "none: devices reach only m1", private: 2},
		{members: "VVv", endpoints: "PPP", want: "none for changes: the quorum needs every voter that is up"},
		{members: "Vvv", endpoints: "PPP", want: "none: the quorum of 2 voters is lost"},
		{
			members: "VVV", endpoints: "PPP", want: "1 of 3 servers may fail, but not all of site fra (m1, m2)",
			sites: []admin.Site{{Name: "fra", Named: true, Members: []string{"m1", "m2"}, Fatal: true}, {Members: []string{"m3"}}},
		},
	} {
		state := withEndpoints(clusterOf(c.members), c.endpoints)
		private := 0
		for i := range state.Members {
			private += len(privateEndpointProblems(state, &state.Members[i]))
		}
		if got := redundancyOf(state, state.StatusOf).Describe(c.sites); got != c.want || private != c.private {
			t.Errorf("%s at %s: %q with %d private members, want %q with %d", c.members, c.endpoints, got, private, c.want, c.private)
		}
	}
}
