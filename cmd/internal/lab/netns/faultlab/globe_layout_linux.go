package faultlab

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/cities"
	"github.com/rootd/rootd/cmd/internal/lab/internet"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// On the globe, each machine has the name of its city.

// Values of -positions.
const (
	noPositions    = "none"
	exactPositions = "exact"
	wrongPositions = "wrong"
)

// globeMembers returns a member in each city of Alice and Bob. The seed chooses the founders, which lead first. Those of seed 1 are the
// worst leaders.
func globeMembers(seed uint64) (plans []faults.MemberPlan) {
	add := func(cluster string, names ...string) {
		for i := range names {
			plans = append(plans, faults.MemberPlan{Name: names[(seed+uint64(i))%uint64(len(names))], Cluster: cluster})
		}
	}
	add(alice, "amsterdam", "johannesburg", "newyork", "saopaulo", "sanfrancisco", "singapore")
	add(bob, "dallas", "sydney", "frankfurt", "tokyo", "paris", "toronto")
	return plans
}

// lastMile is the place of each device. The table of cities has the rest of the way.
var lastMile = &internet.Place{Line: 5}

// Steering is judged by the twelve devices behind strict NATs, whose pings are relayed. The others have direct paths, and must keep them.
var globeDevices = []faults.DevicePlan{
	{Name: "tirana", NAT: internet.Strict, IPv4: lastMile, Pings: "stockholm"},
	{Name: "stockholm", NAT: internet.Strict, IPv4: lastMile},
	{Name: "chicago", NAT: internet.Strict, IPv4: lastMile, Pings: "seattle", Names: true},
	{Name: "seattle", NAT: internet.Strict, IPv4: lastMile},
	{Name: "seoul", NAT: internet.Strict, IPv4: lastMile, Pings: "melbourne"},
	{Name: "melbourne", NAT: internet.Strict, IPv4: lastMile},
	{Name: "buenosaires", NAT: internet.Strict, IPv4: lastMile, Pings: "lisbon"},
	{Name: "lisbon", NAT: internet.Strict, IPv4: lastMile},
	{Name: "jakarta", NAT: internet.Strict, IPv4: lastMile, Pings: "capetown", Names: true},
	{Name: "capetown", NAT: internet.Strict, IPv4: lastMile},
	{Name: "miami", NAT: internet.Strict, IPv4: lastMile, Pings: "newdelhi"},
	{Name: "newdelhi", NAT: internet.Strict, IPv4: lastMile},
	{Name: "london", NAT: internet.Ordinary, IPv4: lastMile, Pings: "boston"},
	{Name: "boston", NAT: internet.Ordinary, IPv4: lastMile},
	{Name: "osaka", NAT: internet.Ordinary, IPv4: lastMile, Pings: "auckland"},
	{Name: "auckland", NAT: internet.Ordinary, IPv4: lastMile},
}

func isRelayed(d *device) bool { return d.NAT == internet.Strict }

// asiaAndAustralia has one member of Alice and two of Bob.
var asiaAndAustralia = []string{"singapore", "tokyo", "sydney", "seoul", "melbourne", "jakarta", "newdelhi", "osaka", "auckland"}

// misplaced are the machines that wrong positions put on another continent: a member, and a third of the relayed devices.
var misplaced = map[string]string{
	"singapore": "frankfurt", "tirana": "sydney", "seattle": "johannesburg", "buenosaires": "tokyo", "capetown": "dallas",
}

// distances has the round trips between the machines on the globe.
type distances struct {
	table  cities.Table
	cities map[string]int // by the name of a machine
}

func loadDistances() (*distances, error) {
	table, err := cities.Load()
	if err != nil {
		return nil, err
	}
	d := &distances{table: table, cities: map[string]int{}}
	for number, city := range table {
		d.cities[strings.ToLower(city.Name)] = number
	}
	return d, nil
}

func (d *distances) roundTrip(from, to string) time.Duration {
	return d.table.RoundTrip(d.cities[from], d.cities[to])
}

// byDistance returns members in the order of their round trips to a machine.
func (d *distances) byDistance(from string, members []*member) []*member {
	return slices.SortedFunc(slices.Values(members), func(m, n *member) int {
		return cmp.Compare(d.roundTrip(from, m.Name), d.roundTrip(from, n.Name))
	})
}

// overrides returns the setting geo.overrides, which stands in for a database.
func (l *lab) overrides() []string {
	all := []string{}
	if l.positions == noPositions {
		return all
	}
	add := func(site *internet.Site) {
		name := site.Name
		if wrong, found := misplaced[name]; found && l.positions == wrongPositions {
			name = wrong
		}
		city := l.distances.table[l.distances.cities[name]]
		for _, prefix := range site.Prefixes() {
			all = append(all, fmt.Sprintf("%v %.2f,%.2f,25 %s", prefix, city.Lat, city.Lon, city.Name))
		}
	}
	for _, m := range l.members {
		add(m.site)
	}
	for _, d := range l.devices {
		add(d.home.Router)
	}
	return all
}
