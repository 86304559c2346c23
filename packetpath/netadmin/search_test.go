package netadmin

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const searchedHome, searchedOffice = vl2.NetworkID(0x8056c2e21c000001), vl2.NetworkID(0x8056c2e21c000002)

func searchedNetworks(t *testing.T) *network.Set {
	t.Helper()
	w := network.NewWriter(nil)
	for _, id := range []vl2.NetworkID{searchedHome, searchedOffice} {
		n := network.Network{ID: id, RFC4193: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/8")}}}
		create := &network.Change{Op: network.NetworkCreate, Set: network.NetworkAssign | network.NetworkRoutes, To: n}
		if err := w.Network(1, 1000, create); err != nil {
			t.Fatal(err)
		}
	}
	add := func(id vl2.NetworkID, a vl1.Address, name, owner, ip string) {
		const fields = network.DeviceAuthorized | network.DeviceName | network.DeviceOwner | network.DeviceAddresses
		d := network.Device{Network: id, Address: a, Authorized: true, Name: name, Owner: owner}
		d.Addresses = []netip.Addr{netip.MustParseAddr(ip)}
		if err := w.Devices(2, 2000, network.DeviceChanges{{Set: fields, To: d}}); err != nil {
			t.Fatal(err)
		}
	}
	add(searchedHome, 0xaa00000001, "", "", "10.0.0.1")
	add(searchedHome, 0xaa00000002, "Phone", "joann@example.net", "10.0.0.10")
	add(searchedHome, 0xbb00000003, "laptop", "ann@example.net", "10.0.1.1")
	add(searchedOffice, 0xbb00000003, "laptop", "", "10.9.0.1")
	add(searchedOffice, 0xcc00000004, "Über", "ann@example.net", "10.9.0.2")
	return w.Set()
}

// listed returns the last digits of the network and the address of each device.
func listed(hits []found) string {
	var all []string
	for _, f := range hits {
		all = append(all, fmt.Sprintf("%d/%d", f.in.ID&0xf, f.d.Address&0xf))
	}
	return strings.Join(all, " ")
}

func TestSearchDevices(t *testing.T) {
	nets := searchedNetworks(t)
	computed := searchedHome.RFC4193(0xaa00000002).Addr().String()
	for q, want := range map[admin.DeviceSearch]string{
		{}:                         "1/3 2/3 1/2 2/4 1/1",
		{Network: searchedOffice}:  "2/3 2/4",
		{Search: " PHO "}:          "1/2",
		{Search: "über"}:           "2/4",
		{Search: "ann@"}:           "1/3 1/2 2/4",
		{Search: "ann lap"}:        "1/3",
		{Owner: "ann@example.net"}: "1/3 2/4",
		{Search: "AA"}:             "1/2 1/1",
		{Search: "cc00000004"}:     "2/4",
		{Search: "10.0.0.1"}:       "1/1",
		{Search: "10.0.0."}:        "1/2 1/1",
		{Search: computed}:         "1/2",
		{Search: "10.0.0.1 phone"}: "",
		{Search: "10.0.0.2"}:       "",
		{Search: "printer"}:        "",
	} {
		hits, page, err := searchPage(t.Context(), nets, &q, byName)
		if err != nil || listed(hits) != want || page.Matches != len(hits) || page.Next != "" {
			t.Errorf("%+v: %q, %+v, %v; want %q", q, listed(hits), page, err, want)
		}
	}
	limited := admin.WithRights(t.Context(), &admin.Rights{Role: admin.ConsoleLook, Networks: []vl2.NetworkID{searchedOffice}})
	if hits, page, err := searchPage(limited, nets, &admin.DeviceSearch{}, byName); err != nil || listed(hits) != "2/3 2/4" || page.Matches != 2 {
		t.Errorf("with the rights for one network: %q, %+v, %v", listed(hits), page, err)
	}
	if _, _, err := searchPage(t.Context(), nets, &admin.DeviceSearch{Network: 1}, byName); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("an unknown network: %v", err)
	}
	if _, _, err := searchPage(t.Context(), nets, &admin.DeviceSearch{Page: "?"}, byName); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("a wrong page: %v", err)
	}
}

func TestPagesHaveEachDeviceOnce(t *testing.T) {
	const devices = 5
	nets := searchedNetworks(t)
	for limit := 1; limit <= devices; limit++ {
		var all []found
		q := admin.DeviceSearch{Limit: limit}
		for range (devices + limit - 1) / limit {
			hits, page, err := searchPage(t.Context(), nets, &q, byName)
			if err != nil || page.Matches != devices {
				t.Fatalf("%+v: %+v, %v", q, page, err)
			}
			all, q.Page = append(all, hits...), page.Next
		}
		if got := listed(all); got != "1/3 2/3 1/2 2/4 1/1" || q.Page != "" {
			t.Errorf("pages of %d: %s, and then page %q", limit, got, q.Page)
		}
	}
}

func TestFoundDevicesAreOnline(t *testing.T) {
	for _, size := range []int{2, askSinglyFrom} {
		c, _ := newAdminAPI(t)
		n := &network.Entry{Network: &network.Network{ID: searchedHome}, Devices: size}
		noteRequest(c, 0xfe00000002)
		got := c.describeFound(t.Context(), []found{{n, &network.Device{Address: 0xfe00000002}}, {n, &network.Device{Address: 1}}})
		if !got[0].Online || got[1].Online {
			t.Errorf("among %d devices: online are %v and %v, want only the first", size, got[0].Online, got[1].Online)
		}
	}
}
