package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func routesOfText(t *testing.T, text string) []vl2.Route {
	t.Helper()
	var routes []vl2.Route
	for _, item := range admin.SplitRoutes(text) {
		r, err := admin.ParseRoute(item)
		if err != nil {
			t.Fatal(err)
		}
		routes = append(routes, vl2.Route{Target: r.Target, Via: r.Via})
	}
	return routes
}

func TestNextRoutes(t *testing.T) {
	const a, b = " via 10.1.0.1", " via 10.1.0.2"
	for _, c := range []struct {
		name, held, wanted, next string
		takes                    time.Duration
	}{
		{"the same", "192.168.7.0/24" + a, "192.168.7.0/24" + a, "192.168.7.0/24" + a, 0},
		{"a further route", "192.168.7.0/24" + a, "192.168.7.0/24" + a + ", 0.0.0.0/0" + b, "192.168.7.0/24" + a + ", 0.0.0.0/0" + b, 0},
		{"another gateway", "192.168.7.0/24" + a, "192.168.7.0/24" + b, "", time.Second},
		{"a gateway at last", "192.168.7.0/24, 0.0.0.0/0" + a, "192.168.7.0/24" + b, "", 3 * time.Second},
		{"only what differs", "0.0.0.0/0" + a + ", 10.8.0.0/15" + a, "0.0.0.0/0" + a + ", 10.8.0.0/15" + b, "0.0.0.0/0" + a, time.Second},
	} {
		got := holding(routesOfText(t, c.held)).next(routesOfText(t, c.wanted))
		if want := routesOfText(t, c.next); !slices.Equal(got.routes, want) || got.interim != (c.next != c.wanted) || got.takes != c.takes {
			t.Errorf("%s: got %+v, want %v", c.name, got, want)
		}
	}
}

// routingClient keeps routes as clients do: a target that it has already keeps its gateway.
type routingClient struct {
	kernel   map[netip.Prefix]netip.Addr
	revision uint64
}

func (c *routingClient) configure(n *network.Network, d *routeState) {
	routes := n.Routes
	if d != noGateways {
		routes = d.routes
	}
	next := map[netip.Prefix]netip.Addr{}
	for _, r := range routes {
		next[r.Target] = r.Via
		if via, has := c.kernel[r.Target]; has {
			next[r.Target] = via
		}
	}
	c.kernel, c.revision = next, d.revision(n)
}

func withRandomRoutes(t *testing.T, rnd *rand.Rand, n *network.Network) *network.Network {
	t.Helper()
	next := &network.Network{ID: n.ID, Revision: n.Revision + 1, Routes: routesOfText(t, "10.1.0.0/16")}
	for _, target := range []string{"192.168.7.0/24", "192.168.7.0/25", "0.0.0.0/0"} {
		if gateway := rnd.IntN(4); gateway > 0 {
			next.Routes = append(next.Routes, routesOfText(t, fmt.Sprintf("%s via 10.1.0.%d", target, gateway))...)
		}
	}
	return next
}

func noEarlierRoutes() [][]vl2.Route { return nil }

type member struct {
	rerouter
	seen device
}

// push presumes nothing of a device whose routes are unknown.
func (m *member) push(n *network.Network) *routeState {
	stored := m.seen.routes.Load()
	return m.forPush(&m.seen, &knowledge{routes: stored, stored: stored}, &routePlan{direct: n.Routes})
}

// TestLostConfigurations changes routes while messages are lost, members restart, and the device moves between members. Once two requests
// were answered, its kernel has the routes of the network.
func TestLostConfigurations(t *testing.T) {
	for seed := range uint64(2000) {
		rnd := rand.New(rand.NewPCG(seed, 56))
		n, client, members := &network.Network{ID: 1}, &routingClient{}, []*member{{}, {}}
		home := 0
		var history []string
		arrives := func() bool { return rnd.IntN(3) > 0 }
		var push func()
		push = func() {
			m := members[home]
			d := m.push(n)
			if !arrives() {
				return
			}
			client.configure(n, d)
			if arrives() && m.confirm(&m.seen, n.ID, d.updateID(1)) {
				push()
			}
		}
		// The other member sees each change, too. Its push is lost, or it has no path.
		missElsewhere := func() {
			if m := members[1-home]; rnd.IntN(2) == 0 {
				m.push(n)
			} else {
				m.forget(&m.seen)
			}
		}
		ask := func(answered bool) {
			m := members[home]
			d := m.forAnswer(&m.seen, &vl2.Request{Revision: client.revision}, n, &routePlan{direct: n.Routes}, noEarlierRoutes)
			if answered {
				client.configure(n, d)
			}
		}
		for step := range 60 {
			switch event := rnd.IntN(9); {
			case event < 3 || step == 0:
				n = withRandomRoutes(t, rnd, n)
				history = append(history, fmt.Sprint(n.Routes))
				missElsewhere()
				push()
			case event == 3:
				home = 1 - home
				history = append(history, "moves")
			case event == 4:
				members[home] = &member{}
				history = append(history, "restart")
			case event == 6:
				history = append(history, "a push overtakes a request")
				m, late := members[home], &vl2.Request{Revision: client.revision}
				before := n
				n = withRandomRoutes(t, rnd, n)
				missElsewhere()
				push()
				n = &network.Network{ID: n.ID, Revision: n.Revision + 1, Routes: before.Routes}
				missElsewhere()
				client.configure(n, m.forAnswer(&m.seen, late, n, &routePlan{direct: n.Routes}, noEarlierRoutes))
			case event == 5:
				history = append(history, "asks or is pushed to")
				if ask(arrives()); arrives() {
					push()
				}
			default:
				ask(true)
				ask(true)
				want := map[netip.Prefix]netip.Addr{}
				for _, r := range n.Routes {
					want[r.Target] = r.Via
				}
				if !maps.Equal(client.kernel, want) {
					t.Fatalf("seed %d: the kernel has %v, want %v, after %q", seed, client.kernel, want, history)
				}
				history = append(history, "settled")
			}
		}
	}
}

func TestUpgradeLeavesRoutesAlone(t *testing.T) {
	n := &network.Network{ID: 1, Revision: 7, Routes: routesOfText(t, "0.0.0.0/0 via 10.1.0.1")}
	d := new(rerouter).forAnswer(new(device), &vl2.Request{Revision: 7}, n, &routePlan{direct: n.Routes}, noEarlierRoutes)
	if d.interim || d.pending {
		t.Errorf("a device with the configuration of an older version gets %+v", d)
	}
}

// TestRequestNamesOtherRoutes: after a restart, a device that lacks one route keeps the others.
func TestRequestNamesOtherRoutes(t *testing.T) {
	const exit, lan = "0.0.0.0/0 via 10.1.0.1", "192.168.7.0/24 via 10.1.0.2"
	n := &network.Network{ID: 1, Revision: 7, Routes: routesOfText(t, exit+", "+lan)}
	q := &vl2.Request{Revision: holding(routesOfText(t, exit)).revision(n)}
	if d := new(rerouter).forAnswer(new(device), q, n, &routePlan{direct: n.Routes}, noEarlierRoutes); d.interim {
		t.Errorf("the device gets an interim step with %v", d.routes)
	}
}

// TestRefusedDeviceKeepsItsRoutes: a device that is let in again has missed every switch since it was shut out.
func TestRefusedDeviceKeepsItsRoutes(t *testing.T) {
	n := &network.Network{ID: 1, Revision: 7, Routes: routesOfText(t, "0.0.0.0/0 via 10.1.0.1")}
	var m member
	m.forRefusal(&m.seen, &vl2.Request{Revision: holding(routesOfText(t, "0.0.0.0/0 via 10.1.0.2")).revision(n)})
	if m.seen.routes.Load() == nil || !m.push(n).interim {
		t.Error("the device gets the new gateway without an interim step")
	}
}
