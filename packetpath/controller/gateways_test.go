package controller

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestBestGateway(t *testing.T) {
	in := func(state gatewayState, seconds int64) candidate {
		return candidate{gatewayHealth: gatewayHealth{State: state, Since: seconds * 1000}}
	}
	up := in(gatewayUp, 0)
	at := func(c candidate, km float64) candidate { c.km, c.isPlaced = km, true; return c }
	spare := func(c candidate) candidate { c.isSpare = true; return c }
	for _, c := range []struct {
		name          string
		first, second candidate
		want          int
	}{
		{"equals", up, up, 0},
		{"the first is down", in(gatewayDown, 0), up, 1},
		{"the first is just back", in(gatewayBack, 0), up, 1},
		{"the first was never heard", in(gatewayUnknown, 0), in(gatewayBack, 0), 1},
		{"never heard goes before down", in(gatewayDown, 0), in(gatewayUnknown, 0), 1},
		{"the second is nearer", at(up, 900), at(up, 300), 1},
		{"the second is hardly nearer", at(up, 350), at(up, 300), 0},
		{"the place of the first is unknown", up, at(up, 0), 0},
		{"the nearer one is down", at(up, 900), at(in(gatewayDown, 0), 0), 0},
		{"a spare is nearer", at(up, 900), spare(at(up, 0)), 0},
		{"only the spare is up", in(gatewayBack, 0), spare(up), 1},
		{"both were lost together", in(gatewayDown, 0), in(gatewayDown, 30), 0},
		{"the second worked longer", in(gatewayDown, 0), spare(in(gatewayDown, 3600)), 1},
		{"both are back together", in(gatewayBack, 3), in(gatewayBack, 0), 0},
		{"the second is back for longer", in(gatewayBack, 20), in(gatewayBack, 0), 1},
	} {
		if all := []candidate{c.first, c.second}; best(all) != &all[c.want] {
			t.Errorf("%s: gateway %d is not chosen", c.name, c.want)
		}
	}
}

func TestProbationGrows(t *testing.T) {
	var now int64
	h := gatewayHealth{}.afterSign(now)
	probation := func(upFor time.Duration) time.Duration {
		now += upFor.Milliseconds()
		began := now
		for h = h.afterFailure(now).afterSign(now); h.State != gatewayUp; h = h.afterSign(now) {
			now += 1000
		}
		return time.Duration(now-began) * time.Millisecond
	}
	for _, minutes := range []int{1, 2, 4, 8, 16, 32, 32} {
		if got := probation(time.Minute); got != time.Duration(minutes)*time.Minute {
			t.Errorf("got a probation of %v, want %d minutes", got, minutes)
		}
	}
	if got := probation(time.Hour); got != time.Minute {
		t.Errorf("after a good hour, the probation is %v", got)
	}
}

func TestMotions(t *testing.T) {
	now := time.Now()
	fresh, before := now.Add(-time.Second), now.Add(-time.Minute)
	for _, c := range []struct {
		name      string
		seen      probed
		state     gatewayState
		sign      time.Time
		want      gatewayState
		suspicion suspicion
	}{
		{"all is well", probed{hasPath: true}, gatewayUp, fresh, gatewayUp, notSuspected},
		{"a new one shows itself", probed{}, gatewayUnknown, fresh, gatewayUp, notSuspected},
		{"one probe is left", probed{hasPath: true, missed: missedProbes - 1}, gatewayUp, before, gatewayUp, notSuspected},
		{"it is silent", probed{hasPath: true, missed: missedProbes}, gatewayBack, before, gatewayDown, silent},
		{"the leader has no path", probed{missed: missedProbes}, gatewayUnknown, before, gatewayDown, unseen},
		{"it ignores calls", probed{calls: missedCalls + 1}, gatewayUp, before, gatewayDown, left},
		{"it shows itself again", probed{changed: before}, gatewayDown, fresh, gatewayBack, notSuspected},
		{"its last sign is from before", probed{changed: now}, gatewayDown, fresh, gatewayDown, notSuspected},
	} {
		c.seen.health.State = c.state
		m, moves := c.seen.motion(deviceKey{}, c.sign, now, 1)
		if m.to.State != c.want || m.suspicion != c.suspicion || moves != (c.want != c.state) {
			t.Errorf("%s: got %+v, %t", c.name, m, moves)
		}
	}
}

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

func raiseLevel(t *testing.T, c *Controller) {
	t.Helper()
	raise := &fsm.Set{Key: "feature_level", Value: strconv.Itoa(network.GatewaysLevel)}
	if _, err := c.log.Change(t.Context(), "finalize", raise); err != nil {
		t.Fatal(err)
	}
}

func withGateways(t *testing.T) (*Controller, vl2.NetworkID) {
	t.Helper()
	c := newFileAPI(t)
	raiseLevel(t, c)
	return c, applied(t, c, gatewayFile, false).ID
}

// editRoutes removes and adds routes, as rootctl does.
func editRoutes(t *testing.T, c *Controller, id vl2.NetworkID, remove, add string) (*admin.Network, error) {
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
		{"", lan + " through guest for staff", both + "; " + lan + " through guest for staff", ""},
		{"", "internet through pi1", both + "; 0.0.0.0/0 through pi1", "allowDefault=1"},
		{"", lan + " through old", both + " or old", "(old), which is not authorized"},
		{"", "fd07::/64 through pi1", both + "; fd07::/64 through pi1", "has no IPv6 address"},
		{"", "10.1.0.0/25 through pi1", both + "; 10.1.0.0/25 through pi1", "overlaps the subnet"},
		{"", lan + " via 10.1.0.4", lan + " via 10.1.0.4; " + both, "devices ignore route " + both},
		{"", "10.9.0.0/16 through pi1 for stuff", both + "; 10.9.0.0/16 through pi1 for stuff", "no device or value of a tag is called so"},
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

func routesAt(c *Controller, id vl2.NetworkID, a vl1.Address) string {
	state := c.view.State()
	n, _ := state.Networks.Network(id)
	routes, _ := c.routesOf(state, n, storedDevice(state.Networks, id, a))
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

	rename := admin.DeviceChange{Address: 0xaa00000001, Set: []string{"name"}, DeviceSettings: admin.DeviceSettings{Name: "this or that"}}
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

func TestInLAN(t *testing.T) {
	c, _ := newAdminAPI(t)
	const device = 1
	office, lan := whereabouts{v4: netip.MustParseAddr("192.0.2.1")}, netip.MustParsePrefix("192.168.7.0/24")
	tell := func(ip string) vl1.Packet {
		p := vl1.NewPacket(make([]byte, 0, 100), 1, 2, device, vl1.VerbPushDirectPaths)
		p = vl1.AppendPushDirectPaths(p, vl1.DirectPath{Endpoint: netip.MustParseAddrPort(ip + ":9993")})
		if c.Addressed(device, p); len(c.addressLists) > 0 {
			c.lans.take(new(<-c.addressLists))
		}
		return p
	}
	if tell("192.168.7.20"); c.lans.isIn(device, office, lan) {
		t.Error("the addresses of a device that is not at the site count")
	}
	c.lans.expect(deviceKey{1, device}, office)
	if tell("192.168.8.20"); c.lans.isIn(device, office, lan) {
		t.Error("a device in the guest network counts as in the LAN")
	}
	p := tell("192.168.7.20")
	if !c.lans.isIn(device, office, lan) || c.lans.isIn(device, whereabouts{v4: netip.MustParseAddr("192.0.2.2")}, lan) {
		t.Error("the device must be in the LAN, but only while it is at the site")
	}
	if allocations := testing.AllocsPerRun(10, func() { c.Addressed(device, p) }); allocations > 0 {
		t.Errorf("the packet path allocates %v times", allocations)
	}
	if gone := c.lans.changed(c.view.State(), time.Now()); len(gone) != 1 || c.lans.isIn(device, office, lan) {
		t.Errorf("the log does not have the device at the site, and it gets these configurations: %v", gone)
	}
}
