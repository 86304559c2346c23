package services

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

func TestPolicy(t *testing.T) {
	n := &network.Network{
		Policy: "laptop reaches dns on udp/53", Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/24")}},
		Services: []network.Service{
			{Name: "dns", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.1")}},
			{Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.2")}},
		},
	}
	c := &conf{Network: n, rules: newRules(n)}
	udp := func(source, destination byte, ports ...byte) []byte {
		return append([]byte{0x45, 0, 0, 40, 0, 0, 0, 0, 64, network.UDP, 0, 0, 10, 1, 0, source, 10, 1, 0, destination}, ports...)
	}
	query, answer := udp(5, 1, 200, 0, 0, 53), udp(1, 5, 0, 53, 200, 0)
	laptop, renamed := &network.Device{Address: 2, Name: "laptop"}, &network.Device{Address: 2, Name: "other"}
	for _, tc := range []struct {
		name   string
		flow   flow
		packet []byte
		want   bool
	}{
		{"a query", flow{device: laptop, inbound: true, owned: true}, query, true},
		{"its answer", flow{device: laptop, owned: true}, answer, true},
		{"another service", flow{device: laptop, inbound: true, owned: true}, udp(5, 2, 200, 0, 0, 53), false},
		{"an address that it does not own", flow{device: laptop, inbound: true}, query, false},
		{"after a rename", flow{device: renamed, inbound: true, owned: true}, query, false},
	} {
		passes := func() bool { return c.pass(1, mac{2}, tc.flow, etherIPv4, tc.packet) }
		if got := passes(); got != tc.want {
			t.Errorf("%s passes: %t", tc.name, got)
		}
		if allocations := testing.AllocsPerRun(10, func() { passes() }); allocations > 0 {
			t.Errorf("%s: %v allocations", tc.name, allocations)
		}
	}
}
