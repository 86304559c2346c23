package cluster

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// TestWaysBack: the first member is in the planet since version 10, and the second one since version 20. The current version is 30.
func TestWaysBack(t *testing.T) {
	v4, v6 := netip.MustParseAddrPort("192.0.2.1:1"), netip.MustParseAddrPort("[2001:db8::1]:1")
	for _, c := range []struct {
		name      string
		members   string
		leaving   table.MemberID
		otherRoot bool
		device    table.Record
		want      bool
	}{
		{name: "nothing changes", members: "VV", device: table.Record{V4: v4, Planet: 10}, want: true},
		{name: "the new member leaves", members: "VV", leaving: 2, device: table.Record{V4: v4, Planet: 10}, want: true},
		{name: "the old member leaves", members: "VV", leaving: 1, device: table.Record{V4: v4, Planet: 10}},
		{name: "the old member is down", members: "vV", device: table.Record{V4: v4, Planet: 10}},
		{name: "it has a later planet", members: "VV", leaving: 1, device: table.Record{V4: v4, Planet: 20}, want: true},
		{name: "its family is unknown", members: "VV", leaving: 1, device: table.Record{Planet: 20}, want: true},
		{name: "it has only IPv6", members: "VV", device: table.Record{V6: v6, Planet: 30}},
		{name: "no member is left", members: "Vv", leaving: 1, device: table.Record{V4: v4, Planet: 30}},
		{name: "it knows another root", members: "Vv", leaving: 1, otherRoot: true, device: table.Record{V4: v4, Planet: 30}, want: true},
		{name: "it may not know the other root", members: "Vv", leaving: 1, otherRoot: true, device: table.Record{V4: v4, Planet: 20}},
	} {
		state := withEndpoints(clusterOf(c.members), "PP")
		world := state.Planet.World
		state.Members[0].Planet4, state.Members[1].Planet4, world.Timestamp = 10, 20, 30
		if c.otherRoot {
			world.Roots = append(world.Roots, vl1.Root{Identity: vl1.Identity{Address: 7}})
		}
		if got := waysBackOf(state, WorkingEndpoints(state, c.leaving)).hasOne(&c.device); got != c.want {
			t.Errorf("%s: the device finds the root: %t", c.name, got)
		}
	}
}
