package faults

import (
	"fmt"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
)

// The names of the clusters.
const (
	Alice = "alice"
	Bob   = "bob"

	// Foreign and Home are on an island with its own planet: a foreign root, and a cluster at home that is its guest.
	Foreign = "foreign"
	Home    = "home"
)

// MemberPlan describes a member. The first one of a cluster founds it.
type MemberPlan struct {
	Name, Cluster string
	Place         internet.Place
}

// MemberPlans returns the members of a trial. Bob is about three times as far from most devices as Alice.
func MemberPlans() []MemberPlan {
	return []MemberPlan{
		{"a1", Alice, internet.Place{X: 0, Y: 0}},
		{"a2", Alice, internet.Place{X: 12, Y: 0}},
		{"a3", Alice, internet.Place{X: 6, Y: 10}},
		{"b1", Bob, internet.Place{X: 36, Y: 0}},
		{"b2", Bob, internet.Place{X: 36, Y: 12}},
		{"b3", Bob, internet.Place{X: 44, Y: 6}},
		{"f1", Foreign, internet.Place{X: 20, Y: 20}},
		{"h1", Home, internet.Place{X: 5, Y: 25, Line: 4}},
	}
}

// DevicePlan describes a device and its router.
type DevicePlan struct {
	Name       string
	NAT        internet.NAT
	IPv4, IPv6 *internet.Place // nil: it lacks the family
	Pings      string          // the device that it pings
	Names      bool            // it queries the DNS. Few do, because such traffic hides faults of a root
	Relay      string          // its TCP relay
	OnlyTCP    bool
	Island     bool
	Idle       bool // it has no traffic, and exists only in a calm run
	Guest      bool // faults may shut it out
	Gateway    bool // the network routes a LAN through it
	User       bool // it pings a host behind the gateway. No fault happens to it
}

func at(x, y float64) *internet.Place { return &internet.Place{X: x, Y: y, Line: 6} }

// DevicePlans returns the devices of a trial. Neighbours in this list run different clients. Only ordinary1 and ordinary2 get a direct
// path without tricks.
func DevicePlans() []DevicePlan {
	return []DevicePlan{
		{Name: "strict1", NAT: internet.Strict, IPv4: at(-2, -2), Pings: "strict2", Names: true},
		{Name: "strict2", NAT: internet.Strict, IPv4: at(13, -3), Pings: "double"},
		{Name: "ordinary1", NAT: internet.Ordinary, IPv4: at(5, 13), Pings: "ordinary2"},
		{Name: "ordinary2", NAT: internet.Ordinary, IPv4: at(37, -3), Pings: "forgetful", Relay: "a2"},
		{Name: "double", NAT: internet.Double, IPv4: at(6, 13), Pings: "counting"},
		{Name: "counting", NAT: internet.Counting, IPv4: at(37, 15), Pings: "dual2", Names: true},
		// IPv6 is the faster family of dual1. The families of dual2 are nearest to different members.
		{Name: "dual1", NAT: internet.Strict, IPv4: at(12, -10), IPv6: at(12, -2), Pings: "strict1"},
		{Name: "dual2", NAT: internet.Strict, IPv4: at(-2, 0), IPv6: at(6, 16), Pings: "tcp"},
		{Name: "forgetful", NAT: internet.Forgetful, IPv4: at(-1, 3)},
		{Name: "ipv6", IPv6: at(14, 1), Pings: "double", Names: true},
		{Name: "tcp", NAT: internet.Strict, IPv4: at(0, -3), Pings: "strict2", Relay: "a1", OnlyTCP: true},
		{Name: "guest", NAT: internet.Strict, IPv4: at(7, 12), Pings: "ordinary1", Guest: true},
		{Name: "idle1", NAT: internet.Ordinary, IPv4: at(2, 2), Idle: true},
		{Name: "idle2", NAT: internet.Strict, IPv4: at(10, 2), Idle: true},
		{Name: "untouched1", NAT: internet.Ordinary, IPv4: at(0, 20), Pings: "untouched2", Names: true, Island: true},
		{Name: "untouched2", NAT: internet.Strict, IPv4: at(10, 30), Names: true, Island: true},
	}
}

// OfficePlans returns a gateway and its users. All of them can get a direct path to it.
func OfficePlans(users int) []DevicePlan {
	const gateway = "gateway"
	plans := []DevicePlan{{Name: gateway, NAT: internet.Ordinary, IPv4: at(3, 4), Gateway: true}}
	for i := range users {
		place := at(float64(i%13), float64(i%11))
		plans = append(plans, DevicePlan{Name: fmt.Sprint("user", i+1), NAT: internet.Ordinary, IPv4: place, Pings: gateway, User: true})
	}
	return plans
}
