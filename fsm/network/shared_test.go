package network

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestSharedAddress: the pool has one address. Nobody gets it for as long as a device shares it.
func TestSharedAddress(t *testing.T) {
	const id vl2.NetworkID = 0x8056c2e21c000001
	ip, w, index := netip.MustParseAddr("10.0.0.100"), NewWriter(nil), uint64(1)
	w.SetLevel(SharedLevel)
	n := Network{ID: id, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/24")}}, Pools: []Pool{{ip, ip}}}
	if err := w.Network(index, 1000, &Change{Op: NetworkCreate, Set: NetworkAssign | NetworkRoutes | NetworkPools, To: n}); err != nil {
		t.Fatal(err)
	}
	change := func(a vl1.Address, c DeviceChange) error {
		index++
		c.To.Network, c.To.Address = id, a
		return w.Devices(index, 1000, DeviceChanges{c})
	}
	share := DeviceChange{Set: DeviceShared, To: Device{Shared: []netip.Addr{ip}}}
	take := DeviceChange{Set: DeviceAddresses, To: Device{Addresses: []netip.Addr{ip}}}
	isFree := func() bool {
		e, _ := w.Set().Network(id)
		return w.Set().NextAddress(e.Network, 9, true) == ip
	}
	if err := errors.Join(change(2, share), change(1, share)); err != nil {
		t.Fatal(err)
	}
	if _, isHeld := w.Set().Holder(id, ip); isHeld || isFree() || !slices.Equal(w.Set().Sharers(id, ip), []vl1.Address{1, 2}) {
		t.Errorf("it has a holder: %t; it is free: %t; it is shared by %v", isHeld, isFree(), w.Set().Sharers(id, ip))
	}
	if err := change(3, take); !errors.Is(err, ErrInvalid) {
		t.Errorf("another device takes it: %v", err)
	}
	if err := change(1, DeviceChange{Forget: true}); err != nil || isFree() {
		t.Errorf("with one holder left, it is free: %t, %v", isFree(), err)
	}
	if err := change(2, DeviceChange{Set: DeviceShared}); err != nil || !isFree() {
		t.Errorf("without a holder, it is free: %t, %v", isFree(), err)
	}
	if err := change(3, take); err != nil {
		t.Fatal(err)
	}
	if err := change(2, share); !errors.Is(err, ErrInvalid) {
		t.Errorf("a device shares the address of another one: %v", err)
	}
}
