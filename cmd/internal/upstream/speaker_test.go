package upstream

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestWhichRootIsAskedForTheAddress(t *testing.T) {
	recent := &talk{answered: true, sent: 200}
	for _, c := range []struct {
		name  string
		talk  talk
		first bool
	}{
		{"it has waited longer", talk{answered: true, sent: 100}, true},
		{"it was asked later", talk{answered: true, sent: 300}, false},
		{"it has missed some HELLOs", talk{answered: true, sent: 100, misses: maxMisses}, true},
		{"it has missed too many", talk{answered: true, sent: 100, misses: maxMisses + 1}, false},
		{"it has never answered", talk{sent: 100}, false},
		{"it knows another key", talk{answered: true, collided: true, sent: 100}, false},
	} {
		if got := c.talk.checksBefore(recent); got != c.first || recent.checksBefore(&c.talk) == got {
			t.Errorf("%s: it comes first: %t, want %t", c.name, got, c.first)
		}
	}
}

func TestNATIsNoticed(t *testing.T) {
	for _, c := range []struct {
		name, seen, socket string
		local              bool
	}{
		{"the address of the socket", "192.0.2.1:9993", "192.0.2.1:9993", true},
		{"another address", "192.0.2.1:9993", "10.0.0.1:9993", false},
		{"another port", "192.0.2.1:40000", "192.0.2.1:9993", false},
		{"a wildcard socket, and another port", "127.0.0.1:40000", "0.0.0.0:9993", false},
		{"a wildcard socket, and the address of an interface", "127.0.0.1:9993", "0.0.0.0:9993", true},
		{"a wildcard socket, and the address of a router", "198.51.100.77:9993", "0.0.0.0:9993", false},
	} {
		if got := isLocal(netip.MustParseAddrPort(c.seen), netip.MustParseAddrPort(c.socket)); got != c.local {
			t.Errorf("%s: local is %t, want %t", c.name, got, c.local)
		}
	}
}

func TestNearestAnsweringRootRelays(t *testing.T) {
	far, near := netip.MustParseAddrPort("192.0.2.1:9993"), netip.MustParseAddrPort("192.0.2.2:9993")
	silent := netip.MustParseAddrPort("192.0.2.3:9993")
	r := &report{Roots: []admin.ForeignRoot{{Endpoint: far, RTTMillis: 150}, {Endpoint: silent}, {Endpoint: near, RTTMillis: 20}}}
	r.findVia()
	if want := []netip.AddrPort{near, far}; !slices.Equal(r.via, want) {
		t.Errorf("the order is %v, want %v", r.via, want)
	}
}

func TestPushesThatAClientAccepts(t *testing.T) {
	const last = 1_000_000
	for _, c := range []struct {
		name         string
		row, more    int
		pause        int64
		want         bool
		wantRowAfter int
	}{
		{name: "the first", want: true, wantRowAfter: 1},
		{name: "the last of a row", row: maxRow - 1, want: true, wantRowAfter: maxRow},
		{name: "one too many", row: maxRow, wantRowAfter: maxRow},
		{name: "no room for the one that must follow", row: maxRow - 1, more: 1, wantRowAfter: maxRow - 1},
		{name: "just before the row ends", row: maxRow, pause: rowPause, wantRowAfter: maxRow},
		{name: "a new row", row: maxRow, pause: rowPause + 1, want: true, wantRowAfter: 1},
	} {
		client := &contact{row: c.row, pushed: last}
		if got := client.mayPush(last+c.pause, c.more); got != c.want || client.row != c.wantRowAfter {
			t.Errorf("%s: %t, and the row has %d; want %t and %d", c.name, got, client.row, c.want, c.wantRowAfter)
		}
	}
}
