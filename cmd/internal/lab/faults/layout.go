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

	HasOldLinux bool // its kernel is older than 6.15; only in the world
}

// MemberPlans returns the members of a trial. Bob is about three times as far from most devices as Alice.
func MemberPlans() []MemberPlan {
	return []MemberPlan{
		{Name: "a1", Cluster: Alice, Place: internet.Place{X: 0, Y: 0}},
		{Name: "a2", Cluster: Alice, Place: internet.Place{X: 12, Y: 0}},
		{Name: "a3", Cluster: Alice, Place: internet.Place{X: 6, Y: 10}},
		{Name: "b1", Cluster: Bob, Place: internet.Place{X: 36, Y: 0}},
		{Name: "b2", Cluster: Bob, Place: internet.Place{X: 36, Y: 12}},
		{Name: "b3", Cluster: Bob, Place: internet.Place{X: 44, Y: 6}},
		{Name: "f1", Cluster: Foreign, Place: internet.Place{X: 20, Y: 20}},
		{Name: "h1", Cluster: Home, Place: internet.Place{X: 5, Y: 25, Line: 4}},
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
	User       bool // it pings a host behind the gateway. No random fault happens to it

	// Only the world has these.
	Client       string // the name of its family; "": 1.14
	Sockets      int    // of each address family; 0: three, as with port mapping
	LowBandwidth bool
	LAN          string // devices with the same one share a router
	Multicasts   bool   // it sends to all devices of the network, as for mDNS
	Phone        bool   // it has the foreign planet, and takes a new identity only every 10 s
	NoCache      bool   // its client forgets all peers when it stops
}

// DevicePlace returns a place with the last mile of a device.
func DevicePlace(x, y float64) *internet.Place { return &internet.Place{X: x, Y: y, Line: 6} }

var at = DevicePlace // for the tables below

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

// OfficePlans returns a file server and the desks that use it. They share a LAN, and meet by multicast.
func OfficePlans(desks int) (plans []DevicePlan) {
	if desks == 0 {
		return nil
	}
	plan := DevicePlan{Name: "files", NAT: internet.Ordinary, IPv4: at(9, 3), LAN: "office", Multicasts: true}
	plans = append(plans, plan)
	for i := range desks {
		plan.Name, plan.Pings = fmt.Sprint("desk", i+1), plans[0].Name
		plans = append(plans, plan)
	}
	return plans
}

// GatewayPlans returns a gateway and its users. All of them can get a direct path to it.
func GatewayPlans(users int) []DevicePlan {
	const gateway = "gateway"
	plans := []DevicePlan{{Name: gateway, NAT: internet.Ordinary, IPv4: at(3, 4), Gateway: true}}
	for i := range users {
		place := at(float64(i%13), float64(i%11))
		plans = append(plans, DevicePlan{Name: fmt.Sprint("user", i+1), NAT: internet.Ordinary, IPv4: place, Pings: gateway, User: true})
	}
	return plans
}
