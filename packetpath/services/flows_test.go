package services_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/services"
)

// targets simulates an echo target at each member, and records which member got a connection or a packet. Those in out do not answer.
type targets struct {
	mu   sync.Mutex // guards the following fields
	out  map[int]bool
	used []int
}

func (a *targets) options(o *services.Options) { o.Forwarder = target{all: a, member: int(o.Member)} }

func (a *targets) note(member int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.used = append(a.used, member)
}

func (a *targets) last() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.used) == 0 {
		return 0
	}
	return a.used[len(a.used)-1]
}

type target struct {
	echo
	all    *targets
	member int
}

func (a target) Healthy(forward.Port) bool {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	return !a.all.out[a.member]
}

func (a target) Out() map[forward.Port]bool {
	if a.Healthy(forward.Port{}) {
		return nil
	}
	return map[forward.Port]bool{{Service: "none"}: true}
}

func (a target) TCP(ctx context.Context, p forward.Port, device netip.Addr, accept func() (forward.Conn, error)) error {
	if !a.Healthy(p) {
		return errors.New("refused")
	}
	a.all.note(a.member)
	return a.echo.TCP(ctx, p, device, accept)
}

func (a target) UDP(ctx context.Context, p forward.Port, c net.PacketConn) {
	a.echo.UDP(ctx, p, noted{c, a})
}

type noted struct {
	net.PacketConn
	target
}

func (n noted) ReadFrom(b []byte) (int, net.Addr, error) {
	size, from, err := n.PacketConn.ReadFrom(b)
	if err == nil {
		n.all.note(n.member)
	}
	return size, from, err
}

func connect(t *testing.T, m *machine) *gonet.TCPConn {
	t.Helper()
	return connectTo(t, m, serviceIP, ipv4.ProtocolNumber)
}

func connectTo(t *testing.T, m *machine, ip netip.Addr, protocol tcpip.NetworkProtocolNumber) *gonet.TCPConn {
	t.Helper()
	c, err := gonet.DialTCP(m.stack, at(ip, 80), protocol)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(2 * patience))
	return c
}

func datagrams(t *testing.T, m *machine) *gonet.UDPConn {
	t.Helper()
	to := at(serviceIP, 80)
	u, err := gonet.DialUDP(m.stack, nil, &to, ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = u.Close() })
	_ = u.SetDeadline(time.Now().Add(patience))
	return u
}

func exchange(t *testing.T, c io.ReadWriter, size int) {
	t.Helper()
	data, got := make([]byte, size), make([]byte, size)
	_, _ = rand.Read(data)
	go func() { _, _ = c.Write(data) }()
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(data, got) {
		t.Fatalf("the connection returned something else: %v", err)
	}
}

// TestMovedConnections: a connection stays at its member while the device is handed from one member to the next.
func TestMovedConnections(t *testing.T) {
	t.Parallel()
	var all targets
	l := newCluster(t, 3, forwards, all.options)
	m := l.machine(1, nil)
	c := connect(t, m)
	exchange(t, c, 1000)
	for _, to := range []int{1, 2, 0, 2} { // at first, no member has heard of the connection
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			m.move(l.members[to])
		}()
		exchange(t, c, 2<<20)
		<-ended
		exchange(t, c, 1000)
	}
	if l.members[2].services.Stats().Counters[services.PassedOn] == 0 {
		t.Error("nothing was passed on")
	}
	if all.used == nil || len(all.used) != 1 {
		t.Errorf("connections at %v", all.used)
	}
	exchange(t, connect(t, m), 1000)
	if all.last() != 3 {
		t.Errorf("a new connection of the device is at member %d", all.last())
	}
	u := datagrams(t, m)
	exchange(t, u, 1000)
	l.until("the others know of all", func() bool { return l.members[0].services.Stats().Flows == 3 })
	m.move(l.members[0])
	if exchange(t, u, 1000); all.last() != 3 {
		t.Errorf("the UDP flow has moved to member %d", all.last())
	}
}

// TestLostConnections: the connections of a dead member are reset, even if the device only listens or has already moved.
func TestLostConnections(t *testing.T) {
	t.Parallel()
	var all targets
	ip6 := netip.MustParseAddr("fd01::1")
	l := newCluster(t, 3, func(n *network.Network) {
		forwards(n)
		n.Services[0].Addresses = append(n.Services[0].Addresses, ip6)
	}, all.options)
	first, second := l.machine(1, nil), l.machine(2, nil)
	a, b := connect(t, first), connectTo(t, second, ip6, ipv6.ProtocolNumber)
	exchange(t, a, 1000)
	exchange(t, b, 1000)
	second.move(l.members[1])
	l.until("the others know of both connections", func() bool {
		return l.members[1].services.Stats().Flows == 2 && l.members[2].services.Stats().Flows == 2
	})
	l.members[0].CutOff.Store(true)
	l.Apply(&fsm.MemberDown{ID: 1, Epoch: 1, Cause: fsm.DownLost, Witnesses: []table.MemberID{2, 3}})
	first.move(l.members[2])
	for i, c := range []net.Conn{a, b} {
		if _, err := c.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "reset") {
			t.Errorf("connection %d: %v, want a reset", i, err)
		}
	}
}

// TestBetterTarget: a member with an unhealthy target passes new connections and flows to another member, until its target recovers.
func TestBetterTarget(t *testing.T) {
	all := targets{out: map[int]bool{1: true}}
	l := newCluster(t, 2, forwards, all.options)
	m := l.machine(1, nil)
	exchange(t, connect(t, m), 100_000)
	if all.last() != 2 {
		t.Errorf("the connection is at member %d", all.last())
	}
	datagram := func() int {
		exchange(t, datagrams(t, m), 1000)
		return all.last()
	}
	if at := datagram(); at != 2 {
		t.Errorf("the packet is at member %d", at)
	}
	all.mu.Lock()
	all.out = nil
	all.mu.Unlock()
	if at := datagram(); at != 1 {
		t.Errorf("the packet is at member %d, though the target of member 1 is back", at)
	}
}

// TestForeignMessages: messages of other versions, and damaged ones, do no harm.
func TestForeignMessages(t *testing.T) {
	l := newLab(t, forwards, withEcho)
	m := l.machine(1, nil)
	id := binary.BigEndian.AppendUint64(nil, uint64(l.id))
	tuple := append(bytes.Clone(id), 6, 4, 10, 1, 0, 101, 0, 99, 10, 1, 0, 1, 0, 80)
	packet := append(bytes.Clone(id), 0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0, 10, 1, 0, 101, 10, 1, 0, 1, 0, 99, 0, 80, 0, 0, 0, 1, 0, 0, 0, 1, 0x50, 2, 1, 1, 0, 0, 0, 0)
	for kind := range byte(7) {
		for _, body := range [][]byte{nil, tuple, append([]byte{1}, tuple...), packet, append(bytes.Clone(id), 6, 0, 80, 3, 'w', 'e', 'b')} {
			whole := append(m.ID.Address.Append([]byte{1, kind, 0, 2, 0, 1}), body...)
			for size := range len(whole) + 1 {
				l.services.FromMember(whole[:size])
				damaged := bytes.Clone(whole)
				damaged[min(size, len(whole)-1)] ^= 0xff
				l.services.FromMember(damaged)
			}
		}
	}
	exchange(t, connect(t, m), 1000)
}
