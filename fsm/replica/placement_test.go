package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// tripsBetween are round trips in ms, each pair once. Members in one city are in one building.
var tripsBetween = map[string]int{
	"fra-lon": 16, "fra-par": 16, "lon-par": 16, "az1-az2": 1, "az1-az3": 1, "az2-az3": 1,
	"ams-par": 10, "ams-nyc": 77, "ams-sfo": 140, "ams-sao": 200, "ams-sin": 165, "ams-jnb": 170,
	"par-nyc": 73, "par-sfo": 140, "par-sao": 195, "par-sin": 160, "par-jnb": 175,
	"nyc-sfo": 70, "nyc-sao": 115, "nyc-sin": 235, "nyc-jnb": 230,
	"sfo-sao": 180, "sfo-sin": 175, "sfo-jnb": 300,
	"sao-sin": 340, "sao-jnb": 340,
	"sin-jnb": 320,
}

// topologyOf returns members in cities, with IDs from 1. A city without round trips stands for a member that is not measured yet.
func topologyOf(cities string, maxVoters int, wish func(members []candidate)) topology {
	var candidates []candidate
	trips := roundTrips{}
	all := strings.Fields(cities)
	for i, a := range all {
		candidates = append(candidates, candidate{id: table.MemberID(i + 1), mayLead: true})
		for j, b := range all[:i] {
			trip := time.Duration(max(tripsBetween[a+"-"+b], tripsBetween[b+"-"+a])) * time.Millisecond
			if a == b {
				trip = 200 * time.Microsecond
			}
			trips[[2]table.MemberID{table.MemberID(i + 1), table.MemberID(j + 1)}] = trip
		}
	}
	if wish != nil {
		wish(candidates)
	}
	return newTopology(candidates, trips, maxVoters)
}

func led(leader table.MemberID, voters ...table.MemberID) placement { return placement{leader, voters} }

func TestChoosePlacement(t *testing.T) {
	const alice = "ams jnb nyc sao sfo sin"
	for _, c := range []struct {
		name, cities  string
		voters        int
		wish          func(members []candidate)
		present, want placement
	}{
		{name: "the leader is at the edge", cities: alice, voters: 5, present: led(2, 1, 2, 3, 4, 5), want: led(3, 1, 2, 3, 4, 5)},
		{name: "it is in the middle", cities: alice, voters: 5, present: led(3, 1, 2, 3, 4, 5), want: led(3, 1, 2, 3, 4, 5)},
		{name: "the best leader does not vote", cities: alice, voters: 5, present: led(1, 1, 2, 4, 5, 6), want: led(3, 1, 2, 3, 4, 5)},
		{name: "three voters far apart", cities: alice, voters: 3, present: led(2, 2, 4, 6), want: led(3, 1, 3, 5)},
		{name: "a small gain", cities: "ams nyc sfo", voters: 3, present: led(1, 1, 2, 3), want: led(1, 1, 2, 3)},
		{name: "one site", cities: "ams ams ams ams", voters: 3, present: led(2, 1, 2, 3), want: led(2, 1, 2, 3)},
		{name: "a region has the quorum", cities: "ams par ams nyc sfo", voters: 3, present: led(1, 1, 2, 3), want: led(4, 2, 4, 5)},
		{name: "two regions cannot survive", cities: "ams ams ams sin", voters: 3, present: led(1, 1, 2, 3), want: led(1, 1, 2, 3)},
		{name: "so they are fast", cities: "ams ams ams sin sin", voters: 3, present: led(4, 1, 2, 4), want: led(1, 1, 2, 4)},
		{name: "speed buys no site", cities: "fra fra fra lon lon par", voters: 5, present: led(1, 1, 2, 4, 5, 6), want: led(1, 1, 2, 4, 5, 6)},
		{name: "a site has the quorum", cities: "fra fra fra lon lon par", voters: 5, present: led(1, 1, 2, 3, 4, 5), want: led(1, 1, 2, 4, 5, 6)},
		{name: "a zone has the quorum", cities: "az1 az1 az2 az3", voters: 3, present: led(1, 1, 2, 3), want: led(1, 1, 3, 4)},
		{name: "fewer voters are safer", cities: "fra fra fra lon par", voters: 5, present: led(1, 1, 2, 3, 4, 5), want: led(1, 1, 4, 5)},
		{
			name: "named sites in one building", cities: "ams ams ams ams", voters: 3,
			wish:    func(m []candidate) { m[0].site, m[1].site, m[2].site, m[3].site = "a", "a", "b", "c" },
			present: led(1, 1, 2, 3), want: led(1, 1, 3, 4),
		},
		{name: "a standby is not measured", cities: "ams jnb sin new", voters: 3, present: led(2, 1, 2, 3), want: led(2, 1, 2, 3)},
		{name: "a voter is not measured", cities: "ams nyc sfo jnb new", voters: 5, present: led(4, 1, 2, 3, 4, 5), want: led(4, 1, 2, 3, 4, 5)},
		{
			name: "the operator prefers the edge", cities: alice, voters: 5, wish: func(m []candidate) { m[1].priority = 100 },
			present: led(3, 1, 2, 3, 4, 5), want: led(2, 1, 2, 3, 4, 5),
		},
		{
			name: "the operator prefers a standby", cities: alice, voters: 3, wish: func(m []candidate) { m[1].priority = 100 },
			present: led(3, 1, 3, 5), want: led(2, 1, 2, 3),
		},
		{
			name: "a preference needs no measurements", cities: "ams new new", voters: 3, wish: func(m []candidate) { m[2].priority = 1 },
			present: led(1, 1, 2, 3), want: led(3, 1, 2, 3),
		},
		{
			name: "a member must vote", cities: alice, voters: 3, wish: func(m []candidate) { m[1].mustVote = true },
			present: led(2, 2, 4, 6), want: led(3, 2, 3, 5),
		},
		{
			name: "the best one is drained", cities: alice, voters: 5, wish: func(m []candidate) { m[2].mayLead = false },
			present: led(2, 1, 2, 3, 4, 5), want: led(1, 1, 2, 3, 4, 5),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			members := topologyOf(c.cities, c.voters, c.wish)
			got := members.choose(c.present)
			if !got.equal(c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
			if again := members.choose(got); !again.equal(got) {
				t.Errorf("%v changes again, to %v", got, again)
			}
		})
	}
}

func TestFill(t *testing.T) {
	for _, c := range []struct {
		name, cities  string
		voters        int
		staying, want []table.MemberID
	}{
		{"a fourth voter would cost a site", "fra lon par fra", 5, []table.MemberID{1, 2, 3}, []table.MemberID{1, 2, 3}},
		{"two more do not", "fra lon par fra lon", 5, []table.MemberID{1, 2, 3}, []table.MemberID{1, 2, 3, 4, 5}},
		{"one site has nothing to lose", "fra fra fra fra", 5, []table.MemberID{1, 2, 3}, []table.MemberID{1, 2, 3, 4}},
		{"the new member is not measured", "fra lon par new", 5, []table.MemberID{1, 2, 3}, []table.MemberID{1, 2, 3}},
		{"a lost voter is replaced", "fra lon fra par", 3, []table.MemberID{1, 2}, []table.MemberID{1, 2, 4}},
		{"one is too many", "fra lon fra par", 3, []table.MemberID{1, 2, 3, 4}, []table.MemberID{1, 2, 4}},
	} {
		if got := topologyOf(c.cities, c.voters, nil).fill(c.staying); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestPlacerWaits(t *testing.T) {
	const alice = "ams jnb nyc sao sfo sin"
	slow, good := led(2, 1, 2, 3, 4, 5), led(3, 1, 2, 3, 4, 5)
	unsafe := topologyOf("fra fra fra lon lon par", 5, nil)
	unhealthy := newTopology(unsafe.candidates, nil, 5)
	var p placer
	now := time.Unix(1_700_000_000, 0)
	for i, c := range []struct {
		pass     time.Duration
		topology topology
		present  placement
		changes  bool
	}{
		{0, topologyOf(alice, 5, nil), slow, false},
		{placeAfter - time.Second, topologyOf(alice, 5, nil), good, false},
		{time.Second, topologyOf(alice, 5, nil), slow, false},
		{placeAfter - time.Second, topologyOf(alice, 5, nil), slow, false},
		{time.Second, topologyOf(alice, 5, nil), slow, true},
		{time.Second, topologyOf(alice, 5, nil), good, false},
		{time.Second, unsafe, good, false},
		{repairAfter - 2*time.Second, unsafe, good, false},
		{time.Second, unhealthy, good, false},
		{time.Second, unsafe, good, true},
	} {
		now = now.Add(c.pass)
		p.observe(c.topology, c.present, placeAfter, now)
		if goal := p.goal.Load(); (goal != nil) != c.changes {
			t.Errorf("step %d: the goal is %v", i, goal)
		}
	}
}

func TestPlacerIgnoresJitter(t *testing.T) {
	var p placer
	for _, c := range []struct{ reported, want uint32 }{
		{9900, 9900}, {10600, 9900}, {9000, 9900}, {11200, 11200}, {300, 300}, {500, 300}, {900, 900}, {0, 0}, {100, 100},
	} {
		health := &fsm.HealthReport{Probes: []fsm.Probe{{Member: 2, RTT: c.reported}}}
		seen, _ := p.survey(&fsm.State{Members: []fsm.Member{{ID: 1, Health: health}, {ID: 2}}}, 1, nil)
		if got := seen.trips.between(1, 2).Microseconds(); got != int64(c.want) {
			t.Errorf("after a report of %d µs, the round trip is %d µs, want %d", c.reported, got, c.want)
		}
	}
}

func TestLeaderHandsOverLast(t *testing.T) {
	goal := led(4, 2, 3, 4)
	for _, c := range []struct {
		present placement
		want    string
	}{
		{led(1, 1, 2, 5), ""},
		{led(1, 1, 2, 4, 5), ""},
		{led(1, 1, 2, 4), ""},
		{led(1, 1, 2, 3, 4), "4"},
		{led(2, 1, 2, 3, 4), ""},
		{led(2, 2, 3, 4), "4"},
	} {
		if got := successorFor(goal, c.present); got != c.want {
			t.Errorf("from %v: hands over to %q, want %q", c.present, got, c.want)
		}
	}
}
