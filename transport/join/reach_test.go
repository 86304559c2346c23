package join_test

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// freeUDP returns an unused endpoint on loopback.
func freeUDP(t *testing.T, host string) netip.AddrPort {
	t.Helper()
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(host), 0)))
	if err != nil {
		t.Skip(err)
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort()
}

// respond runs a responder at the endpoints until the test ends.
func respond(t *testing.T, endpoints ...netip.AddrPort) *join.Responder {
	t.Helper()
	r := must(join.NewResponder())
	if err := r.Listen(endpoints); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = r.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	return r
}

func TestResponder(t *testing.T) {
	endpoints := []netip.AddrPort{freeUDP(t, "127.0.0.1"), freeUDP(t, "::1")}
	r := respond(t, endpoints...)
	p := probe.New(nil)
	p.UseIdentity(must(join.NewProbeIdentity()))
	for _, at := range endpoints {
		if rtt, err := p.Hello(t.Context(), *r.Identity(), at); err != nil || rtt <= 0 {
			t.Errorf("%v: %v after %v", at, err, rtt)
		}
	}
	// A probe for another identity at the same endpoint fails.
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := p.Hello(ctx, must(join.NewProbeIdentity()).Identity, endpoints[0]); err == nil {
		t.Error("another identity is answered")
	}
}

func TestResponderRefusesPortInUse(t *testing.T) {
	ap := freeUDP(t, "127.0.0.1")
	respond(t, ap)
	second := must(join.NewResponder())
	if err := second.Listen([]netip.AddrPort{freeUDP(t, "127.0.0.1"), ap}); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("two at one port: %v", err)
	}
	// For an address that this machine does not have, the responder opens the port on all addresses.
	far := must(join.NewResponder())
	if err := far.Listen([]netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr("192.0.2.77"), freeUDP(t, "127.0.0.1").Port())}); err != nil {
		t.Errorf("behind NAT: %v", err)
	}
	far.Close()
}

// TestResponderIsSilent: the responder answers only valid HELLOs.
func TestResponderIsSilent(t *testing.T) {
	ap := freeUDP(t, "127.0.0.1")
	r := respond(t, ap)
	from := must(join.NewProbeIdentity())
	key := must(from.Agree(&r.Identity().Key))
	hello := vl1.NewPacket(make([]byte, 2048), 7, r.Identity().Address, from.Address, vl1.VerbHello)
	hello = vl1.AppendHello(hello, &vl1.Hello{Protocol: 11, Clock: 1, Identity: from.Identity}, &key)
	vl1.Armor(hello, &key, vl1.SuitePoly1305)
	c := must(net.Dial("udp", ap.String()))
	defer c.Close()
	for i := range hello { // any bit
		bad := bytes.Clone(hello)
		bad[i] ^= 0x40
		if i == 18 { // flags: the hop count may change, the suite may not; bit 0x40 means fragmented
			bad = bad[:20]
		}
		if _, err := c.Write(bad); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Write(hello); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2048)
	_ = c.SetReadDeadline(time.Now().Add(5 * time.Second))
	n, err := c.Read(b)
	if err != nil || vl1.Dearmor(b[:n], &key) != nil {
		t.Fatalf("the good one: %v", err)
	}
	_, id, _, err := vl1.DecodeOK(b[:n])
	if err != nil || id != 7 {
		t.Errorf("the first answer is to packet %d (%v), want the good one", id, err)
	}
	if n > len(hello) {
		t.Errorf("an answer of %d bytes to a question of %d", n, len(hello))
	}
}

func TestClusterPort(t *testing.T) {
	address := freeUDP(t, "127.0.0.1").String()
	r := must(join.NewResponder())
	if err := r.ListenClusterPort(address); err != nil {
		t.Skip(err) // the port is free for UDP, but not for TCP
	}
	if err := must(join.NewResponder()).ListenClusterPort(address); err == nil {
		t.Error("a port that is in use was opened")
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) })
	defer running.Wait()
	defer cancel()

	const closed = "192.0.2.1:9995"
	firewall := func(ctx context.Context, to string) (net.Conn, error) {
		if to == closed {
			return nil, context.DeadlineExceeded
		}
		return new(net.Dialer).DialContext(ctx, "tcp", to)
	}
	at, err := join.ReachResponder(ctx, firewall, r.Identity(), closed, address)
	if err != nil {
		t.Fatalf("the address in the other family is not tried: %v", err)
	}
	p := probe.New(nil)
	p.UseIdentity(must(join.NewProbeIdentity()))
	if _, err := p.Hello(ctx, *r.Identity(), at); err != nil {
		t.Errorf("UDP: %v", err)
	}
	if _, err := join.ReachResponder(ctx, firewall, &must(join.NewProbeIdentity()).Identity, address); err == nil {
		t.Error("another machine counts as the one that joins")
	}

	members := []join.Member{{Address: address, Status: "up"}, {Address: closed, Status: "up"}, {Address: closed, Status: "down"}}
	tests := join.ReachMembers(ctx, firewall, "new", members, func(*join.Member) []string { return nil })
	if len(tests) != 2 || tests[0].Refusal() != nil || tests[1].Refusal() == nil {
		t.Fatalf("the results are %+v", tests)
	}
	if refusal := tests[1].Refusal(); refusal.Why != "new cannot connect to the cluster port "+closed+": no answer" || !refusal.Forceable {
		t.Errorf("the refusal is %+v", refusal)
	}
}
