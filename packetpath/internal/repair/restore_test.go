package repair

import (
	"testing"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// The member that has been up longest takes all peers whose planet lists it, and those whose planet lists no member.
func TestHeirs(t *testing.T) {
	all := successors{
		{id: 5, up: 10, planet: [2]uint64{2000, 0}},    // at a new address
		{id: 6, up: 20, planet: [2]uint64{1000, 1000}}, // at an old one
		{id: 7, up: 30, planet: [2]uint64{1000, 0}},    // at another old one
	}
	for _, c := range []struct {
		what   string
		planet uint64
		v4, v6 bool
		want   table.MemberID
		listed bool
	}{
		{"old planet", 1000, true, false, 6, true},
		{"new planet", 2000, true, false, 5, true},
		{"planet unknown", 0, true, false, 5, true},
		{"both families", 1000, true, true, 6, true},
		{"IPv6 alone", 1000, false, true, 6, true},
		{"older than all", 999, true, false, 5, false},
		{"older than all, IPv6", 999, false, true, 6, false},
		{"no address", 2000, false, false, 0, false},
	} {
		if got, listed := all.of(&table.Record{Planet: c.planet}, c.v4, c.v6); got != c.want || listed != c.listed {
			t.Errorf("%s: member %d, listed %v, want %d", c.what, got, listed, c.want)
		}
	}
	if got, _ := (successors{}).of(&table.Record{Planet: 1}, true, true); got != 0 {
		t.Errorf("member %d of none", got)
	}
}

func TestMembersShareTheRestoreOfALargeCluster(t *testing.T) {
	all := successors{
		{id: 5, planet: [2]uint64{1000, 0}, shares: true},
		{id: 6, planet: [2]uint64{2000, 0}, shares: true}, // at a new address
		{id: 7, planet: [2]uint64{1000, 0}, shares: true},
		{id: 8, planet: [2]uint64{1000, 0}, shares: true},
	}
	taken := map[table.MemberID]int{}
	for peer := range vl1.Address(9_000) {
		rec := &table.Record{Address: peer, Planet: 1000}
		before, _ := all[:3].of(rec, true, false)
		after, _ := all.of(rec, true, false)
		if after != before && after != 8 {
			t.Fatalf("when member 8 comes, peer %v goes from member %d to %d", peer, before, after)
		}
		taken[after]++
	}
	if min(taken[5], taken[7], taken[8]) < 2_800 || taken[6] > 0 {
		t.Errorf("the members take %v, want a third each for those in the planet of the peers", taken)
	}
}
