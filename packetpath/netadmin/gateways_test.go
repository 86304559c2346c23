package netadmin

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const gatewayFile = `name = "home"
routes = ["10.1.0.0/24", "192.168.7.0/24 through pi1 or pi2"]
rules = "tag role id 1 enum 1 staff; accept;"
[devices]
aa00000001 = {name = "pi1", authorized = true, addresses = ["10.1.0.1"]}
aa00000002 = {name = "pi2", authorized = true, addresses = ["10.1.0.2"]}
aa00000003 = {name = "laptop", authorized = true, addresses = ["10.1.0.3"], tags = ["role=staff"]}
aa00000004 = {name = "guest", authorized = true, addresses = ["10.1.0.4"]}
aa00000005 = {name = "old"}
`

func raiseLevel(t *testing.T, c *Service) {
	t.Helper()
	raise := &fsm.Set{Key: "feature_level", Value: strconv.Itoa(network.GatewaysLevel)}
	if _, err := c.log.Change(t.Context(), "finalize", raise); err != nil {
		t.Fatal(err)
	}
}

func withGateways(t *testing.T) (*Service, vl2.NetworkID) {
	t.Helper()
	c := newFileAPI(t)
	raiseLevel(t, c)
	return c, applied(t, c, gatewayFile, false).ID
}

// editRoutes removes and adds routes, as rootctl does.
func editRoutes(t *testing.T, c *Service, id vl2.NetworkID, remove, add string) (*admin.Network, error) {
	t.Helper()
	q := &admin.Change{ID: id, Add: new(admin.NetworkItems), Remove: new(admin.NetworkItems)}
	q.Mark(&q.Add, &q.Remove)
	for items, text := range map[*admin.NetworkItems]string{q.Add: add, q.Remove: remove} {
		var err error
		if items.Routes, items.GatewayRoutes, err = admin.ParseRoutes(admin.SplitRoutes(text)...); err != nil {
			t.Fatal(err)
		}
	}
	return c.ChangeNetwork(t.Context(), q)
}

func TestEditGatewayRoutes(t *testing.T) {
	const lan, both = "192.168.7.0/24", "192.168.7.0/24 through pi1 or pi2"
	for _, e := range []struct{ remove, add, want, says string }{
		{"", lan + " through PI1", both, ""},
		{"", lan + " through 10.1.0.3", both + " or laptop", ""},
		{"", lan + " through pi2 else pi1", lan + " through pi2 else pi1", ""},
		{lan + " through pi1", "", lan + " through pi2", ""},
		{lan + " through pi1", lan + " through aa00000001", lan + " through pi2 or pi1", ""},
		{lan, "", "", ""},
		{both, "", "", "devices lose the route to " + both},
		{lan + " through guest", "", both, "has no route"},
		{"", lan + " through guest for staff", both + "; " + lan + " through guest for staff", "(guest): aa00000003 (laptop)"},
		{"", "internet through pi1", both + "; 0.0.0.0/0 through pi1", "allowDefault=1"},
		{"", lan + " through old", both + " or old", "(old), which is not authorized"},
		{"", "fd07::/64 through pi1", both + "; fd07::/64 through pi1", "has no IPv6 address"},
		{"", "10.1.0.0/25 through pi1", both + "; 10.1.0.0/25 through pi1", "overlaps the subnet"},
		{"", lan + " via 10.1.0.4", lan + " via 10.1.0.4; " + both, "devices ignore route " + both},
		{"", "10.9.0.0/16 through pi1 for stuff", both + "; 10.9.0.0/16 through pi1 for stuff", "no device or value of a tag is called so"},
		{"", lan + " through staff", both + " or laptop", ""},
		{"", "10.9.0.0/16 through pi1 else role=staff", both + "; 10.9.0.0/16 through pi1 else laptop", ""},
		{"", lan + " through pi3", "!", "no device has the name or address pi3"},
		{"", "10.9.0.0/16 through pi1 or pi1", "!", "named twice"},
	} {
		c, id := withGateways(t)
		n, err := editRoutes(t, c, id, e.remove, e.add)
		got, said := "!", fmt.Sprint(err)
		if err == nil {
			got, said = strings.Join(n.RouteTexts()[1:], "; "), strings.Join(n.Warnings, "\n")
		}
		if got != e.want || !strings.Contains(said, e.says) || e.says == "" && said != "" {
			t.Errorf("-%s +%s: got %q with %q; want %q with %q", e.remove, e.add, got, said, e.want, e.says)
		}
	}
}

// TestPreviewOfInterruptedRoutes: a change that makes devices remove a route and add it again says so, and a switch of gateways does not.
func TestPreviewOfInterruptedRoutes(t *testing.T) {
	const lan, plain = "192.168.7.0/24", "10.9.0.0/16"
	for _, e := range []struct {
		remove, add string
		interrupted []string
	}{
		{"", lan + " through pi2 else pi1", nil},
		{plain, plain + " via 10.1.0.2", []string{plain}},
		{plain, plain + " through pi1", []string{plain}},
		{"10.1.0.0/24", "10.2.0.0/24", []string{lan}},
	} {
		c, id := withGateways(t)
		raise := &fsm.Set{Key: "feature_level", Value: strconv.Itoa(gateway.RedirectLevel)}
		if _, err := c.log.Change(t.Context(), "finalize", raise); err != nil {
			t.Fatal(err)
		}
		if _, err := editRoutes(t, c, id, "", plain+" via 10.1.0.1"); err != nil {
			t.Fatal(err)
		}
		n, err := editRoutes(t, c, id, e.remove, e.add)
		if err != nil {
			t.Fatal(err)
		}
		for _, target := range []string{lan, plain} {
			if isSaid := strings.Contains(strings.Join(n.Warnings, "\n"), target+" directly"); isSaid != slices.Contains(e.interrupted, target) {
				t.Errorf("-%s +%s: about %s: %q", e.remove, e.add, target, n.Warnings)
			}
		}
	}
}

func routesAt(c *Service, id vl2.NetworkID, a vl1.Address) string {
	state := c.view.State()
	n, _ := state.Networks.Network(id)
	nowhere := func(vl1.Address) gateway.Site { return gateway.Site{} }
	chooser := &gateway.Chooser{Networks: state.Networks, Health: c.health.Of(state), Level: state.Feature(), SiteOf: nowhere}
	routes, _ := chooser.Routes(n, state.Networks.DeviceOrEmpty(id, a))
	return strings.Join(each(routes[1:], func(r vl2.Route) string { return fmt.Sprint(r.Target, " ", r.Via) }), ", ")
}

func TestWhoGetsARoute(t *testing.T) {
	c, id := withGateways(t)
	if _, err := editRoutes(t, c, id, "", "internet through pi1; internet through pi2 for staff; 10.9.0.0/16 through old"); err != nil {
		t.Fatal(err)
	}
	for a, want := range map[vl1.Address]string{
		0xaa00000001: "",
		0xaa00000002: "",
		0xaa00000003: "0.0.0.0/0 10.1.0.2, 192.168.7.0/24 10.1.0.1",
		0xaa00000004: "192.168.7.0/24 10.1.0.1, 0.0.0.0/0 10.1.0.1",
	} {
		if got := routesAt(c, id, a); got != want {
			t.Errorf("device %s has %q, want %q", a, got, want)
		}
	}
	shutOut := &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{deviceChange(t, 0xaa00000001, "authorized=false")}}
	if _, err := c.ChangeDevices(t.Context(), shutOut); err != nil {
		t.Fatal(err)
	}
	if got := routesAt(c, id, 0xaa00000004); got != "192.168.7.0/24 10.1.0.2" {
		t.Errorf("after pi1 was shut out, the guest has %q", got)
	}
}

func TestGatewaysInFiles(t *testing.T) {
	c, id := withGateways(t)
	file := exported(t, c, id)
	wantParts(t, file, `"192.168.7.0/24 through pi1 or pi2"`)
	if a := applied(t, c, file, true); len(a.Differences) > 0 {
		t.Errorf("its own export changes a network: %+v", a.Differences)
	}

	rename := admin.DeviceChange{Address: 0xaa00000001, Set: []string{"name"}, Name: "this or that"}
	if _, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{rename}}); err != nil {
		t.Fatal(err)
	}
	wantParts(t, exported(t, c, id), `"192.168.7.0/24 through aa00000001 or pi2"`)

	applied(t, c, gatewayFile, false)
	applied(t, c, strings.NewReplacer(`name = "pi1"`, `name = "guest"`, `name = "guest"`, `name = "pi1"`).Replace(gatewayFile), false)
	if got := routesAt(c, id, 0xaa00000003); got != "192.168.7.0/24 10.1.0.4" {
		t.Errorf("the file has given the name pi1 to another device, and the laptop has %q", got)
	}

	_, err := c.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(strings.Replace(gatewayFile, "or pi2", "or pi3", 1))})
	wantParts(t, fmt.Sprint(err), "route 192.168.7.0/24 through pi1 or pi3: no device has the name or address pi3")
}

func TestFrontEndKeepsGatewayRoutes(t *testing.T) {
	c, id := withGateways(t)
	n, err := NewFrontEnds(c, nil).ChangeNetwork(t.Context(), networkChange(t, id, "routes=10.1.0.0/24, 10.9.0.0/16 via 10.1.0.4"))
	if err != nil || len(n.GatewayRoutes) != 1 {
		t.Errorf("got %+v, %v", n, err)
	}
}

func TestGatewaysNeedTheirLevel(t *testing.T) {
	c := newFileAPI(t)
	_, err := c.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(gatewayFile)})
	wantParts(t, fmt.Sprint(err), "needs 5, the cluster uses 4")
}

func TestRouteNamesItsProbe(t *testing.T) {
	c, id := withGateways(t)
	const route = "192.168.7.0/24 through pi1 or pi2 probe 192.168.7.50"
	if _, err := editRoutes(t, c, id, "", route); err == nil {
		t.Error("a probe is accepted although older members cannot read it")
	}
	raise := &fsm.Set{Key: "feature_level", Value: strconv.Itoa(network.NextHopLevel)}
	if _, err := c.log.Change(t.Context(), "finalize", raise); err != nil {
		t.Fatal(err)
	}
	if n, _ := c.view.State().Networks.Network(id); !n.NextHop(n.GatewayRoutes[0].Target).IsValid() {
		t.Error("a route from before the upgrade has no next hop")
	}
	if n, err := editRoutes(t, c, id, "", route); err != nil || n.GatewayRoutes[0].String() != route {
		t.Errorf("got %+v, %v", n, err)
	}
	if _, err := editRoutes(t, c, id, "", "192.168.7.0/24 through pi1 probe 192.168.8.50"); err == nil {
		t.Error("a probe outside of the range is accepted")
	}
}

func TestDefaultRouteKeepsItsLastGateway(t *testing.T) {
	all := []vl1.Address{0xaa00000001, 0xaa00000002}
	n := &network.Network{GatewayRoutes: []network.GatewayRoute{{Target: admin.Internet, Through: all}}}
	for gone, want := range map[int]int{1: 1, 2: 2} {
		routes := WithoutGateways(n, all[:gone], []netip.Prefix{admin.Internet}).(*fsm.Network).To.GatewayRoutes
		if len(routes) != 1 || len(routes[0].Through) != want {
			t.Errorf("without %d gateways: %+v", gone, routes)
		}
	}
}

// TestExactNameGoesBeforeAGateway: an exported file must not make another device the gateway, because that has a similar name.
func TestExactNameGoesBeforeAGateway(t *testing.T) {
	n := &network.Network{GatewayRoutes: []network.GatewayRoute{{Through: []vl1.Address{1}}}}
	for _, c := range []struct {
		gateway, other string
		want           vl1.Address
	}{{"pi", "pi", 1}, {"PI", "Pi", 1}, {"pi\u00a0", "pi", 2}, {"Pi", "pi", 2}} {
		devices := []*network.Device{{Address: 1, Name: c.gateway}, {Address: 2, Name: c.other}}
		if got, err := findGateway(n, slices.Values(devices), "pi"); got != c.want || err != nil {
			t.Errorf("the gateway is called %q, and another device %q: got %s, %v", c.gateway, c.other, got, err)
		}
	}
}
