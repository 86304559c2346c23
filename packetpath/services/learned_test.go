package services

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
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
