package netadmin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestPoolsFollowRoutes: devices still get addresses after a network has moved to another subnet.
func TestPoolsFollowRoutes(t *testing.T) {
	_, l := logtest.New(t)
	c := newService(t, l)
	q, err := admin.NewNetwork("home", "10.1.0.0/16", false, nil)
	if err != nil {
		t.Fatal(err)
	}
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []struct{ routes, pools, want string }{
		{"10.1.0.0/24", "", "10.1.0.0-10.1.255.255"},
		{"10.2.0.0/24,10.3.0.0/24", "", "10.2.0.0-10.2.0.255"},
		{"192.168.0.0/24 via 10.2.0.1", "", "10.2.0.0-10.2.0.255"},
		{"10.4.0.0/24", "10.9.0.1-10.9.0.2", "10.9.0.1-10.9.0.2"},
		{"", "", "10.9.0.1-10.9.0.2"},
	} {
		change := &admin.Change{ID: n.ID, Set: []string{"routes"}}
		for text := range strings.SplitSeq(s.routes, ",") {
			if r, err := admin.ParseRoute(text); err == nil {
				change.Routes = append(change.Routes, r)
			}
		}
		if p, err := admin.ParsePool(s.pools); err == nil {
			change.Set, change.Pools = append(change.Set, "pools"), []admin.AddressPool{p}
		}
		if n, err = c.ChangeNetwork(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		if len(n.Pools) != 1 || n.Pools[0].String() != s.want {
			t.Errorf("routes %s, pools %s: %v, want %s", s.routes, s.pools, n.Pools, s.want)
		}
	}
	f := &FrontEnds{Service: c}
	n, err = f.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: []string{"routes"}, Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.5.0.0/24")}}})
	if err != nil || n.Pools[0].String() != "10.9.0.1-10.9.0.2" {
		t.Errorf("a front end changed the routes: %v, %v", n, err)
	}
}

// TestAdoptedDevicesWait: a device that waited at another controller also waits here. Its key is imported, so its configuration is pushed as
// soon as it is authorized. It may still be sending its requests to the old controller.
func TestAdoptedDevicesWait(t *testing.T) {
	machine, l := logtest.New(t)
	self := logtest.Identity(t)
	c := newService(t, l)
	device := vl1.Identity{Address: 0x1122334455, Key: self.Key}
	n := admin.Adopted{
		ID:      vl2.MakeNetworkID(self.Address, 1),
		Devices: []admin.DeviceChange{{Address: device.Address, Identity: device.String(), Waiting: true}},
	}
	if err := n.Create(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if d, ok := machine.View().State().Networks.Device(n.ID, device.Address); !ok || !d.Pending() || !d.HasKey || d.Key != device.Key {
		t.Errorf("%+v", d)
	}
	n.Devices[0].Identity = ""
	if _, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: n.ID, Devices: n.Devices}); err == nil {
		t.Error("a device without an identity waits")
	}
}
