package services

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestLearnedAddresses: a device has a few addresses of its own choice. They give it no ownership, and silent ones make room.
func TestLearnedAddresses(t *testing.T) {
	n, set := &node{}, network.NewWriter(nil).Set()
	n.conf.Store(&conf{Network: &network.Network{Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/24")}}}})
	ip := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 1, 0, byte(i + 1)}) }
	d, idle := &network.Device{Address: 2}, &network.Device{Address: 3}
	n.sender(set, idle, mac{}, ip(100), 0)
	for i := range maxLearnedOfDevice + 1 {
		if allowed, owned := n.sender(set, d, mac{}, ip(i), sweepEvery); allowed != (i < maxLearnedOfDevice) || owned {
			t.Errorf("address %d: allowed %v, owned %v", i+1, allowed, owned)
		}
	}
	if allowed, _ := n.sender(set, d, mac{}, ip(50), sweepEvery+forgetAfter); !allowed {
		t.Error("silent addresses make no room")
	}
	if m, _ := n.learned.at(ip(100)); m.device != idle.Address || len(n.learned.all) != 2 {
		t.Errorf("left are %v, want the new address and that of the other device", n.learned.all)
	}
}

// TestLearnedAddressAfterFailover: a machine in a LAN moves to another gateway of its route at once, but not to that of another site.
func TestLearnedAddressAfterFailover(t *testing.T) {
	const id vl2.NetworkID = 0x1000001
	w := network.NewWriter(nil)
	if err := w.Network(1, 1000, &network.Change{Op: network.NetworkCreate, To: network.Network{ID: id}}); err != nil {
		t.Fatal(err)
	}
	for a := range vl1.Address(4) {
		change := network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: a + 1, Authorized: true}}}
		if err := w.Devices(uint64(a+2), 1000, change); err != nil {
			t.Fatal(err)
		}
	}
	n, set, host := &node{}, w.Set(), netip.MustParseAddr("192.168.7.20")
	sites := func(first ...vl1.Address) {
		lan := netip.MustParsePrefix("192.168.7.0/24")
		n.conf.Store(&conf{Network: &network.Network{ID: id, GatewayRoutes: []network.GatewayRoute{
			{Target: lan, Through: first}, {Target: lan, Through: []vl1.Address{3}, For: []string{"others"}},
		}}})
	}
	send := func(through, wantHolder vl1.Address) {
		t.Helper()
		allowed, _ := n.sender(set, set.DeviceOrEmpty(id, through), mac{}, host, 0)
		if m, _ := n.learned.at(host); allowed != (through == wantHolder) || m.device != wantHolder {
			t.Errorf("a packet through %s is allowed: %t, and answers go to %s", through, allowed, m.device)
		}
	}
	sites(1, 2)
	send(1, 1)
	send(2, 2)
	send(3, 2)
	send(4, 2)
	send(1, 1)
	sites(4) // the operator has replaced the gateways
	send(4, 4)
}
