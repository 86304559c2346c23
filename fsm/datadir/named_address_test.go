package datadir_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/datadir"
)

// TestNamedAddressAtStart: the configuration keeps the first address, or one that the operator has set later.
func TestNamedAddressAtStart(t *testing.T) {
	ip := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{203, 0, 113, last}) }
	at := func(last byte) []netip.AddrPort {
		return []netip.AddrPort{netip.AddrPortFrom(ip(last), 9993), netip.MustParseAddrPort("192.168.1.2:9993"), netip.AddrPortFrom(ip(last), 443)}
	}
	var n datadir.NamedAddress
	starts := func(configured, want byte) {
		t.Helper()
		if got := n.Configure(at(configured)); !slices.Equal(got, at(want)) {
			t.Errorf("with %s in the configuration, it starts with %v; %+v", ip(configured), got, n)
		}
	}
	starts(1, 1)
	if !n.Confirm("zt.example.com", ip(1)) || n.Confirm("zt.example.com", ip(1)) {
		t.Error("only the first lookup changes the record")
	}
	n.Move(ip(2))
	n.Move(ip(3))
	n.Confirm("zt.example.com", ip(3))
	starts(1, 3)
	starts(3, 3)
	n.Move(ip(4))
	starts(3, 4)
	starts(9, 9)
}
