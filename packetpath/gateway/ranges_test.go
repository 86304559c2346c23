package gateway

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestWhoIsInTheLAN(t *testing.T) {
	office, wide := netip.MustParsePrefix("192.168.7.0/24"), netip.MustParsePrefix("192.168.0.0/17")
	laptop := []string{"laptop"}
	type route = network.GatewayRoute
	plain, reported := route{Target: office}, route{Target: wide, LANs: []netip.Prefix{office}}
	single := route{Target: netip.MustParsePrefix("192.168.7.50/32"), LANs: reported.LANs}
	for _, c := range []struct {
		name            string
		route           route
		level           uint16
		system, address string
		want            bool
	}{
		{"in the LAN", plain, 6, "linux/x86_64", "192.168.7.20", true},
		{"in the gateway's subnet of a wide range", reported, 6, "windows/x86_64", "192.168.7.20", true},
		{"in the guest LAN", reported, 6, "linux/x86_64", "192.168.99.10", false},
		{"in the guest LAN, as members of level 5 see it", route{Target: wide}, 5, "linux/x86_64", "192.168.99.10", true},
		{"the gateway's subnet is not known", route{Target: wide}, 6, "linux/x86_64", "192.168.99.10", false},
		{"beside a single host", single, 6, "linux/x86_64", "192.168.7.20", true},
		{"named as outside", route{Target: office, Outside: laptop}, 6, "linux/x86_64", "192.168.7.20", false},
		{"a phone tells no address", plain, 6, "android/arm64", "", false},
		{"a phone that is named as inside", route{Target: office, Inside: laptop}, 6, "", "", true},
		{"named as both", route{Target: office, Inside: laptop, Outside: laptop}, 6, "linux/x86_64", "", false},
		{"a Mac would delete its own route", plain, 6, "macos/arm64", "192.168.7.20", false},
		{"also if it is named", route{Target: office, Inside: laptop}, 6, "macos/arm64", "192.168.7.20", false},
		{"an old client may be a Mac", plain, 6, "", "192.168.7.20", false},
		{"the route of a Mac has another range", reported, 6, "macos/arm64", "192.168.7.20", true},
	} {
		address, _ := netip.ParseAddr(c.address)
		chooser := &Chooser{
			Level: c.level, RemovalOf: func(Key) Removal { return RemovalOn(c.system) },
			IsInLAN: func(_ vl1.Address, _ Site, subnet netip.Prefix) bool { return subnet.Contains(address) },
		}
		if got := chooser.needsNoRoute(&network.Network{}, &network.Device{Name: "laptop"}, Site{}, &c.route); got != c.want {
			t.Errorf("%s: it needs no route: %t", c.name, got)
		}
	}
}

func TestMacKeepsItsOwnSubnet(t *testing.T) {
	via := func(target string, host byte) []vl2.Route {
		return []vl2.Route{{Target: netip.MustParsePrefix(target), Via: netip.AddrFrom4([4]byte{10, 1, 0, host})}}
	}
	const home, other, wide = "192.168.1.0/24", "192.168.7.0/24", "192.168.0.0/16"
	for _, c := range []struct {
		name               string
		held, wanted, want []vl2.Route
	}{
		{"its range is removed", via(home, 1), nil, via(home, 1)},
		{"its range gets another gateway", via(home, 1), via(home, 2), via(home, 1)},
		{"its range is new", nil, via(home, 2), via(home, 2)},
		{"another range is removed", via(other, 1), nil, nil},
		{"another range gets another gateway", via(other, 1), via(other, 2), via(other, 2)},
		{"a range that is too wide for a LAN", via(wide, 1), via(wide, 2), via(wide, 2)},
	} {
		got := KeepOwnSubnets(c.held, c.wanted, func(p netip.Prefix) bool { return p.Contains(netip.MustParseAddr("192.168.1.10")) })
		if fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
