package world

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl1"
)

// TestNewIPv6RouteAtANewMember: a member that has had no request of a device gives it the same via as its former member would. A device
// keeps the first via that it gets for a range, and for a while both members reach it.
func TestNewIPv6RouteAtANewMember(t *testing.T) {
	long(t)
	inOffice(t, 3, func(o *office) {
		lan := netip.MustParsePrefix("fd07::/64")
		o.change(&fsm.Network{Set: network.NetworkRFC4193, To: network.Network{ID: o.id, RFC4193: true}})
		wantVia := map[string]netip.Addr{
			"linux/x86_64": nexthop.Of(o.id, lan),
			"macos/arm64":  nexthop.Routable(o.id, lan),
			"":             o.id.RFC4193(o.pi1.id.Address).Addr(), // a client before 1.14.1
		}
		users := map[string]*laptop{}
		for system := range wantVia {
			users[system], _ = o.joinWithOS(o.device(o.hosts[0], false), system)
		}
		time.Sleep(time.Second)
		for _, u := range users {
			u.use(o.hosts[1])
		}
		time.Sleep(20 * time.Second) // so that the new member pushes alone, and before the next request

		o.change(&fsm.Network{Set: network.NetworkGatewayRoutes, To: network.Network{ID: o.id, GatewayRoutes: []network.GatewayRoute{
			{Target: behindGateways, Through: []vl1.Address{o.pi1.id.Address, o.pi2.id.Address}},
			{Target: lan, Through: []vl1.Address{o.pi1.id.Address}},
		}}})
		time.Sleep(3 * time.Second)
		for system, u := range users {
			u.mu.Lock()
			via := u.routes.via[lan]
			u.mu.Unlock()
			if via != wantVia[system] {
				o.Errorf("the system %q has the route via %s, want %s", system, via, wantVia[system])
			}
		}
	})
}
