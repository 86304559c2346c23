package names

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	home  = vl2.NetworkID(0x8056c2e21c000001)
	other = vl2.NetworkID(0x8056c2e21c000002)
)

// cluster is the state of a cluster without members.
type cluster struct {
	testing.TB
	machine *fsm.FSM
	index   uint64
	names   *Names
}

func newCluster(t testing.TB) *cluster {
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{TB: t, machine: machine, names: New(machine.View(), slog.New(slog.DiscardHandler))}
	c.apply(&fsm.Bootstrap{ID: [16]byte{1}, Created: 1, Root: vl1.Identity{Address: 0x8056c2e21c}, Name: "test"})
	c.apply(&fsm.Set{Key: "feature_level", Value: "3"})
	return c
}

func (c *cluster) apply(cmd fsm.Command) {
	c.Helper()
	b, err := fsm.Encode(cmd)
	if err != nil {
		c.Fatal(err)
	}
	c.index++
	fsm.Stamp(b, int64(1_700_000_000_000+c.index))
	if r := c.machine.Apply(&raft.Log{Index: c.index, Type: raft.LogCommand, Data: b}).(fsm.Response); r.Err != nil {
		c.Fatal(r.Err)
	}
}

// lan creates a network with the devices 0000000001, 0000000002 and so on, which have the given names.
func (c *cluster) lan(n network.Network, names ...string) {
	c.Helper()
	if n.Routes == nil {
		n.Routes = []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/16")}, {Target: netip.MustParsePrefix("fd00:1::/64")}}
	}
	c.apply(&fsm.Network{Op: network.NetworkCreate, Set: settings, To: n})
	for i, name := range names {
		c.device(n.ID, vl1.Address(i+1), name, fmt.Sprintf("10.1.0.%d", i+1), fmt.Sprintf("fd00:1::%x", i+1))
	}
}

const settings = network.NetworkName | network.NetworkAssign | network.NetworkRoutes | network.NetworkDNS | network.NetworkServices | network.NetworkRecords | network.NetworkResolvers

func (c *cluster) device(id vl2.NetworkID, a vl1.Address, name string, ips ...string) {
	c.Helper()
	d := network.Device{Network: id, Address: a, Authorized: true, Name: name}
	for _, ip := range ips {
		d.Addresses = append(d.Addresses, netip.MustParseAddr(ip))
	}
	c.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceName | network.DeviceAddresses, To: d}}})
}

// sockets returns a UDP and a TCP socket with the same port.
func sockets(t testing.TB) (net.PacketConn, net.Listener) {
	t.Helper()
	for {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err == nil {
			return udp, tcp
		}
		tcp.Close() // another program has the port for UDP
	}
}

// serve serves a network on sockets of this machine and returns their address.
func (c *cluster) serve(id vl2.NetworkID) string {
	c.Helper()
	udp, tcp := sockets(c)
	done := make(chan struct{})
	go func() { c.names.Serve(c.Context(), id, udp, tcp); close(done) }()
	c.Cleanup(func() { <-done })
	return tcp.Addr().String()
}

// ask returns the answer of a server to a query.
func ask(t testing.TB, server, name string, kind uint16, change ...func(*dns.Msg, *dns.Client)) *dns.Msg {
	t.Helper()
	q, c := new(dns.Msg).SetQuestion(name, kind), &dns.Client{Timeout: 30 * time.Second}
	for _, f := range change {
		f(q, c)
	}
	r, _, err := c.ExchangeContext(t.Context(), q, server)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return r
}

// text formats an answer: its records without name and class, or the reason why there are none.
func text(r *dns.Msg) string {
	var all []string
	for _, rr := range r.Answer {
		all = append(all, dns.TypeToString[rr.Header().Rrtype]+" "+strings.TrimPrefix(rr.String(), rr.Header().String()))
	}
	slices.Sort(all)
	if len(all) == 0 {
		all = append(all, dns.RcodeToString[r.Rcode])
		if r.Rcode == dns.RcodeSuccess {
			all[0] = "NODATA"
		}
	}
	return strings.Join(all, ", ")
}

func TestNames(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{
		ID: home, Name: "Home", RFC4193: true, SixPlane: true,
		Services: []network.Service{{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}},
	}, "laptop", "", "Anna's Laptop", "printer.office", "laptop", "dns", "büro")
	c.lan(network.Network{ID: other, Name: "other"}, "secret")
	server := c.serve(home)
	for _, q := range []struct {
		name string
		kind uint16
		want string
	}{
		{"laptop.home.zt.", dns.TypeA, "A 10.1.0.1"},
		{"LapTop.hOme.zt.", dns.TypeA, "A 10.1.0.1"},
		{"laptop.home.zt.", dns.TypeAAAA, "AAAA fc9c:56c2:e300:0:1::1, AAAA fd00:1::1, AAAA fd80:56c2:e21c:0:199:9300:0:1"},
		{"laptop.home.zt.", dns.TypeMX, "NODATA"},
		{"0000000002.home.zt.", dns.TypeA, "A 10.1.0.2"},
		{"zt-0000000002.home.zt.", dns.TypeA, "A 10.1.0.2"},
		{"annas-laptop.home.zt.", dns.TypeA, "A 10.1.0.3"},
		{`Anna's\032Laptop.home.zt.`, dns.TypeA, "A 10.1.0.3"},
		{"printer.office.home.zt.", dns.TypeA, "A 10.1.0.4"},
		{"office.home.zt.", dns.TypeA, "NODATA"},
		{"dns.home.zt.", dns.TypeA, "A 10.1.0.53"},
		{"xn--bro-hoa.home.zt.", dns.TypeA, "A 10.1.0.7"},
		{`b\195\188ro.home.zt.`, dns.TypeA, "A 10.1.0.7"},
		{"home.zt.", dns.TypeA, "NODATA"},
		{"home.zt.", dns.TypeNS, "NS dns.home.zt."},
		{"nobody.home.zt.", dns.TypeA, "NXDOMAIN"},
		{"secret.home.zt.", dns.TypeA, "NXDOMAIN"},
		{"secret.other.zt.", dns.TypeA, "REFUSED"},
		{"example.com.", dns.TypeA, "REFUSED"},
		{"1.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR laptop.home.zt."},
		{"5.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR 0000000005.home.zt."},
		{"6.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR 0000000006.home.zt."},
		{"53.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR dns.home.zt."},
		{"99.0.1.10.in-addr.arpa.", dns.TypePTR, "NXDOMAIN"},
		{"1.1.168.192.in-addr.arpa.", dns.TypePTR, "NXDOMAIN"},
		{"8.8.8.8.in-addr.arpa.", dns.TypePTR, "REFUSED"},
		{"lb._dns-sd._udp.0.0.1.10.in-addr.arpa.", dns.TypePTR, "NXDOMAIN"},
		{"1.10.in-addr.arpa.", dns.TypePTR, "NODATA"},
	} {
		r := ask(t, server, q.name, q.kind)
		if got := text(r); got != q.want {
			t.Errorf("%s %s: %s, want %s", q.name, dns.TypeToString[q.kind], got, q.want)
		}
		if len(r.Answer) == 0 && r.Rcode != dns.RcodeRefused && (len(r.Ns) != 1 || !dns.IsSubDomain(r.Ns[0].Header().Name, q.name)) {
			t.Errorf("%s: %v says for how long it does not exist", q.name, r.Ns)
		}
		if len(r.Answer) > 0 && r.Answer[0].Header().Name != r.Question[0].Name {
			t.Errorf("%s is answered as %s", q.name, r.Answer[0].Header().Name)
		}
	}
	for _, ip := range []string{"fd00:1::4", "fc9c:56c2:e300:0:4::1", "fc9c:56c2:e300:0:4:77::", "fd80:56c2:e21c:0:199:9300:0:4"} {
		name, err := dns.ReverseAddr(ip)
		if err != nil {
			t.Fatal(err)
		}
		if got := text(ask(t, server, name, dns.TypePTR)); got != "PTR printer.office.home.zt." {
			t.Errorf("%s: %s", ip, got)
		}
	}
}

// TestNameOfDevice: Name returns names that resolve, even on a member that serves no queries.
func TestNameOfDevice(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home"}, "Anna's Laptop", "annas laptop")
	if got := c.names.Name(home, 1); got != "" {
		t.Errorf("%s, and nobody answers for it", got)
	}
	dns := network.Service{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}
	c.apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkServices, To: network.Network{ID: home, Services: []network.Service{dns}}})
	for a, want := range map[vl1.Address]string{1: "annas-laptop.home.zt", 2: "0000000002.home.zt", 3: ""} {
		if got := c.names.Name(home, a); got != want {
			t.Errorf("%s is %q, want %q", a, got, want)
		}
	}
}

// TestUnused: the index of an unused network is removed after a while.
func TestUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.lan(network.Network{ID: home, Name: "home"}, "laptop")
		c.lan(network.Network{ID: other, Name: "other"}, "laptop")
		c.names.close(c.names.open(home))
		time.Sleep(keep / 2)
		c.names.close(c.names.open(other))
		if len(c.names.zones) != 2 {
			t.Errorf("%d networks, two were used a moment ago", len(c.names.zones))
		}
		time.Sleep(keep/2 + time.Second)
		c.names.close(c.names.open(other))
		if z := c.names.zones[other]; len(c.names.zones) != 1 || z == nil {
			t.Errorf("%d networks, one was used a moment ago", len(c.names.zones))
		}
	})
}

// TestChanges: an answer reflects the log at the time of the query.
func TestChanges(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home"}, "one", "two")
	server := c.serve(home)
	want := func(name, want string) {
		t.Helper()
		if got := text(ask(t, server, name, dns.TypeA)); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	want("one.home.zt.", "A 10.1.0.1")
	c.device(home, 2, "one", "10.1.0.2")
	want("one.home.zt.", "A 10.1.0.1")
	want("two.home.zt.", "NXDOMAIN")
	c.device(home, 1, "two", "10.1.0.1")
	want("one.home.zt.", "A 10.1.0.2")
	want("two.home.zt.", "A 10.1.0.1")
	c.device(home, 2, "one", "10.1.0.9")
	want("one.home.zt.", "A 10.1.0.9")
	c.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: home, Address: 2}}}})
	want("one.home.zt.", "NXDOMAIN")
	want("0000000002.home.zt.", "NXDOMAIN")
	c.device(home, 3, "two.lab.example", "10.1.0.3")
	c.apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkDNS, To: network.Network{ID: home, DNSDomain: "Lab.Example."}})
	want("two.home.zt.", "REFUSED")
	want("two.lab.example.", "A 10.1.0.1")
	c.device(home, 1, "", "10.1.0.1")
	want("two.lab.example.", "A 10.1.0.3")
	c.apply(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: home}})
	want("two.lab.example.", "REFUSED")
}
