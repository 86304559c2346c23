package services_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/transport/vl1"
)

var serviceIPv6 = netip.MustParseAddr("fd01::1")

func dialingCluster(t *testing.T, members int, options func(*services.Options)) *lab {
	t.Helper()
	l := newCluster(t, members, func(n *network.Network) {
		n.Services[0].Addresses = append(n.Services[0].Addresses, serviceIPv6)
	}, options)
	l.Apply(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(inside.Level)})
	for _, m := range l.members {
		l.until("the services have the feature level", func() bool {
			c, err := m.services.Stacks().DialUDP(l.id, serviceIP, netip.MustParseAddrPort("10.1.0.2:7"))
			return err == nil && c.Close() == nil
		})
	}
	return l
}

// serveEcho returns what port 7 of an address gets by TCP and UDP. The result counts the accepted connections.
func (m *machine) serveEcho(ip netip.Addr) *atomic.Int32 {
	m.Helper()
	protocol, port := ipv4.ProtocolNumber, at(ip, 7)
	if ip.Is6() {
		protocol = ipv6.ProtocolNumber
	}
	l, err := gonet.ListenTCP(m.stack, port, protocol)
	if err != nil {
		m.Fatal(err)
	}
	packets, err := gonet.DialUDP(m.stack, &port, nil, protocol)
	if err != nil {
		m.Fatal(err)
	}
	go echo{}.UDP(m.Context(), forward.Port{}, packets)
	context.AfterFunc(m.Context(), l.Shutdown)
	accepted := new(atomic.Int32)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			accepted.Add(1)
			go func() { _, _ = io.Copy(c, c); _ = c.Close() }()
		}
	}()
	return accepted
}

// dial opens a TCP connection and a UDP flow from a member to port 7.
func (l *lab) dial(from *member, to netip.Addr) (tcp, udp net.Conn) {
	l.Helper()
	source := serviceIP
	if to.Is6() {
		source = serviceIPv6
	}
	ctx, cancel := context.WithTimeout(l.Context(), patience)
	defer cancel()
	tcp, err := from.services.Stacks().DialTCP(ctx, l.id, source, netip.AddrPortFrom(to, 7))
	if err != nil {
		l.Fatalf("member %d: %v; %+v", from.ID, err, from.services.Stats())
	}
	udp, err = from.services.Stacks().DialUDP(l.id, source, netip.AddrPortFrom(to, 7))
	if err != nil {
		l.Fatal(err)
	}
	l.Cleanup(func() { _ = tcp.Close(); _ = udp.Close() })
	return tcp, udp
}

func (l *lab) expectEcho(tcp, udp net.Conn) {
	l.Helper()
	data, got := make([]byte, 20_000), make([]byte, 20_000)
	_, _ = rand.Read(data)
	_ = tcp.SetDeadline(time.Now().Add(patience))
	if _, err := tcp.Write(data); err != nil {
		l.Fatal(err)
	}
	if _, err := io.ReadFull(tcp, got); err != nil || !bytes.Equal(got, data) {
		l.Fatalf("TCP from %s: %v", tcp.LocalAddr(), err)
	}
	l.until("an answer by UDP", func() bool {
		_ = udp.SetDeadline(time.Now().Add(time.Second))
		_, _ = udp.Write(data[:1200])
		n, _ := udp.Read(got)
		return bytes.Equal(got[:n], data[:1200])
	})
}

// TestDial: each member reaches a device, wherever that is attached, and the connections survive its move.
func TestDial(t *testing.T) {
	l := dialingCluster(t, 3, nil)
	m := l.machine(1, nil)
	var open [][2]net.Conn
	for _, ip := range []netip.Addr{m.ip, netip.MustParseAddr("fd01::65")} {
		m.serveEcho(ip)
		for _, from := range l.members {
			tcp, udp := l.dial(from, ip)
			l.expectEcho(tcp, udp)
			open = append(open, [2]net.Conn{tcp, udp})
		}
	}
	m.move(l.members[2])
	for _, c := range open {
		l.expectEcho(c[0], c[1])
	}
}

// TestDialedFlowsNeedNoState: DNS asks from a new port each time, which must not fill the table of flows.
func TestDialedFlowsNeedNoState(t *testing.T) {
	l := dialingCluster(t, 2, nil)
	m := l.machine(1, nil)
	m.serveEcho(m.ip)
	answers := 0
	l.until("50 answers", func() bool {
		c, err := l.members[1].services.Stacks().DialUDP(l.id, serviceIP, netip.AddrPortFrom(m.ip, 7))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Second))
		_, _ = c.Write([]byte("query"))
		if _, err := c.Read(make([]byte, 10)); err == nil {
			answers++
		}
		return answers == 50
	})
	for _, member := range l.members {
		if flows := member.services.Stats().Flows; flows > 0 {
			t.Errorf("member %d has %d flows", member.ID, flows)
		}
	}
}

// TestProbePort: the listening program notices no probe, and a closed port is reported as one.
func TestProbePort(t *testing.T) {
	l := dialingCluster(t, 2, nil)
	m := l.machine(1, nil)
	accepted := m.serveEcho(m.ip)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, from := range l.members {
		if err := from.services.Stacks().ProbeTCP(ctx, l.id, serviceIP, netip.AddrPortFrom(m.ip, 7)); err != nil {
			t.Errorf("member %d: %v", from.ID, err)
		}
		if err := from.services.Stacks().ProbeTCP(ctx, l.id, serviceIP, netip.AddrPortFrom(m.ip, 8)); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("member %d, closed port: %v", from.ID, err)
		}
	}
	l.expectEcho(l.dial(l.members[1], m.ip)) // it is accepted after the probes would have been
	if n := accepted.Load(); n != 1 {
		t.Errorf("the program has accepted %d connections", n)
	}

	c, err := l.services.Stacks().DialUDP(l.id, serviceIP, netip.AddrPortFrom(m.ip, 8))
	if err != nil {
		t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(time.Millisecond))
	if err := c.Wait(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("silence: %v", err)
	}
	_ = c.SetDeadline(time.Now().Add(patience))
	_, _ = c.Write(nil)
	if err := c.Wait(); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("closed UDP port: %v", err)
	}
	_ = c.Close()
	if _, err := c.Read(nil); err == nil {
		t.Error("a closed socket is read")
	}
}

// choosing is a controller that gives services one gateway.
type choosing struct {
	services.Controller
	gateway *atomic.Uint64
}

func (c choosing) GatewayOfServices(*network.Network, *network.GatewayRoute) vl1.Address {
	return vl1.Address(c.gateway.Load())
}

// TestDialThroughGateways: connections follow the chosen gateway, and another device cannot answer for the LAN.
func TestDialThroughGateways(t *testing.T) {
	var chosen atomic.Uint64
	l := dialingCluster(t, 2, func(o *services.Options) { o.Controller = choosing{o.Controller, &chosen} })
	host := netip.MustParseAddr("192.168.7.53")
	var machines []*machine
	var accepted []*atomic.Int32
	for number := range 3 {
		m := l.machine(number+1, nil)
		address := tcpip.ProtocolAddress{Protocol: ipv4.ProtocolNumber, AddressWithPrefix: netip.PrefixFrom(host, host.BitLen())}
		if err := m.stack.AddProtocolAddress(1, address, stack.AddressProperties{}); err != nil {
			t.Fatal(err)
		}
		machines, accepted = append(machines, m), append(accepted, m.serveEcho(host))
	}
	route := network.GatewayRoute{Target: netip.MustParsePrefix("192.168.7.0/24"), Through: []vl1.Address{machines[0].ID.Address, machines[1].ID.Address}}
	l.Apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkGatewayRoutes, To: network.Network{ID: l.id, GatewayRoutes: []network.GatewayRoute{route}}})

	for i, gateway := range machines[:2] {
		chosen.Store(uint64(gateway.ID.Address))
		for _, from := range l.members {
			// A connection that begins while the choice changes is reset, so first wait for the change. No gateway has port 8.
			l.until("the chosen gateway gets packets", func() bool {
				refused := gateway.stack.Stats().UDP.UnknownPortErrors
				before := refused.Value()
				c, err := from.services.Stacks().DialUDP(l.id, serviceIP, netip.AddrPortFrom(host, 8))
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(100 * time.Millisecond))
				_, _ = c.Write([]byte{1})
				_ = c.Wait() // the counter shows which gateway has refused it
				return refused.Value() > before
			})
			l.until("the chosen gateway gets a connection", func() bool {
				before := accepted[i].Load()
				tcp, udp := l.dial(from, host)
				_ = tcp.SetDeadline(time.Now().Add(time.Second))
				_, _ = tcp.Write([]byte{1})
				if _, err := tcp.Read(make([]byte, 1)); err != nil || accepted[i].Load() == before {
					return false
				}
				l.expectEcho(tcp, udp)
				return true
			})
		}
	}

	_, udp := l.dial(l.members[0], host)
	from, to := at(host, 9), at(serviceIP, udp.LocalAddr().(*net.UDPAddr).AddrPort().Port())
	other, err := gonet.DialUDP(machines[2].stack, &from, &to, ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	l.until("the answer of a device that is no gateway is dropped", func() bool {
		_, _ = other.Write([]byte("answer"))
		return l.services.Stats().Counters[services.Forged] > 0
	})
}
