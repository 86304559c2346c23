package forward

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// noStacks stands in for the IP stacks, in which nothing answers.
type noStacks struct{ inside.Stacks }

func (noStacks) DialUDP(vl2.NetworkID, netip.Addr, netip.AddrPort) (inside.Datagrams, error) {
	return nil, context.DeadlineExceeded
}

// home returns the Forwarder of a network with the service dns at 10.9.0.1, and the devices pi (1), gw (2) and a blocked one (3) at
// 10.9.0.11 and up. own is a subnet of the server, or "".
func home(t *testing.T, own string, change func(*network.Network)) *Forwarder {
	t.Helper()
	n := network.Network{
		ID: lan, RFC4193: true, Services: []network.Service{{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.9.0.1")}}},
		Routes: []vl2.Route{
			{Target: netip.MustParsePrefix("10.9.0.0/24")},
			{Target: netip.MustParsePrefix("172.16.0.0/16"), Via: netip.MustParseAddr("10.9.0.12")},
		},
		GatewayRoutes: []network.GatewayRoute{through("192.168.7.0/24", 2), through("0.0.0.0/0", 2), through("172.16.3.0/24", 3)},
	}
	if change != nil {
		change(&n)
	}
	w := network.NewWriter(nil)
	w.SetLevel(inside.Level)
	set := network.NetworkServices | network.NetworkRoutes | network.NetworkGatewayRoutes | network.NetworkAssign | network.NetworkResolvers
	if n.Policy != "" {
		set, n.PolicyLevel = set|network.NetworkRules|network.NetworkPolicy|network.NetworkPolicyLevel, network.ClosedPolicyLevel
		n.Rules = vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})
	}
	err := w.Network(1, 1000, &network.Change{Op: network.NetworkCreate, Set: set, To: n})
	for i, name := range []string{"pi", "gw", "blocked"} {
		d := network.Device{
			Network: lan, Address: vl1.Address(i + 1), Name: name, Authorized: name != "blocked",
			Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 9, 0, byte(11 + i)})},
		}
		const fields = network.DeviceName | network.DeviceAuthorized | network.DeviceAddresses
		err = errors.Join(err, w.Devices(uint64(i+2), 1000, network.DeviceChanges{{Set: fields, To: d}}))
	}
	if err != nil {
		t.Fatal(err)
	}
	f, nets := New(1, nil, slog.New(slog.DiscardHandler)), w.Set()
	f.nets, f.level, f.timing = func() *network.Set { return nets }, func() uint16 { return inside.Level }, quick
	f.subnets.list = func() (datadir.Interfaces, error) {
		subnet, err := netip.ParsePrefix(own)
		return datadir.Interfaces{Subnets: []netip.Prefix{subnet}}, err
	}
	f.SetStacks(noStacks{})
	return f
}

func through(target string, gateway vl1.Address, audience ...string) network.GatewayRoute {
	return network.GatewayRoute{Target: netip.MustParsePrefix(target), Through: []vl1.Address{gateway}, For: audience}
}

func TestWayToTarget(t *testing.T) {
	const fromService, outside = "10.9.0.1", "invalid IP"
	policy := func(text string) func(*network.Network) { return func(n *network.Network) { n.Policy = text } }
	routes := func(all ...network.GatewayRoute) func(*network.Network) {
		return func(n *network.Network) { n.GatewayRoutes = all }
	}
	const lan7 = "192.168.7.0/24"
	for _, c := range []struct {
		name, to, own string
		change        func(*network.Network)
		want          string // the source address, or the error
	}{
		{"device", "10.9.0.11", "", nil, fromService},
		{"blocked device", "10.9.0.13", "", nil, "device 0000000003 is not authorized"},
		{"address without a device", "10.9.0.77", "", nil, outside},
		{"computed address", lan.RFC4193(1).Addr().String(), "", nil, "service dns has no address of that IP version: add one with --address"},
		{"behind a gateway", "192.168.7.53", "", nil, fromService},
		{"behind a plain route", "172.16.1.1", "", nil, fromService},
		{"narrower route of a blocked gateway", "172.16.3.1", "", nil, "no gateway to 172.16.3.0/24 is authorized"},
		{"only behind an exit node", "192.0.2.1", "", nil, outside},
		{"server in the LAN", "192.168.7.53", lan7, nil, outside},
		{"server in a wider range", "192.168.7.53", "192.168.0.0/16", nil, fromService},
		{"server is a device", "10.9.0.11", "10.9.0.0/24", nil, outside},
		{"allowed device", "10.9.0.11", "", policy("dns reaches pi on dns"), fromService},
		{"other port", "10.9.0.11", "", policy("dns reaches pi on tcp/53"), "the policy lacks the sentence: dns reaches pi on udp/53"},
		{"everybody is no service", "10.9.0.11", "", policy("everybody reaches everybody"), "the policy lacks the sentence: dns reaches pi on udp/53"},
		{"allowed host", "192.168.7.53", "", policy("dns reaches 192.168.7.53"), fromService},
		{"only its gateway", "192.168.7.53", "", policy("dns reaches gw"), "the policy lacks the sentence: dns reaches 192.168.7.53 on udp/53"},
		{"server is a device, service is named", "10.9.0.11", "10.9.0.0/24", policy("dns reaches pi"), fromService},
		{"server is a device, service is not named", "10.9.0.11", "10.9.0.0/24", policy("gw reaches pi"), outside},
		{"route for some", "192.168.7.53", "", routes(through(lan7, 2, "pi")), fromService},
		{"route for all goes first", "192.168.7.53", "", routes(through(lan7, 3, "pi"), through(lan7, 2)), fromService},
		{
			"two sites", "192.168.7.53", "", routes(through(lan7, 2, "pi"), through(lan7, 1, "gw")),
			"several sites have the range 192.168.7.0/24: add a narrower route to this address",
		},
	} {
		f, to := home(t, c.own, c.change), netip.AddrPortFrom(netip.MustParseAddr(c.to), 53)
		from, err := f.dnsDialer(lan).source(network.UDP, to)
		got := from.String()
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		n, _ := f.nets().Network(lan)
		if allocations := testing.AllocsPerRun(10, func() { inside.Locate(f.nets(), n.Network, to.Addr()) }); allocations > 0 {
			t.Errorf("%s: %v allocations", c.name, allocations)
		}
		f.level = func() uint16 { return inside.Level - 1 }
		if from, err := f.dnsDialer(lan).source(network.UDP, to); from.IsValid() || err != nil {
			t.Errorf("%s at the level before: %s, %v", c.name, from, err)
		}
	}
}

// TestResolverHealth: a resolver inside the network is checked from the start, and one outside only after a query has failed.
func TestResolverHealth(t *testing.T) {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var queries atomic.Int32
	var answers atomic.Bool
	go func() {
		b := make([]byte, 512)
		for n, from, err := c.ReadFrom(b); err == nil; n, from, err = c.ReadFrom(b) {
			queries.Add(1)
			if answers.Load() {
				_, _ = c.WriteTo(b[:n], from)
			}
		}
	}()
	outside := c.LocalAddr().String()
	f := home(t, "", func(n *network.Network) { n.Resolvers = []string{"10.9.0.11:53", outside} })
	f.timing.timeout = 200 * time.Millisecond
	run(t, f)
	await := func(resolvers ...string) {
		t.Helper()
		var want []string
		for _, r := range resolvers {
			want = append(want, "network 1122334455000001: this server does not reach the resolver "+r+": no answer")
		}
		got := func() string { return strings.Join(problem.Texts(f.ListProblems()), "\n") }
		if !(testenv.Waiter{Limit: time.Minute, Pause: time.Millisecond}).Poll(func() bool { return got() == strings.Join(want, "\n") }) {
			t.Fatalf("problems: %q, want %q", got(), want)
		}
	}
	await("10.9.0.11:53")
	if n := queries.Load(); n > 0 {
		t.Errorf("%d queries to a resolver outside, without a cause", n)
	}
	f.Resolvers().SuspectResolver(lan, netip.MustParseAddrPort(outside))
	await("10.9.0.11:53", outside)
	answers.Store(true)
	await("10.9.0.11:53")
}
