package snapshot_test

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	home   = vl2.NetworkID(0x8056c2e21c000001)
	office = home + 1
	lab    = home + 2
)

func (c *cluster) create(id vl2.NetworkID, name string) {
	c.t.Helper()
	c.do(&fsm.Network{
		Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkAssign | network.NetworkRoutes | network.NetworkPools,
		To: network.Network{ID: id, Name: name, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/8")}}, Pools: []network.Pool{{First: netip.MustParseAddr("10.0.0.1"), Last: netip.MustParseAddr("10.255.255.254")}}},
	})
}

// devices applies the same change to many devices, beginning with the address first.
func (c *cluster) devices(id vl2.NetworkID, first, n int, set network.Fields, to network.Device) {
	c.t.Helper()
	for n > 0 {
		cs := make(network.DeviceChanges, min(n, network.MaxDeviceChanges))
		for i := range cs {
			to.Network, to.Address = id, vl1.Address(first+i)
			cs[i] = network.DeviceChange{Set: set, To: to}
		}
		c.do(fsm.Devices{DeviceChanges: cs})
		first, n = first+len(cs), n-len(cs)
	}
}

// TestCompareNetworks compares two archives whose networks and devices differ in every way.
func TestCompareNetworks(t *testing.T) {
	c := newClusterAt(t, "3", 0)
	in := network.Device{Authorized: true}
	c.create(home, "home")
	c.create(office, "office")
	c.devices(home, 1, 4, network.DeviceAuthorized, in)
	c.devices(office, 1, 3, network.DeviceAuthorized, in)
	old := c.archive(c.secrets, snapshot.Seal{})
	c.create(lab, "lab")
	c.do(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: office}})
	c.do(&fsm.Network{Set: network.NetworkMTU | network.NetworkRules, To: network.Network{ID: home, MTU: 1400, Rules: vl2.AppendRules(nil, vl2.AcceptAll())}})
	c.devices(home, 1, 1, network.DeviceName, network.Device{Name: "printer"})
	c.devices(home, 2, 1, network.DeviceAuthorized, network.Device{})
	c.devices(home, 7, 1, network.DeviceAuthorized, in)
	c.do(fsm.Devices{DeviceChanges: network.DeviceChanges{{Forget: true, To: network.Device{Network: home, Address: 3}}}})
	c.do(fsm.Asked{AskedDevices: network.AskedDevices{{Network: home, Device: vl1.Identity{Address: 99}}}}) // a waiting device does not count as a change
	next := c.archive(c.secrets, snapshot.Seal{})

	compare := func(a, b []byte, limit int) string {
		t.Helper()
		d, err := snapshot.Compare(open(t, a), open(t, b), func(*snapshot.PeerDiff) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(snapshot.CompareNetworks(d.Old.Networks, d.New.Networks, limit))
		if err != nil {
			t.Fatal(err)
		}
		return strings.NewReplacer("{", "\n{").Replace(string(text))
	}
	const want = `
{"networks":
{"created":1,"deleted":1,"changed":1,"unchanged":0,"listed":[
{"id":"8056c2e21c000001","name":"home","what":"changed","changes":[
{"what":"MTU","old":"2800","new":"1400"},
{"what":"rules","old":"5 entries","new":"1 entries"}]},
{"id":"8056c2e21c000002","name":"office","what":"deleted","changes":[
{"what":"authorized devices","old":"3","new":""}]},
{"id":"8056c2e21c000003","name":"lab","what":"created","changes":[
{"what":"authorized devices","old":"","new":"0"}]}]},"devices":
{"added":1,"removed":4,"changed":2,"unchanged":1,"authorized":1,"shut_out":5,"listed":[
{"network":"8056c2e21c000001","network_name":"home","address":"0000000001","name":"printer","what":"changed","changes":[
{"what":"name","old":"","new":"printer"}]},
{"network":"8056c2e21c000001","network_name":"home","address":"0000000002","name":"","what":"changed","changes":[
{"what":"state","old":"authorized","new":"shut out"}]},
{"network":"8056c2e21c000001","network_name":"home","address":"0000000003","name":"","what":"removed","changes":[
{"what":"state","old":"authorized","new":""}]},
{"network":"8056c2e21c000001","network_name":"home","address":"0000000007","name":"","what":"added","changes":[
{"what":"state","old":"","new":"authorized"},
{"what":"addresses","old":"","new":"10.0.0.8"}]}]}}`
	if diff := cmp.Diff(want, compare(old, next, 0)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got := compare(old, next, 1); !strings.Contains(got, `"truncated":true`) || strings.Count(got, `"id"`) != 1 || strings.Count(got, `"address"`) != 1 {
		t.Errorf("with a limit of 1:%s", got)
	}
	if got := compare(next, next, 0); strings.Contains(got, `"what"`) {
		t.Errorf("an archive differs from itself:%s", got)
	}
}

// TestCompareManyDevices: 100,000 devices in one network, of which some differ.
func TestCompareManyDevices(t *testing.T) {
	if testing.Short() {
		t.Skip("makes 100,000 devices")
	}
	c := newClusterAt(t, "3", 0)
	c.create(home, "home")
	c.devices(home, 1, 100_000, network.DeviceAuthorized, network.Device{Authorized: true})
	old := c.archive(c.secrets, snapshot.Seal{})
	c.devices(home, 500, 7, network.DeviceAuthorized, network.Device{})
	next := c.archive(c.secrets, snapshot.Seal{})
	began := time.Now()
	d, err := snapshot.Compare(open(t, old), open(t, next), func(*snapshot.PeerDiff) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	read := time.Since(began)
	n := snapshot.CompareNetworks(d.Old.Networks, d.New.Networks, 20)
	if n.Devices.ShutOut != 7 || n.Devices.Unchanged != 99_993 {
		t.Errorf("%+v", n.Devices)
	}
	t.Logf("read and verified in %s, compared in %s", read, time.Since(began)-read)
}

func TestCompareShowsTheEndOfAnAccess(t *testing.T) {
	c := newClusterAt(t, "4", 0)
	c.create(home, "home")
	until := time.Date(2100, 1, 2, 8, 0, 0, 0, time.UTC)
	c.devices(home, 1, 1, network.DeviceAuthorized|network.DeviceUntil, network.Device{Authorized: true, Until: until.UnixMilli()})
	old := c.archive(c.secrets, snapshot.Seal{})
	c.devices(home, 1, 1, network.DeviceUntil, network.Device{})
	next := c.archive(c.secrets, snapshot.Seal{})

	d, err := snapshot.Compare(open(t, old), open(t, next), func(*snapshot.PeerDiff) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	got := snapshot.CompareNetworks(d.Old.Networks, d.New.Networks, 0).Devices.Listed
	want := []admin.Difference{{What: "access until", Old: "2100-01-02 08:00:00 UTC"}}
	if len(got) != 1 || !cmp.Equal(got[0].Changes, want) {
		t.Errorf("got %+v, want one device with %+v", got, want)
	}
}
