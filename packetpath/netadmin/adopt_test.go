package netadmin

import (
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const otherIdentity = "0f623bb00a:0:8d58c20b53157dcde99dfff64d9ae967b8e7b477226421f4f7fb721480c5e72517e8c196a3b6d" +
	"0ee334c36885420e72933ff6398395bf5ab8e162abc5b2c39cd:977e778617be3f91311e8f7bb5e0c62952d687" +
	"a5a21779eddb397b6eff0bffa2581dccc91609a819fb2c43b3a754b049eac738cc1caf82289d71f5cfebc1990b"

// TestAdoptionWithIdentityIsWhole: a mistake in the last network leaves neither the first one nor the controller's identity behind.
func TestAdoptionWithIdentityIsWhole(t *testing.T) {
	c, l := newAdminAPI(t)
	old, err := vl1.ParseSecretIdentity(otherIdentity)
	if err != nil {
		t.Fatal(err)
	}
	q := &admin.NetworksAdoption{Identity: otherIdentity, Networks: make([]admin.Adopted, 2)}
	q.Networks[0].ID, q.Networks[1].ID = vl2.MakeNetworkID(old.Address, 1), vl2.MakeNetworkID(old.Address, 2)
	adopt := func(want error, wantControllers, wantNetworks int) {
		t.Helper()
		_, err := c.AdoptNetworks(t.Context(), q)
		nets := l.Machine.View().State().Networks
		if networks, _ := nets.Len(); !errors.Is(err, want) || len(nets.Controllers()) != wantControllers || networks != wantNetworks {
			t.Fatalf("AdoptNetworks: %v, %d controllers, %d networks; want %v, %d, %d",
				err, len(nets.Controllers()), networks, want, wantControllers, wantNetworks)
		}
	}
	q.Networks[1].Set, q.Networks[1].MTU = []string{"mtu"}, 1
	adopt(admin.ErrRefused, 0, 0)
	q.Networks[1].MTU = 1400
	adopt(nil, 1, 2)
	adopt(nil, 1, 2)
}

// TestAdoptionAssignsLast: a device without an address does not get the one that a later device in the list has.
func TestAdoptionAssignsLast(t *testing.T) {
	c, l := newAdminAPI(t)
	change, err := admin.NewNetwork("home", "10.1.0.0/24", false, nil)
	if err != nil {
		t.Fatal(err)
	}
	change.ID, change.Assign.IPv6 = vl2.MakeNetworkID(c.self.Address, 1), true // so that every device lacks an address
	n := admin.Adopted{Change: *change}
	for a := range vl1.Address(200) {
		d := admin.DeviceChange{Address: a + 1, Set: []string{"authorized", "addresses"}}
		if d.Authorized = true; a >= 100 {
			d.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(a - 99)})}
		}
		n.Devices = append(n.Devices, d)
	}
	if _, err := c.AdoptNetworks(t.Context(), &admin.NetworksAdoption{Networks: []admin.Adopted{n}}); err != nil {
		t.Fatal(err)
	}
	for _, want := range n.Devices {
		d, _ := l.Machine.View().State().Networks.Device(n.ID, want.Address)
		if len(d.Addresses) != 1 || len(want.Addresses) > 0 && d.Addresses[0] != want.Addresses[0] {
			t.Errorf("device %s has %v; it had %v", d.Address, d.Addresses, want.Addresses)
		}
	}
}

// TestDryAdoptionChecksTheLevel: before an upgrade is finalized, networks are created one by one, so the dry run must find the refusal.
func TestDryAdoptionChecksTheLevel(t *testing.T) {
	c, l := newAdminAPI(t)
	n := admin.Adopted{ID: vl2.MakeNetworkID(c.self.Address, 1), Set: []string{"assign.ipv4"}}
	state := *l.Machine.View().State()
	state.Settings.FeatureLevel = 3
	for _, want := range []error{nil, fsm.ErrFeature} {
		commands, err := c.adoption(&n)
		if err == nil {
			err = c.tryAdoption(t.Context(), &state, commands, nil)
		}
		if !errors.Is(err, want) {
			t.Errorf("dry run with %v: %v, want %v", n.Set, err, want)
		}
		n.Set, n.Relays = []string{"relays"}, []vl1.Address{5}
	}
}

func TestFrontEndsSetWindowRelaysAndMulticast(t *testing.T) {
	_, s := newFrontEndAPI(t)
	for _, step := range []struct{ body, has, lacks string }{
		{`{"multicastLimit": 0}`, `"multicastLimit":0`, "certificateTimeout"},
		{`{"certificateTimeoutWindowSize": 600000}`, `"certificateTimeoutWindowSize":600000`, "relays"},
		{`{"certificateTimeoutWindowSize": 1e10, "relays": ["AA00000001", "x", "aa00000001"]}`, `"relays":["aa00000001"]`, "600000,"},
		{`{"name": "a"}`, `"certificateTimeoutWindowSize":7200000`, `"multicastLimit":32`},
		{`{"relays": []}`, `"multicastLimit":0`, "relays"},
		{`{"certificateTimeoutWindowSize": null}`, `"name":"a"`, "certificateTimeout"},
	} {
		status, record := request(t, s, http.MethodPost, frontEndNetwork, step.body)
		if status != http.StatusOK || !strings.Contains(record, step.has) || strings.Contains(record, step.lacks) {
			t.Errorf("POST %s: %d %s; want %s, and not %s", step.body, status, record, step.has, step.lacks)
		}
	}
}
