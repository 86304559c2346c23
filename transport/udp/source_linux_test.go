package udp_test

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/udp"
)

// TestSources: the source that was set counts only for messages without a local address. Linux has all of 127.0.0.0/8.
func TestSources(t *testing.T) {
	conn, err := udp.Listen(netip.MustParseAddrPort("0.0.0.0:0"), udp.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	ip := netip.MustParseAddr
	for _, c := range []struct {
		sources     []netip.Addr
		local, want netip.Addr
	}{
		{want: ip("127.0.0.1")},
		{sources: []netip.Addr{ip("::1"), ip("10.0.0.1"), ip("127.0.0.7"), ip("127.0.0.8")}, want: ip("127.0.0.7")},
		{sources: []netip.Addr{ip("127.0.0.7")}, local: ip("127.0.0.9"), want: ip("127.0.0.9")},
		{want: ip("127.0.0.1")},
	} {
		conn.(udp.SourceSetter).SetSources(c.sources)
		m := udp.Message{Buf: []byte{1}, N: 1, Addr: client.LocalAddr().(*net.UDPAddr).AddrPort(), Local: c.local}
		if sent, err := conn.NewSender(1).Write([]udp.Message{m}); sent != 1 || err != nil {
			t.Fatalf("sent %d, %v", sent, err)
		}
		if _, from, err := client.ReadFromUDPAddrPort(m.Buf); err != nil || from.Addr() != c.want {
			t.Errorf("sources %v, local %v: came from %v, %v; want %v", c.sources, c.local, from, err, c.want)
		}
	}
}
