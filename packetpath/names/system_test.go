package names

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// withSystem gives the machine of a cluster a resolver on loopback, and one address.
func (c *cluster) withSystem(resolver, own string) {
	c.Helper()
	at := netip.MustParseAddrPort(resolver)
	c.names.UseSystemResolvers(filepath.Join(c.TempDir(), "resolv.conf"))
	c.names.system.port = at.Port()
	c.names.system.addresses = func() []netip.Addr { return []netip.Addr{netip.MustParseAddr(own)} }
	c.writeResolvConf("nameserver " + at.Addr().String())
}

func (c *cluster) writeResolvConf(text string) {
	c.Helper()
	if err := os.WriteFile(c.names.system.path, []byte(text), 0o600); err != nil {
		c.Fatal(err)
	}
	c.names.system.readAt = time.Time{} // as if some seconds had passed
}

func TestSystemResolvers(t *testing.T) {
	const device, refused = "10.1.0.1", "REFUSED"
	system, named := public(t, "system"), public(t, "named")
	lan := []vl2.Route{
		{Target: netip.MustParsePrefix("10.1.0.0/16")}, {Target: netip.MustParsePrefix("192.168.7.0/24"), Via: netip.MustParseAddr(device)},
	}
	on := network.Network{SystemResolvers: true, Routes: lan}
	for _, c := range []struct {
		name             string
		network          network.Network
		from, asks, want string
	}{
		{"a public name", on, device, "www.example.org.", `TXT "system"`},
		{"a public address", on, device, "1.2.0.192.in-addr.arpa.", `TXT "system"`},
		{"a network from before", network.Network{}, device, "www.example.org.", refused},
		{"a named resolver", network.Network{SystemResolvers: true, Resolvers: []string{named}}, device, "www.example.org.", `TXT "named"`},
		{"a public network", network.Network{SystemResolvers: true, Public: true}, device, "www.example.org.", refused},
		{"an address of no device", on, "10.1.0.99", "www.example.org.", refused},
		{"a host behind a gateway", on, "192.168.7.5", "www.example.org.", refused},
		{"a short name", on, device, "database.", refused},
		{"a name of the cloud", on, device, "db.eu.Compute.Internal.", refused},
		{"a name of the cluster", on, device, "db.default.svc.cluster.local.", refused},
		{"another network", on, device, "nas.office.zt.", refused},
		{"a private address", on, device, "5.7.168.192.in-addr.arpa.", "NXDOMAIN"},
		{"the network's own domain", on, device, "www.example.com.", "NXDOMAIN"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster, z := splitCluster(t, c.network, "phone")
			cluster.withSystem(system, "192.0.2.1")
			if got := text(cluster.answer(z, new(dns.Msg).SetQuestion(c.asks, dns.TypeTXT), c.from, false)); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestSystemResolversEndWithTheAuthorization(t *testing.T) {
	c, z := splitCluster(t, network.Network{SystemResolvers: true}, "phone")
	c.withSystem(public(t, "system"), "192.0.2.1")
	c.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: home, Address: 1}}}})
	c.expectAnswers(z, []answerCase{{"www.example.org.", dns.TypeTXT, "REFUSED"}})
}

func TestReadingOfResolvConf(t *testing.T) {
	dnsService := network.Service{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}
	c, _ := splitCluster(t, network.Network{Services: []network.Service{dnsService}}, "server")
	for _, tc := range []struct{ file, own, want string }{
		{"nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .", "192.0.2.1", "[127.0.0.53:53]"},
		{"# DHCP\nnameserver fe80::1%eth0\nnameserver dns.example\nnameserver 192.0.2.53", "192.0.2.1", "[[fe80::1%eth0]:53 192.0.2.53:53]"},
		{"", "192.0.2.1", "[127.0.0.1:53]"},
		{"nameserver 10.1.0.53\nnameserver 192.0.2.53", "10.1.0.1", "[192.0.2.53:53]"}, // the server is a device of the network
		{"nameserver 10.1.0.53", "10.1.7.7", "[10.1.0.53:53]"},                         // its LAN has the same range
	} {
		c.withSystem("127.0.0.1:53", tc.own)
		c.writeResolvConf(tc.file)
		if all, _ := c.names.system.current(c.machine.View().State().Networks); fmt.Sprint(all) != tc.want {
			t.Errorf("%q: got %v, want %s", tc.file, all, tc.want)
		}
	}
}

// TestSystemResolverSendsAQueryBack has a server that is a device. Its stub sends the shared domain to the network, without the mark.
func TestSystemResolverSendsAQueryBack(t *testing.T) {
	c, z := splitCluster(t, network.Network{SystemResolvers: true, SharedDomain: true}, "phone", "server")
	var asked atomic.Int32
	c.withSystem(resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		asked.Add(1)
		r := c.answer(z, new(dns.Msg).SetQuestion(q.Question[0].Name, q.Question[0].Qtype), "10.1.0.2", false)
		_ = w.WriteMsg(new(dns.Msg).SetRcode(q, r.Rcode))
	}), "10.1.0.2")
	c.expectAnswers(z, []answerCase{{"www.example.com.", dns.TypeA, "NXDOMAIN"}})
	if n := asked.Load(); n == 0 || n > minAttempts {
		t.Errorf("the resolver was asked %d times", n)
	}
}

func TestSystemResolversHaveALowerRate(t *testing.T) {
	c, z := splitCluster(t, network.Network{SystemResolvers: true}, "phone", "laptop")
	c.withSystem("127.0.0.1:53", "192.0.2.1") // nothing is sent
	q := new(dns.Msg).SetQuestion("www.example.org.", dns.TypeA)
	passed, began := 0, time.Now()
	for range 5 * systemBurst {
		passed += len(z.systemResolversFor(q, q.Question[0], netip.MustParseAddr("10.1.0.1")))
	}
	if most := systemBurst + systemRate*(1+int(time.Since(began).Seconds())); passed < systemBurst || passed > most {
		t.Errorf("%d queries have passed, want %d to %d", passed, systemBurst, most)
	}
}

func TestFailingSystemResolversAreAProblem(t *testing.T) {
	c, z := splitCluster(t, network.Network{SystemResolvers: true}, "phone")
	var works atomic.Bool
	c.withSystem(resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		_ = w.WriteMsg(new(dns.Msg).SetRcode(q, map[bool]int{false: dns.RcodeRefused}[works.Load()]))
	}), "192.0.2.1")
	var got []int
	for i := range failuresOfProblem + 1 {
		works.Store(i == failuresOfProblem)
		c.from(z, "www.example.org.", dns.TypeA, false)
		got = append(got, len(c.names.ListProblems()))
	}
	if want := []int{0, 0, 0, 0, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("the problems after each query: %v, want %v", got, want)
	}
}
