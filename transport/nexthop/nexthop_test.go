package nexthop_test

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/transport/nexthop"
)

// Gateways keep these addresses in their scripts, and devices in their routes. So they must never change.
func TestAddressesAreStable(t *testing.T) {
	const id = 0x8056c2e21c000001
	lan, all := netip.MustParsePrefix("192.168.7.0/24"), netip.MustParsePrefix("::/0")
	source4, _ := nexthop.Prober(id, lan.Addr())
	source6, link6 := nexthop.Prober(id, all.Addr())
	for _, c := range []struct {
		name      string
		got       netip.Addr
		want      string
		isVirtual bool
	}{
		{"a LAN", nexthop.Of(id, lan), "242.92.235.12", true},
		{"the same LAN in another network", nexthop.Of(id+1, lan), "247.182.179.17", true},
		{"the default route of IPv6", nexthop.Of(id, all), "fe80::726f:6f74:31e9:f31f", true},
		{"the dead end", nexthop.DeadEnd(id, lan.Addr()), "241.249.38.253", true},
		{"the source of probes", source4, "247.216.6.165", true},
		{"the same in IPv6", source6, "fd72:6f6f:7464::fb00:d4b6", false},
		{"the way back to it", link6, "fe80::726f:6f74:fb00:d4b6", true},
	} {
		if c.got.String() != c.want || nexthop.IsVirtual(c.got) != c.isVirtual {
			t.Errorf("%s: %s, virtual: %t; want %s, %t", c.name, c.got, nexthop.IsVirtual(c.got), c.want, c.isVirtual)
		}
	}
}
