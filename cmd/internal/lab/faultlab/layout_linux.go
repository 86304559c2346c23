package main

import "github.com/rootd/rootd/cmd/internal/lab/internet"

const (
	alice = "alice"
	bob   = "bob"

	// The island has its own planet: a foreign root, and a cluster at home that is its guest.
	foreign = "foreign"
	home    = "home"

	clientPort  = 9993
	clusterPort = 9995
	relayPort   = 443
)

// memberPlan describes a member. The first one of a cluster founds it.
type memberPlan struct {
	name, cluster string
	place         internet.Place
}

// Bob is about three times as far from most devices as Alice.
var memberPlans = []memberPlan{
	{"a1", alice, internet.Place{X: 0, Y: 0}},
	{"a2", alice, internet.Place{X: 12, Y: 0}},
	{"a3", alice, internet.Place{X: 6, Y: 10}},
	{"b1", bob, internet.Place{X: 36, Y: 0}},
	{"b2", bob, internet.Place{X: 36, Y: 12}},
	{"b3", bob, internet.Place{X: 44, Y: 6}},
	{"f1", foreign, internet.Place{X: 20, Y: 20}},
	{"h1", home, internet.Place{X: 5, Y: 25, Line: 4}},
}

// devicePlan describes a device and its router.
type devicePlan struct {
	name       string
	nat        internet.NAT
	ipv4, ipv6 *internet.Place // nil: it lacks the family
	pings      string          // the device that it pings
	names      bool            // it queries the DNS. Few do, because such traffic hides faults of a root
	relay      string          // its TCP relay
	onlyTCP    bool
	island     bool
	idle       bool // it has no traffic, and exists only in a calm run
	guest      bool // faults may shut it out
}

func at(x, y float64) *internet.Place { return &internet.Place{X: x, Y: y, Line: 6} }

// Neighbours in this list run different clients. Only ordinary1 and ordinary2 get a direct path without tricks.
var devicePlans = []devicePlan{
	{name: "strict1", nat: internet.Strict, ipv4: at(-2, -2), pings: "strict2", names: true},
	{name: "strict2", nat: internet.Strict, ipv4: at(13, -3), pings: "double"},
	{name: "ordinary1", nat: internet.Ordinary, ipv4: at(5, 13), pings: "ordinary2"},
	{name: "ordinary2", nat: internet.Ordinary, ipv4: at(37, -3), pings: "forgetful", relay: "a2"},
	{name: "double", nat: internet.Double, ipv4: at(6, 13), pings: "counting"},
	{name: "counting", nat: internet.Counting, ipv4: at(37, 15), pings: "dual2", names: true},
	// IPv6 is the faster family of dual1. The families of dual2 are nearest to different members.
	{name: "dual1", nat: internet.Strict, ipv4: at(12, -10), ipv6: at(12, -2), pings: "strict1"},
	{name: "dual2", nat: internet.Strict, ipv4: at(-2, 0), ipv6: at(6, 16), pings: "tcp"},
	{name: "forgetful", nat: internet.Forgetful, ipv4: at(-1, 3)},
	{name: "ipv6", ipv6: at(14, 1), pings: "double", names: true},
	{name: "tcp", nat: internet.Strict, ipv4: at(0, -3), pings: "strict2", relay: "a1", onlyTCP: true},
	{name: "guest", nat: internet.Strict, ipv4: at(7, 12), pings: "ordinary1", guest: true},
	{name: "idle1", nat: internet.Ordinary, ipv4: at(2, 2), idle: true},
	{name: "idle2", nat: internet.Strict, ipv4: at(10, 2), idle: true},
	{name: "untouched1", nat: internet.Ordinary, ipv4: at(0, 20), pings: "untouched2", names: true, island: true},
	{name: "untouched2", nat: internet.Strict, ipv4: at(10, 30), names: true, island: true},
}
