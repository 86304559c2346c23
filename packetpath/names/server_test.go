package names

import (
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// crowd creates a network with a name that has many addresses.
func crowd(c *cluster) {
	n := network.Network{ID: home, Name: "home"}
	for i := range 100 {
		n.Records = append(n.Records, fmt.Sprintf("many A 10.1.9.%d", i))
	}
	c.lan(n, "laptop")
}

func TestProtocol(t *testing.T) {
	c := newCluster(t)
	crowd(c)
	server := c.serve(home)
	edns := func(size uint16, version uint8) func(*dns.Msg, *dns.Client) {
		return func(q *dns.Msg, _ *dns.Client) {
			q.SetEdns0(size, true)
			q.IsEdns0().SetVersion(version)
		}
	}
	tcp := func(_ *dns.Msg, c *dns.Client) { c.Net = "tcp" }
	for _, q := range []struct {
		name    string
		kind    uint16
		change  func(*dns.Msg, *dns.Client)
		records int
		check   func(r *dns.Msg) bool
	}{
		{"many.home.zt.", dns.TypeA, edns(512, 0), -1, func(r *dns.Msg) bool { return r.Truncated && r.Len() <= 512 }},
		{"many.home.zt.", dns.TypeA, edns(4096, 0), -1, func(r *dns.Msg) bool { return r.Truncated && r.Len() <= maxPacket && r.Len() > 1100 }},
		{"many.home.zt.", dns.TypeA, func(_ *dns.Msg, c *dns.Client) { c.UDPSize = 4096 }, -1, func(r *dns.Msg) bool { return r.Truncated && r.Len() <= 512 }},
		{"many.home.zt.", dns.TypeA, tcp, 100, func(r *dns.Msg) bool { return !r.Truncated }},
		{"laptop.home.zt.", dns.TypeA, edns(4096, 0), 1, func(r *dns.Msg) bool {
			return r.IsEdns0() != nil && r.IsEdns0().UDPSize() == maxPacket && r.IsEdns0().Do()
		}},
		{"laptop.home.zt.", dns.TypeA, edns(4096, 1), 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeBadVers }},
		{"laptop.home.zt.", dns.TypeA, tcp, 1, func(r *dns.Msg) bool { return r.IsEdns0() == nil && r.Authoritative && !r.RecursionAvailable }},
		{"many.home.zt.", dns.TypeANY, tcp, 1, func(r *dns.Msg) bool { return r.Answer[0].Header().Rrtype == dns.TypeHINFO }},
		{"nobody.home.zt.", dns.TypeANY, tcp, 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeNameError }},
		{"home.zt.", dns.TypeAXFR, tcp, 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeRefused }},
		{"laptop.home.zt.", dns.TypeA, func(q *dns.Msg, _ *dns.Client) { q.Question[0].Qclass = dns.ClassCHAOS }, 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeRefused }},
		{"laptop.home.zt.", dns.TypeA, func(q *dns.Msg, _ *dns.Client) { q.Opcode = dns.OpcodeNotify }, 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeNotImplemented }},
		{"laptop.home.zt.", dns.TypeA, func(q *dns.Msg, _ *dns.Client) { q.Opcode = dns.OpcodeUpdate }, 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeNotImplemented }},
		{"laptop.home.zt.", dns.TypeA, func(q *dns.Msg, _ *dns.Client) { q.Question = append(q.Question, q.Question[0]) }, 0, func(r *dns.Msg) bool { return r.Rcode == dns.RcodeFormatError }},
	} {
		r := ask(t, server, q.name, q.kind, q.change)
		r.Compress = true // as the server sent it
		if q.records >= 0 && len(r.Answer) != q.records || !q.check(r) {
			t.Errorf("%s %s: %d records, %d bytes\n%s", q.name, dns.TypeToString[q.kind], len(r.Answer), r.Len(), r)
		}
	}
}

// TestDamaged: damaged messages are ignored, and later queries are still answered.
func TestDamaged(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home"}, "laptop")
	server := c.serve(home)
	conn, err := net.Dial("udp", server)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	q := new(dns.Msg).SetQuestion("laptop.home.zt.", dns.TypeA)
	good, err := q.Pack()
	if err != nil {
		t.Fatal(err)
	}
	for n := range len(good) {
		if _, err := conn.Write(good[:n]); err != nil {
			t.Fatal(err)
		}
	}
	q.Response = true
	response, err := q.Pack()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(response); err != nil {
		t.Fatal(err)
	}
	for done := false; !done; done = c.names.Counters().Malformed > 0 {
		if got := text(ask(t, server, "laptop.home.zt.", dns.TypeA)); got != "A 10.1.0.1" {
			t.Fatal(got)
		}
	}
}

// TestConnections: a connection carries many queries, and a device has a limited number of connections.
func TestConnections(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home"}, "laptop")
	server := c.serve(home)
	dial := func() *dns.Conn {
		conn, err := dns.DialTimeout("tcp", server, 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	works := func(c *dns.Conn) bool {
		client := dns.Client{Timeout: 30 * time.Second}
		_, _, err := client.ExchangeWithConnContext(t.Context(), new(dns.Msg).SetQuestion("laptop.home.zt.", dns.TypeA), c)
		return err == nil
	}
	var all []*dns.Conn
	for range maxDeviceConnections {
		c := dial()
		for range 3 {
			if !works(c) {
				t.Fatalf("connection %d ended", len(all))
			}
		}
		all = append(all, c)
	}
	if works(dial()) {
		t.Errorf("a device has more than %d connections", maxDeviceConnections)
	}
	all[0].Close()
	for !works(dial()) { // until the server has noticed
	}
}

// TestRate: a device that sends too many queries is limited, and other devices are not affected.
func TestRate(t *testing.T) {
	n := newCluster(t).names
	one, two := n.client(home, netip.MustParseAddr("10.1.0.1")), n.client(home, netip.MustParseAddr("10.1.0.2"))
	asked := 0
	for one.allow(1) {
		asked++
	}
	if asked < queryBurst || one != two && !two.allow(1) {
		t.Errorf("%d queries at once", asked)
	}
	if p := home.SixPlane(1); n.client(home, p.Addr()) != n.client(home, p.Addr().Next()) {
		t.Error("a device with a /80 has many limits")
	}
}

// FuzzQuery: every query gets an answer that can be sent.
func FuzzQuery(f *testing.F) {
	c := newCluster(f)
	c.lan(network.Network{ID: home, Name: "home", RFC4193: true, SixPlane: true, Records: []string{"www CNAME laptop", "* CNAME x.y", "a TXT b"}}, "laptop", "a.b", "büro")
	for _, name := range []string{"laptop.home.zt.", "home.zt.", ".", `\000.home.zt.`, `a\.b.home.zt.`, "1.0.1.10.in-addr.arpa.", "1.2.3.ip6.arpa.", "x.ip6.arpa.", "www.", "*.home.zt."} {
		for _, kind := range []uint16{dns.TypeA, dns.TypePTR, dns.TypeANY, dns.TypeSOA} {
			b, err := new(dns.Msg).SetQuestion(name, kind).SetEdns0(4096, true).Pack()
			if err != nil {
				f.Fatal(err)
			}
			f.Add(b)
		}
	}
	s := &server{zone: c.names.open(home), ctx: f.Context()}
	f.Fuzz(func(t *testing.T, b []byte) {
		s.answer(b, netip.Addr{}, false, func(p []byte) {
			if err := new(dns.Msg).Unpack(p); err != nil || len(p) > maxPacket || p[2]>>7 == 0 || [2]byte(p) != [2]byte(b) {
				t.Errorf("%v\n%x\n%x", err, b, p)
			}
		}, s.running.Go)
		if n := c.names.Counters().Failed; n > 0 {
			t.Errorf("%x is too much for it", b)
		}
	})
}

// BenchmarkAnswer measures queries per second and core in a network of 100,000 devices. It includes parsing and packing, but no sockets.
func BenchmarkAnswer(b *testing.B) {
	c := newCluster(b)
	const devices = 100_000
	c.many(devices)
	s := &server{zone: c.names.open(home), ctx: b.Context()}
	for _, k := range []struct {
		what string
		kind uint16
		name func(i int) string
	}{
		{"address", dns.TypeA, func(i int) string { return fmt.Sprintf("device-%d.home.zt.", i) }},
		{"nobody", dns.TypeA, func(i int) string { return fmt.Sprintf("nobody-%d.home.zt.", i) }},
		{"reverse", dns.TypePTR, func(i int) string { return fmt.Sprintf("%d.%d.%d.10.in-addr.arpa.", i&255, i>>8&255, 1+i>>16) }},
	} {
		var packets [][]byte
		for i := range 10_000 {
			packet, err := new(dns.Msg).SetQuestion(k.name(i*7919%devices), k.kind).SetEdns0(maxPacket, false).Pack()
			if err != nil {
				b.Fatal(err)
			}
			packets = append(packets, packet)
		}
		b.Run(k.what, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				from := netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}) // a single device would hit its rate limit
				s.answer(packets[i%len(packets)], from, false, func([]byte) {}, s.running.Go)
			}
		})
	}
}

// BenchmarkChange measures the first query after a rename in a network of 100,000 devices, and the memory of the index.
func BenchmarkChange(b *testing.B) {
	const devices = 100_000
	c := newCluster(b)
	c.many(devices)
	before := heap()
	z := c.names.open(home)
	used := heap() - before
	i := 0
	for b.Loop() {
		b.StopTimer()
		c.rename(i%devices, 1, fmt.Sprint("renamed-", i))
		i++
		b.StartTimer()
		z.current()
	}
	b.ReportMetric(float64(used)/devices, "B/device")
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

// many creates a network with that many devices, called device-0 and so on.
func (c *cluster) many(devices int) {
	c.lan(network.Network{ID: home, Name: "home", Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/8")}}})
	c.rename(0, devices, "device")
}

// rename gives numbered names to n devices, and adds those that do not exist.
func (c *cluster) rename(first, n int, name string) {
	for i := first; i < first+n; {
		var changes network.DeviceChanges
		for ; i < first+n && len(changes) < network.MaxDeviceChanges; i++ {
			d := network.Device{Network: home, Address: vl1.Address(i + 1), Authorized: true, Name: fmt.Sprint(name, "-", i)}
			d.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{10, byte(1 + i>>16), byte(i >> 8), byte(i)})}
			changes = append(changes, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceName | network.DeviceAddresses, To: d})
		}
		c.apply(fsm.Devices{DeviceChanges: changes})
	}
}
