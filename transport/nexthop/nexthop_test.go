package nexthop_test

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/transport/nexthop"
)

// Gateways keep these addresses in their scripts, and devices in their routes. So they must never change.
func TestAddressesAreStable(t *testing.T) {
	const id = 0x8056c2e21c000001
	source, link := nexthop.Prober(id)
	for want, got := range map[string]netip.Addr{
		"fe80::726f:6f74:3f87:1f3c": nexthop.Of(id, netip.MustParsePrefix("::/0")),
		"fd72:6f6f:7464::696e:753f": source,
		"fe80::726f:6f74:696e:753f": link,
	} {
		if got.String() != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
