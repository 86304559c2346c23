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

// TestUnprovenAddresses: they stand beside the proven one, also after a restart, until a move or the operator decides.
func TestUnprovenAddresses(t *testing.T) {
	ip := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{203, 0, 113, last}) }
	at := func(lasts ...byte) (all []netip.AddrPort) {
		for _, last := range lasts {
			all = append(all, netip.AddrPortFrom(ip(last), 9993))
		}
		return all
	}
	expect := func(when string, got []netip.AddrPort, want ...byte) {
		t.Helper()
		if !slices.Equal(got, at(want...)) {
			t.Errorf("%s: %v", when, got)
		}
	}
	n, endpoints := datadir.NamedAddress{Address: ip(1)}, at(1, 100)
	for last := range byte(4) {
		earlier := n
		n.Add(ip(2 + last))
		endpoints = n.Rewrite(endpoints, earlier)
	}
	expect("four are added", endpoints, 1, 100, 3, 4, 5)
	expect("restart", new(n).Configure(at(1, 100)), 1, 100, 3, 4, 5)
	expect("the operator sets one of them", new(n).Configure(at(4)), 4)
	expect("the operator sets both", new(n).Configure(at(1, 4)), 1, 4)
	earlier := n
	n.Move(ip(5))
	expect("one is proven", n.Rewrite(endpoints, earlier), 5, 100)
	expect("restart after that", n.Configure(at(1, 100)), 5, 100)
}
