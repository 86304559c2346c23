package names

import (
	"net/netip"
	"testing"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

func TestPolicyHidesNames(t *testing.T) {
	c := newCluster(t)
	c.apply(&fsm.Set{Key: "feature_level", Value: "6"})
	c.lan(network.Network{
		ID: home, DNSDomain: "home.test",
		Services: []network.Service{{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}},
		Routes: []vl2.Route{
			{Target: netip.MustParsePrefix("10.1.0.0/16")},
			{Target: netip.MustParsePrefix("192.168.7.0/24"), Via: netip.MustParseAddr("10.1.0.2")},
		},
		Records: []string{"files CNAME nas", "backup A 10.1.0.2", "camera A 192.168.7.9", "www A 203.0.113.7"},
	}, "laptop", "nas", "guest")
	c.apply(&fsm.Network{
		Op: network.NetworkSet, Set: network.NetworkPolicy | network.NetworkPolicyLevel | network.NetworkRules,
		To: network.Network{
			ID: home, Policy: "everybody reaches dns\nlaptop reaches nas and 192.168.7.9 on ssh", PolicyLevel: network.ClosedPolicyLevel,
			Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}}),
		},
	})
	z := c.names.open(home)
	defer c.names.close(z)
	for _, tc := range []struct {
		name          string
		kind          uint16
		laptop, guest bool
	}{
		{"nas.home.test.", dns.TypeA, true, false},
		{"nas.", dns.TypeA, true, false},
		{"nas.home.test.", dns.TypeANY, true, false},
		{"2.0.1.10.in-addr.arpa.", dns.TypePTR, true, false},
		{"files.home.test.", dns.TypeA, true, false},
		{"backup.home.test.", dns.TypeA, true, false},
		{"camera.home.test.", dns.TypeA, true, false},
		{"guest.home.test.", dns.TypeA, false, true},
		{"dns.home.test.", dns.TypeA, true, true},
		{"www.home.test.", dns.TypeA, true, true},
	} {
		for asker, want := range map[string]bool{"10.1.0.1": tc.laptop, "10.1.0.3": tc.guest} {
			r, _ := z.reply(new(dns.Msg).SetQuestion(tc.name, tc.kind), netip.MustParseAddr(asker))
			if (len(r.Answer) > 0) != want || (r.Rcode == dns.RcodeNameError) == want {
				t.Errorf("%s asks for %s, and gets %v, want an answer: %t", asker, tc.name, r, want)
			}
		}
	}
}
