package names

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// TestReverseNamesOfLANs: the resolver answers for LANs that are routed or bridged. Other private addresses never reach it.
func TestReverseNamesOfLANs(t *testing.T) {
	router := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		r := new(dns.Msg).SetReply(q)
		r.Answer = []dns.RR{&dns.PTR{Hdr: header(dns.TypePTR, 9), Ptr: "printer.lan."}}
		r.Answer[0].Header().Name = q.Question[0].Name
		_ = w.WriteMsg(r)
	})
	c := newCluster(t)
	c.names.timeout = time.Minute
	records := []string{"9.7.168.192.in-addr.arpa PTR tv"}
	c.lan(network.Network{ID: home, Name: "home", Resolvers: []string{router}, Records: records}, "laptop")
	routes := []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/24")}}
	for _, to := range []string{"192.168.7.0/24", "10.0.0.0/12", "0.0.0.0/0", "128.0.0.0/1"} {
		routes = append(routes, vl2.Route{Target: netip.MustParsePrefix(to), Via: netip.MustParseAddr("10.1.0.1")})
	}
	c.apply(&fsm.Network{Set: network.NetworkRoutes, To: network.Network{ID: home, Routes: routes}})
	z := c.names.open(home)
	check := func(want map[string]string) {
		t.Helper()
		for ip, want := range want {
			name, _ := dns.ReverseAddr(ip)
			if got := text(c.from(z, name, dns.TypePTR, false)); got != want {
				t.Errorf("%s: %s, want %s", ip, got, want)
			}
		}
	}
	check(map[string]string{
		"192.168.7.5": "PTR printer.lan.", "10.2.0.5": "PTR printer.lan.", "192.168.7.9": "PTR tv.home.zt.",
		"10.1.0.1": "PTR laptop.home.zt.", "10.1.0.99": "NXDOMAIN", "192.168.8.5": "NXDOMAIN",
	})
	bridge := network.Device{Network: home, Address: 1, Bridge: true}
	c.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceBridge, To: bridge}}})
	check(map[string]string{"10.1.0.1": "PTR laptop.home.zt.", "10.1.0.99": "PTR printer.lan.", "192.168.8.5": "NXDOMAIN"})
}

func TestReverseZones(t *testing.T) {
	for route, want := range map[string]string{
		"10.1.0.0/16":    "1.10.in-addr.arpa",
		"192.168.6.0/23": "6.168.192.in-addr.arpa 7.168.192.in-addr.arpa",
		"10.1.0.254/31":  "254.0.1.10.in-addr.arpa 255.0.1.10.in-addr.arpa",
		"fd00:2::/31":    "2.0.0.0.0.0.d.f.ip6.arpa 3.0.0.0.0.0.d.f.ip6.arpa",
		"fd20::/11":      "2.d.f.ip6.arpa 3.d.f.ip6.arpa",
		"0.0.0.0/0":      "",
	} {
		if got := strings.Join(ReverseZones(netip.MustParsePrefix(route)), " "); got != want {
			t.Errorf("ReverseZones(%s) = %s, want %s", route, got, want)
		}
	}
}
