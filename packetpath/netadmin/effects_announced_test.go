package netadmin

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestUnrecordedEffects(t *testing.T) {
	const id vl2.NetworkID = 0x8056c2e21c000001
	const server, blocked vl1.Address = 1, 2
	ip := netip.MustParseAddr
	w := network.NewWriter(nil)
	w.SetLevel(network.SharedLevel)
	err := errors.Join(
		w.Network(1, 1000, &network.Change{Op: network.NetworkCreate, To: network.Network{ID: id}}),
		w.Devices(2, 1000, network.DeviceChanges{{
			Set: network.DeviceAuthorized | network.DeviceAddresses | network.DeviceShared,
			To: network.Device{
				Network: id, Address: server, Authorized: true, Addresses: []netip.Addr{ip("10.0.0.1")}, Shared: []netip.Addr{ip("10.0.0.100")},
			},
		}}))
	if err != nil {
		t.Fatal(err)
	}
	n, _ := w.Set().Network(id)
	var got []string
	for _, e := range unrecordedEffects(w.Set(), n, []Announcement{
		{server, ip("10.0.0.1")},
		{server, ip("10.0.0.100")},
		{server, ip("10.0.0.200")},
		{server, ip("10.0.0.200")},
		{blocked, ip("10.0.0.201")},
		{Device: server},
	}) {
		got = append(got, e.Kind+" "+e.Subject)
	}
	if want := []string{"policy-unknown-routes ", "policy-unknown-address 10.0.0.200"}; !slices.Equal(got, want) {
		t.Errorf("the effects are %q, want %q", got, want)
	}
}
