package upstream

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

// With an upstream, each packet to the root passes these lookups, also those of its own clients.
func TestLookupsAllocateNothing(t *testing.T) {
	const known, unknown = vl1.Address(0x1122334455), vl1.Address(0x5544332211)
	at := netip.MustParseAddrPort("192.0.2.1:9993")
	n, c := &Node{}, &config{planet: &vl1.World{ID: 7}, roots: []*foreignRoot{{Endpoints: []netip.AddrPort{at}}}}
	n.config.Store(c)
	d := &device{}
	d.foreign.Store(true)
	n.devices.Store(known, d)
	h := vl1.Hello{Protocol: 11, Identity: vl1.Identity{Address: unknown}, HasPlanet: true, PlanetID: c.planet.ID}
	hello := vl1.AppendHello(vl1.NewPacket(make([]byte, 0, vl1.MTU), 1, known, unknown, vl1.VerbHello), &h, new(vl1.Key))
	allocations := testing.AllocsPerRun(100, func() {
		if !n.Has(known) || n.Has(unknown) || n.IsRoot(unknown) || !n.Relays(at.Addr()) || !c.namedBy(hello) {
			t.Fatal("a lookup is wrong")
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
