package network

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestFullPoolIsKnown: a request does not search an exhausted pool again. The first released address is still found.
func TestFullPoolIsKnown(t *testing.T) {
	const id, size = vl2.NetworkID(0xa11ce000001), 100
	w := NewWriter(nil)
	index := uint64(0)
	apply := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	network := func(op Change) {
		t.Helper()
		index++
		apply(w.Network(index, 1, &op))
	}
	device := func(c DeviceChange) *Device {
		t.Helper()
		index++
		c.To.Network = id
		apply(w.Devices(index, 1, DeviceChanges{c}))
		d, _ := w.Set().Device(id, c.To.Address)
		return d
	}
	last := netip.MustParseAddr("10.1.0.100")
	to := Network{ID: id, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/16")}}, Pools: []Pool{{netip.MustParseAddr("10.1.0.1"), last}}}
	network(Change{Op: NetworkCreate, Set: NetworkAssign | NetworkRoutes | NetworkPools, To: to})
	authorize := func(a vl1.Address) *Device {
		return device(DeviceChange{Set: DeviceAuthorized, To: Device{Address: a, Authorized: true}})
	}
	for a := range vl1.Address(size) {
		if d := authorize(a + 1); len(d.Addresses) != 1 {
			t.Fatalf("device %d has no address", a+1)
		}
	}
	full := func() bool { e, _ := w.Set().Network(id); return w.Set().fullPool(e.Network, true, false).Load() }
	late := authorize(size + 1)
	if len(late.Addresses) != 0 || !full() {
		t.Fatalf("an address too many: %v, full %v", late.Addresses, full())
	}
	before := w.Set()

	device(DeviceChange{Set: DeviceName, To: Device{Address: 5, Name: "printer"}})
	if !full() {
		t.Error("a name released an address")
	}
	key := vl1.Identity{Address: late.Address}
	asks := func(s *Set) bool {
		e, _ := s.Network(id)
		d, _ := s.Device(id, late.Address)
		c := *d
		c.HasKey = true
		return s.News(e, &c, &key, 1)
	}
	if asks(w.Set()) {
		t.Error("there is an address in a full pool")
	}
	device(DeviceChange{Forget: true, To: Device{Address: 7}})
	if asks(before); !asks(w.Set()) { // reading the old state must not affect the new one
		t.Error("the address of a forgotten device is not found")
	}
	if d := authorize(size + 2); len(d.Addresses) != 1 || asks(w.Set()) {
		t.Errorf("the next device has %v", d.Addresses)
	}
	device(DeviceChange{Set: DeviceAddresses, To: Device{Address: 9, Addresses: []netip.Addr{netip.MustParseAddr("10.1.9.9")}}})
	if !asks(w.Set()) {
		t.Error("an address that was changed is not found")
	}
	authorize(size + 3)
	to.Pools[0].Last = last.Next()
	network(Change{Op: NetworkSet, Set: NetworkPools, To: to})
	if !asks(w.Set()) {
		t.Error("a larger pool is not found")
	}
}
