package names

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
)

// resolver starts a DNS server on this machine, for UDP and TCP, and returns its address.
func resolver(t *testing.T, answer func(w dns.ResponseWriter, q *dns.Msg)) string {
	t.Helper()
	udp, tcp := sockets(t)
	for _, s := range []*dns.Server{{PacketConn: udp}, {Listener: tcp}} {
		s.Handler = dns.HandlerFunc(answer)
		started := make(chan struct{})
		s.NotifyStartedFunc = func() { close(started) }
		go func() { _ = s.ActivateAndServe() }()
		<-started
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	return tcp.Addr().String()
}

// outside simulates public DNS: each name has the address 192.0.2.1, and big.example.com has many TXT records.
func outside(w dns.ResponseWriter, q *dns.Msg) {
	r := new(dns.Msg).SetReply(q)
	switch name := q.Question[0].Name; name {
	case "big.example.com.":
		for i := range 100 {
			r.Answer = append(r.Answer, &dns.TXT{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: 9}, Txt: []string{fmt.Sprintf("text number %d", i)}})
		}
	case "nobody.example.com.":
		r.Rcode = dns.RcodeNameError
	default:
		r.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 9}, A: net.IPv4(192, 0, 2, 1)}}
	}
	if w.RemoteAddr().Network() == "udp" {
		r.Truncate(maxPacket)
	}
	_ = w.WriteMsg(r)
}

// from sends a query from a device's address, without a socket.
func (c *cluster) from(z *zone, name string, kind uint16, tcp bool) *dns.Msg {
	return c.answer(z, new(dns.Msg).SetQuestion(name, kind), "10.1.0.1", tcp)
}

func (c *cluster) answer(z *zone, q *dns.Msg, from string, tcp bool) *dns.Msg {
	r, elsewhere := z.reply(q, netip.MustParseAddr(from))
	if elsewhere != "" {
		z.forward(c.Context(), q, r, elsewhere, netip.MustParseAddr(from), tcp)
	}
	return r
}

func TestForward(t *testing.T) {
	var asked atomic.Int32
	good := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) { asked.Add(1); outside(w, q) })
	failing := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		_ = w.WriteMsg(new(dns.Msg).SetRcode(q, dns.RcodeServerFailure))
	})
	lying := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		r := new(dns.Msg).SetReply(q)
		r.Question[0].Name = "other.example.com."
		_ = w.WriteMsg(r)
	})
	silent := resolver(t, func(dns.ResponseWriter, *dns.Msg) {})
	closed, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()

	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home", Records: []string{"out CNAME www.example.com."}, Resolvers: []string{closed.LocalAddr().String(), silent, failing, lying, good}}, "laptop")
	c.names.timeout = time.Minute // the machine may be busy
	z := c.names.open(home)
	for _, q := range []struct {
		name string
		kind uint16
		want string
	}{
		{"www.eXample.com.", dns.TypeA, "A 192.0.2.1"},
		{"out.home.zt.", dns.TypeA, "A 192.0.2.1, CNAME www.example.com."},
		{"nobody.example.com.", dns.TypeA, "NXDOMAIN"},
		{"laptop.home.zt.", dns.TypeA, "A 10.1.0.1"},
		{"8.8.8.8.in-addr.arpa.", dns.TypeA, "A 192.0.2.1"},
	} {
		r := c.from(z, q.name, q.kind, false)
		if got := text(r); got != q.want || !r.RecursionAvailable {
			t.Errorf("%s: %s, want %s", q.name, got, q.want)
		}
		if len(r.Answer) > 0 && r.Answer[0].Header().Name != q.name {
			t.Errorf("%s is answered as %s", q.name, r.Answer[0].Header().Name)
		}
	}
	if r := c.from(z, "big.example.com.", dns.TypeTXT, false); !r.Truncated {
		t.Errorf("%d records over UDP", len(r.Answer))
	}
	if r := c.from(z, "big.example.com.", dns.TypeTXT, true); len(r.Answer) != 100 || r.Truncated {
		t.Errorf("%d records over TCP", len(r.Answer))
	}
	before := asked.Load()
	for _, name := range []string{"1.1.168.192.in-addr.arpa.", "x.1.1.10.in-addr.arpa.", "1.0.0.0.d.f.ip6.arpa.", "nobody.home.zt.", "secret.other.zt.", "localhost.", "x.invalid."} {
		if r := c.from(z, name, dns.TypePTR, false); len(r.Answer) > 0 || asked.Load() != before {
			t.Errorf("%s left the network: %s", name, text(r))
		}
	}
	if got := c.names.Counters(); got.Forwarded != 6 || got.Failed != 0 {
		t.Errorf("%+v", got)
	}
}

// TestForwardFails: if no resolver answers, the device gets an error before its own timeout.
func TestForwardFails(t *testing.T) {
	failing := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) { _ = w.WriteMsg(new(dns.Msg).SetRcode(q, dns.RcodeRefused)) })
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home", Resolvers: []string{failing}})
	c.lan(network.Network{ID: other, Name: "other", Resolvers: []string{"10.1.0.1:53"}})
	if got := text(c.from(c.names.open(home), "example.com.", dns.TypeA, false)); got != "REFUSED" {
		t.Errorf("the resolver refuses: %s", got)
	}
	silent := resolver(t, func(dns.ResponseWriter, *dns.Msg) {})
	c.names.timeout = time.Hour
	c.apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkResolvers, To: network.Network{ID: home, Resolvers: []string{silent, failing}}})
	if got := text(c.from(c.names.open(home), "example.com.", dns.TypeA, false)); got != "REFUSED" {
		t.Errorf("one resolver refuses, the other is silent: %s", got)
	}
	if got := text(c.from(c.names.open(other), "example.com.", dns.TypeA, false)); got != "REFUSED" {
		t.Errorf("the resolver itself asks: %s", got)
	}
}

// TestPanic: a panic during a query does not crash the root, even in the goroutine of a forwarded query.
func TestPanic(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home", Resolvers: []string{resolver(t, outside)}}, "laptop")
	s := &server{zone: c.names.open(home), ctx: t.Context()}
	for i, name := range []string{"laptop.home.zt.", "example.com."} {
		q, err := new(dns.Msg).SetQuestion(name, dns.TypeA).Pack()
		if err != nil {
			t.Fatal(err)
		}
		s.answer(q, netip.MustParseAddr("10.1.0.1"), false, func([]byte) { panic("odd") }, s.running.Go)
		s.running.Wait()
		if n := c.names.Counters().Failed; n != uint64(i+1) {
			t.Errorf("%s: %d queries failed", name, n)
		}
	}
}

// TestForwardCircle: a query that returns from another address, and without its mark, does not cause a growing loop.
func TestForwardCircle(t *testing.T) {
	c := newCluster(t)
	c.names.timeout = time.Second
	c.lan(network.Network{ID: home, Name: "home"})
	z := c.names.open(home)
	var asked atomic.Int32
	circle := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		asked.Add(1)
		q.Extra = nil
		_ = w.WriteMsg(c.answer(z, q, "10.1.0.2", false))
	})
	c.apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkResolvers, To: network.Network{ID: home, Resolvers: []string{circle}}})
	if got := text(c.from(z, "example.com.", dns.TypeA, false)); got != "SERVFAIL" || asked.Load() > minAttempts {
		t.Errorf("%s after %d questions", got, asked.Load())
	}
}

// TestSlowQueryOverTCP: a query that waits for a resolver holds up no other, and is answered although the device has closed its side.
func TestSlowQueryOverTCP(t *testing.T) {
	slow, release := context.WithCancel(t.Context())
	defer release()
	upstream := resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		if q.Question[0].Name == "slow.example.com." {
			<-slow.Done()
		}
		outside(w, q)
	})
	c := newCluster(t)
	c.names.timeout = time.Minute
	c.lan(network.Network{ID: home, Name: "home", Resolvers: []string{upstream}}, "laptop")
	udp, l := sockets(t)
	defer udp.Close()
	defer l.Close()
	conn, err := dns.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	s := &server{zone: c.names.open(home), ctx: t.Context()}
	s.running.Go(func() {
		defer accepted.Close()
		s.connection(accepted, netip.MustParseAddr("10.1.0.1")) // not from loopback: a resolver's own queries are refused
	})
	t.Cleanup(s.running.Wait)
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	send := func(name string) {
		if err := conn.WriteMsg(new(dns.Msg).SetQuestion(name, dns.TypeA)); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(name string) {
		if r, err := conn.ReadMsg(); err != nil || r.Question[0].Name != name || len(r.Answer) != 1 {
			t.Fatalf("the next answer is %v, %v; want one for %s", r, err, name)
		}
	}
	send("slow.example.com.")
	for _, name := range []string{"laptop.home.zt.", "quick.example.com."} {
		send(name)
		expect(name)
	}
	_ = conn.Conn.(*net.TCPConn).CloseWrite()
	release()
	expect("slow.example.com.")
}
