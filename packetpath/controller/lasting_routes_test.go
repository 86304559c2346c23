package controller

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl2"
)

// lastingUser is an [exitUser] at [gateway.RedirectLevel], which moves between members that keep what they know of it.
type lastingUser struct {
	*exitUser
	members [3]member
	isFresh bool // its member has sent it the last configuration a moment ago
}

// newLastingUser returns a user that has got a direct route below that level, and has asked each member.
func newLastingUser() *lastingUser {
	u := &lastingUser{exitUser: newExitUser()}
	for i := range u.members {
		u.member = &u.members[i]
		u.exitUser.ask(true)
	}
	u.finalize()
	return u
}

func (u *lastingUser) plan() *routePlan {
	plan := u.exitUser.plan()
	plan.isLasting, plan.wasJustConfigured = true, u.isFresh
	plan.mayBeIn = func(netip.Prefix) bool { return true }
	return plan
}

func (u *lastingUser) ask(arrives bool) {
	plan, q := u.plan(), &vl2.Request{Revision: u.client.revision}
	u.send(plan, u.member.forAnswer(&u.member.seen, q, u.network, plan, nil), arrives)
}

// push reports whether the member waits for a request instead.
func (u *lastingUser) push(arrives bool) (waits bool) {
	plan := u.plan()
	held := plan.knowledgeOf(&u.member.seen, true, 1, 1)
	if !held.awaitsRequest {
		u.send(plan, u.member.forPush(&u.member.seen, held, plan), arrives)
	}
	return held.awaitsRequest
}

// send delivers a configuration, and the one that follows an interim step.
func (u *lastingUser) send(plan *routePlan, sent *routeState, arrives bool) {
	u.deliver(plan, sent, arrives)
	u.isFresh = true
	if arrives && u.member.confirm(&u.member.seen, u.network.ID, sent.updateID(1)) {
		u.push(true)
	}
}

// TestLastingRoutesStay: after the one step of the migration, nothing but an operator's change of its via takes a route from a device.
func TestLastingRoutesStay(t *testing.T) {
	plain := netip.MustParsePrefix("10.9.0.0/16")
	for seed := range uint64(300) {
		rnd, u := rand.New(rand.NewPCG(seed, 102)), newLastingUser()
		u.ask(true)
		for range 60 {
			switch rnd.IntN(8) {
			case 0:
				u.exit = []netip.Addr{netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("10.1.0.2"), exitDeadEnd}[rnd.IntN(3)]
			case 1:
				u.others = []vl2.Route{{Target: plain, Via: netip.AddrFrom4([4]byte{10, 1, 0, byte(1 + rnd.IntN(3))})}}
				u.network.Revision++
				for i := range u.members {
					if m := &u.members[i]; m != u.member { // it cannot tell the device
						m.forget(&m.seen)
					}
				}
			case 2:
				u.member, u.isFresh = &u.members[rnd.IntN(len(u.members))], false
			case 3: // a restart
				*u.member, u.isFresh = member{}, false
			case 4, 5:
				u.ask(rnd.IntN(3) > 0)
			default:
				u.push(rnd.IntN(3) > 0)
			}
		}
		u.ask(true)
		if u.lost != 1 || u.via() != exitHop {
			t.Fatalf("seed %d: the default route has gone %d times, and leads to %s", seed, u.lost, u.via())
		}
		if len(u.others) > 0 && u.client.kernel[plain] != u.others[0].Via {
			t.Fatalf("seed %d: the device has %v, want %v", seed, u.client.kernel, u.others)
		}
		if via, want := u.client.kernel[allIPv6], u.network.NextHop(allIPv6); via != want {
			t.Fatalf("seed %d: IPv6 goes via %s, want %s", seed, via, want)
		}
	}
}

func TestUnsureMemberWaitsForTheRequest(t *testing.T) {
	u := newLastingUser()
	u.member = &member{}
	if !u.push(true) || u.lost != 0 {
		t.Error("a member has pushed to a device of which the log has no record")
	}
	u.ask(true)
	u.member, u.isFresh = &member{}, false
	if u.push(true) || u.lost != 1 {
		t.Errorf("a member waits although the log has the routes, or removes them: %d removals", u.lost)
	}
}

func TestFormsOfLastingRoutes(t *testing.T) {
	u := newLastingUser()
	lan4, lan6 := routesOfText(t, "192.168.7.0/24 via 10.1.0.1"), routesOfText(t, "fd07::/64 via fd01::1")
	u.network.Hops = append(u.network.Hops, network.Hop{Target: lan4[0].Target, Address: exitHop})
	u.hops = append(u.hops, gateway.Hop{Target: lan4[0].Target}, gateway.Hop{Target: lan6[0].Target})
	hop4, linkLocal := []vl2.Route{u.plan().viaHop(lan4[0].Target)}, []vl2.Route{u.plan().viaHop(lan6[0].Target)}
	hop := nexthop.Routable(u.network.ID, lan6[0].Target)
	routable := []vl2.Route{{Target: lan6[0].Target, Via: hop, Flags: gateway.FlagNextHop}, {Target: nexthop.SubnetOf(hop)}}
	askedAs := func(system string) software {
		return software{removal: gateway.RemovalOn(system), hopSupport: hopSupportOf(system)}
	}
	old, linux, mac, notAsked := askedAs(""), askedAs("linux/x86_64"), askedAs("macos/arm64"), software{}
	for _, c := range []struct {
		name               string
		software           software
		logged             ipv6Hop
		held, direct, want []vl2.Route
	}{
		{"an old client", old, "", lan4, lan4, hop4},
		{"a Mac that may be in the LAN", mac, "", lan4, lan4, lan4},
		{"Linux in IPv6", linux, "", lan6, lan6, linkLocal},
		{"a Mac in IPv6", mac, "", nil, lan6, routable},
		{"a Mac keeps its route in the LAN", mac, "", routable, routable[:1], routable},
		{"an old client in IPv6", old, "", nil, lan6, lan6},
		{"a Mac at a new member", notAsked, "", routable, lan6, routable},
		{"Linux at a new member", notAsked, "", linkLocal, lan6, linkLocal},
		{"an old client at a new member", notAsked, "", lan6, lan6, lan6},
		{"a new route for a Mac at a new member", notAsked, routableHop, nil, lan6, routable},
		{"a new route for Linux at a new member", notAsked, linkLocalHop, nil, lan6, linkLocal},
		{"a new route for an old client at a new member", notAsked, noIPv6Hop, nil, lan6, lan6},
		{"a Mac whose client was old", mac, noIPv6Hop, nil, lan6, routable},
		{"an old client that was newer", old, linkLocalHop, nil, lan6, lan6},
	} {
		plan := u.plan()
		plan.removal, plan.ipv6Hop = c.software.removal, ipv6HopOf(c.software, &hopUser{IPv6Hop: c.logged})
		if got := plan.lastingRoutes(c.direct, holding(c.held)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestLimitOfHopUsers(t *testing.T) {
	user := func(key, value string) record.Record {
		return record.Record{Collection: record.HopUsers, Network: 1, Key: key, Value: value}
	}
	stored := new(record.Set).With(user("a", "{}"))
	got := withinLimit(stored, []record.Record{user("b", "{}"), user("c", "{}"), user("a", "{ }"), user("d", "")}, 2)
	if len(got) != 3 || slices.ContainsFunc(got, func(r record.Record) bool { return r.Key == "c" }) {
		t.Errorf("got %v", got)
	}
}
