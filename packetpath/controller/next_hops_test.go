package controller

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// exitUser is a device with a route to an exit node, and the member that serves it.
type exitUser struct {
	network *network.Network
	client  routingClient
	member  *member
	hops    []gateway.Hop
	logged  *hopUser
	exit    netip.Addr  // the chosen gateway, or the dead end
	others  []vl2.Route // via addresses
	lost    int         // how often the default route has gone
}

func newExitUser() *exitUser {
	n := &network.Network{ID: 1, Revision: 1, GatewayRoutes: []network.GatewayRoute{{Target: admin.Internet, Through: []vl1.Address{1, 2}}}}
	return &exitUser{network: n, member: &member{}, exit: netip.MustParseAddr("10.1.0.1")}
}

var exitHop, exitDeadEnd = netip.MustParseAddr("10.1.0.200"), netip.MustParseAddr("10.1.0.201")

func (u *exitUser) finalize() {
	u.network.Hops = []network.Hop{{Address: exitDeadEnd}, {Target: admin.Internet, Address: exitHop}}
	u.hops = gateway.Hops(u.network, network.NextHopLevel)
}

func (u *exitUser) plan() *routePlan {
	exit := vl2.Route{Target: admin.Internet, Via: u.exit}
	if u.exit == exitDeadEnd {
		exit = gateway.DeadEnd(u.network, &network.Device{}, admin.Internet)
	}
	return &routePlan{direct: append(slices.Clone(u.others), exit), network: u.network, hops: u.hops, logged: u.logged}
}

func (u *exitUser) deliver(plan *routePlan, sent *routeState, arrives bool) {
	u.logged = plan.userAfter(sent)
	if !arrives {
		return
	}
	had := u.via().IsValid()
	u.client.configure(u.network, sent)
	if had && !u.via().IsValid() {
		u.lost++
	}
}

func (u *exitUser) ask(arrives bool) {
	plan, q := u.plan(), &vl2.Request{Revision: u.client.revision}
	u.deliver(plan, u.member.forAnswer(&u.member.seen, q, u.network, plan, noEarlierRoutes), arrives)
}

func (u *exitUser) push(arrives bool) {
	plan, stored := u.plan(), u.member.seen.routes.Load()
	u.deliver(plan, u.member.forPush(&u.member.seen, &knowledge{routes: stored, stored: stored}, plan), arrives)
}

func (u *exitUser) via() netip.Addr { return u.client.kernel[admin.Internet] }

// TestNextHopNeverGoes: whatever changes, is lost or is forgotten, a device that has a next hop keeps its default route.
func TestNextHopNeverGoes(t *testing.T) {
	for seed := range uint64(300) {
		rnd, u := rand.New(rand.NewPCG(seed, 72)), newExitUser()
		u.finalize()
		u.ask(true)
		for step := range 60 {
			switch rnd.IntN(6) {
			case 0:
				u.exit = netip.AddrFrom4([4]byte{10, 1, 0, byte(1 + rnd.IntN(2))})
			case 1:
				u.exit = exitDeadEnd
			case 2:
				isDefault := func(r vl2.Route) bool { return r.Target.Bits() == 0 }
				u.others = slices.DeleteFunc(withRandomRoutes(t, rnd, u.network).Routes, isDefault)
			case 3:
				u.member = &member{}
			case 4:
				u.ask(rnd.IntN(3) > 0)
			case 5:
				u.push(rnd.IntN(3) > 0)
			}
			if u.via() != exitHop || !u.client.kernel[allIPv6].IsLinkLocalUnicast() {
				t.Fatalf("seed %d, step %d: the device has %v", seed, step, u.client.kernel)
			}
		}
	}
}

// TestDirectRouteStaysUntilItsGatewayChanges follows a device that got its route before the upgrade was finalized.
func TestDirectRouteStaysUntilItsGatewayChanges(t *testing.T) {
	u := newExitUser()
	first, hop := u.exit, exitHop
	for _, c := range []struct {
		name   string
		change func()
		via    netip.Addr
		lost   int
	}{
		{"before the upgrade", func() {}, first, 0},
		{"finalized, at a new member", func() { u.finalize(); u.member = &member{} }, first, 0},
		{"at another member", func() { u.member = &member{} }, first, 0},
		{"without a gateway", func() { u.exit = exitDeadEnd }, first, 0},
		{"the gateway is back", func() { u.exit = first }, first, 0},
		{"without a gateway, at another member", func() { u.exit, u.member = exitDeadEnd, &member{} }, first, 0},
		{"the first switch", func() { u.exit = first.Next() }, hop, 1},
		{"the second switch", func() { u.exit = first }, hop, 1},
	} {
		c.change()
		u.ask(true)
		u.ask(true)
		if u.via() != c.via || u.lost != c.lost {
			t.Fatalf("%s: via %s, lost %d times; want %s, %d", c.name, u.via(), u.lost, c.via, c.lost)
		}
	}
}

// TestHopRulesPassOnlyTheRoot: in a network that drops everything, ARP passes between a device and the root, and nothing else.
func TestHopRulesPassOnlyTheRoot(t *testing.T) {
	const device, other, root = 7, 8, 9
	u := newExitUser()
	u.finalize()
	additions := hopConfigOf(u.network, network.NextHopLevel, &recipient{id: vl1.Identity{Address: device}}, root)
	rules := append(additions.rulesBefore(nil), dropFrame)
	for _, c := range []struct {
		frame vl2.Frame
		want  vl2.RuleType
	}{
		{vl2.Frame{From: root, To: device, EtherType: etherARP}, vl2.ActionAccept},
		{vl2.Frame{From: device, To: root, EtherType: etherARP}, vl2.ActionAccept},
		{vl2.Frame{From: other, To: device, EtherType: etherARP}, vl2.ActionDrop},
		{vl2.Frame{From: root, To: device, EtherType: 0x0800}, vl2.ActionDrop},
	} {
		if got := vl2.Evaluate(rules, &c.frame, c.frame.To == device).Action; got != c.want {
			t.Errorf("%+v: action %d, want %d", c.frame, got, c.want)
		}
	}
	full := vl2.AppendRules(nil, make([]vl2.Rule, vl2.MaxRules))
	if len(additions.rulesBefore(full)) > 0 {
		t.Error("the additions make more rules than a client takes")
	}
}
