package forward

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl2"
)

const lan = vl2.NetworkID(0x1122334455000001)

// quick is the timing of tests.
var quick = timing{follow: 10 * time.Millisecond, healthy: 50 * time.Millisecond, recheck: 5 * time.Millisecond, out: 10 * time.Millisecond, timeout: 5 * time.Second, refusal: 10 * time.Millisecond}

// forwarder returns the Forwarder of member 1, and a function that changes the service "web" at 10.9.9.9.
func forwarder(t *testing.T, proxy bool, to ...network.Forward) (*Forwarder, func(...network.Forward)) {
	t.Helper()
	var nets atomic.Pointer[network.Set]
	f := New(1, nil, slog.New(slog.DiscardHandler))
	f.nets, f.timing = nets.Load, quick
	w := network.NewWriter(nil)
	index := uint64(0)
	set := func(to ...network.Forward) {
		index++
		op := network.NetworkSet
		if index == 1 {
			op = network.NetworkCreate
		}
		s := network.Service{Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.9.9.9")}, Proxy: proxy, Forwards: to}
		if err := w.Network(index, 1000, &network.Change{
			Op: op, Set: network.NetworkServices | network.NetworkRoutes,
			To: network.Network{ID: lan, Services: []network.Service{s}, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.9.9.0/24")}}},
		}); err != nil {
			t.Fatal(err)
		}
		nets.Store(w.Set())
	}
	set(to...)
	return f, set
}

func port(protocol uint8) Port { return Port{lan, "web", protocol, 80} }

func to(protocol uint8, member uint16, addr string) network.Forward {
	return network.Forward{Protocol: protocol, Port: 80, Member: member, To: addr}
}

// run checks targets until the test ends.
func run(t *testing.T, f *Forwarder) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- f.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-ended })
}

func listen(t *testing.T) *net.TCPListener {
	t.Helper()
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// device connects to the service, which accepts on a real socket in place of the IP stack.
func device(t *testing.T, f *Forwarder) (*net.TCPConn, <-chan error) {
	t.Helper()
	l, ended := listen(t), make(chan error, 1)
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	at, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		err := f.TCP(t.Context(), port(network.TCP), c.LocalAddr().(*net.TCPAddr).AddrPort().Addr(), func() (Conn, error) { return at, nil })
		if err != nil {
			reset(at)
		}
		ended <- err
	}()
	return c.(*net.TCPConn), ended
}

// TestConnection: data and answer both arrive, even if the device closes its side before the target answers.
func TestConnection(t *testing.T) {
	l := listen(t)
	f, _ := forwarder(t, false, to(network.TCP, 0, l.Addr().String()))
	sent := make([]byte, 5<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		all, _ := io.ReadAll(c) // until the device has closed its side
		_, _ = c.Write(all)
	}()
	c, ended := device(t, f)
	if _, err := c.Write(sent); err != nil {
		t.Fatal(err)
	}
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back: %v", len(got), len(sent), err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if s := f.Stats(); s.ToTargets != uint64(len(sent)) || s.ToDevices != uint64(len(sent)) || s.Accepted != 1 || s.Connections != 0 {
		t.Errorf("%+v", s)
	}
}

// TestResets: each side sees when the other fails. If the target does not answer, the device is refused during the handshake.
func TestResets(t *testing.T) {
	l := listen(t)
	f, set := forwarder(t, false, to(network.TCP, 0, l.Addr().String()))
	pair := func() (*net.TCPConn, *net.TCPConn) {
		a, _ := device(t, f)
		b, err := l.AcceptTCP()
		if err != nil {
			t.Fatal(err)
		}
		return a, b
	}
	a, b := pair()
	reset(b)
	if _, err := a.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the device sees %v after a reset by the target", err)
	}
	a, b = pair()
	reset(a)
	if _, err := b.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the target sees %v after a reset by the device", err)
	}
	_ = l.Close()
	never := func() (Conn, error) {
		t.Error("accepted without a target")
		return nil, io.EOF
	}
	if err := f.TCP(t.Context(), port(network.TCP), netip.Addr{}, never); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Error(err)
	}
	set(to(network.TCP, 2, "127.0.0.1:80"))
	if err := f.TCP(t.Context(), port(network.TCP), netip.Addr{}, never); !errors.Is(err, ErrNoTarget) {
		t.Errorf("the target of another member: %v", err)
	}
	set(to(network.TCP, 0, "10.9.9.9:80"))
	if err := f.TCP(t.Context(), port(network.TCP), netip.Addr{}, never); !errors.Is(err, errLoop) {
		t.Errorf("a service that leads to itself: %v", err)
	}
}

// TestProxy: the PROXY header names the device and the service address.
func TestProxy(t *testing.T) {
	l := listen(t)
	f, _ := forwarder(t, true, to(network.TCP, 0, fmt.Sprint("localhost:", l.Addr().(*net.TCPAddr).Port)), to(network.TCP, 2, "127.0.0.1:1"))
	c, _ := device(t, f)
	if _, err := c.Write([]byte("hello\n")); err != nil {
		t.Fatal(err)
	}
	at, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer at.Close()
	r := bufio.NewReader(at)
	h, err := proxyproto.Read(r)
	if err != nil || h.Version != 2 || h.SourceAddr.String() != c.LocalAddr().String() || h.DestinationAddr.String() != c.RemoteAddr().String() {
		t.Errorf("%+v: %v", h, err)
	}
	if line, err := r.ReadString('\n'); line != "hello\n" {
		t.Errorf("%q: %v", line, err)
	}
}

func packets(t *testing.T) *net.UDPConn {
	t.Helper()
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestPackets: each device gets the answers to its own packets, including large ones. The target sees a different port for each device.
func TestPackets(t *testing.T) {
	for _, proxy := range []bool{false, true} {
		target, service := packets(t), packets(t)
		f, _ := forwarder(t, proxy, to(network.UDP, 0, target.LocalAddr().String()))
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			f.UDP(ctx, port(network.UDP), service)
		}()
		devices := []*net.UDPConn{packets(t), packets(t)}
		seen := map[string]bool{}
		b := make([]byte, 1<<16)
		for i := range 6 {
			d, sent := devices[i%2], bytes.Repeat([]byte{byte(i)}, 1+i*1000)
			if _, err := d.WriteTo(sent, service.LocalAddr()); err != nil {
				t.Fatal(err)
			}
			n, from, err := target.ReadFrom(b)
			if err != nil {
				t.Fatal(err)
			}
			seen[from.String()] = true
			got := b[:n]
			if proxy {
				h, rest, err := proxyproto.ParseUDPDatagram(got)
				if err != nil || h.SourceAddr.String() != d.LocalAddr().String() {
					t.Fatalf("%+v: %v", h, err)
				}
				got = rest
			}
			if !bytes.Equal(got, sent) {
				t.Errorf("%d bytes of %d arrived", len(got), len(sent))
			}
			if _, err := target.WriteTo(sent, from); err != nil {
				t.Fatal(err)
			}
			if n, _, err = d.ReadFrom(b); err != nil || !bytes.Equal(b[:n], sent) {
				t.Errorf("%d bytes of %d came back: %v", n, len(sent), err)
			}
		}
		if s := f.Stats(); len(seen) != 2 || s.Flows != 2 || s.Begun != 2 {
			t.Errorf("%d flows, %+v", len(seen), s)
		}
		cancel()
		<-ended
		if s := f.Stats(); s.Flows != 0 {
			t.Errorf("%+v", s)
		}
	}
}

// TestHealth: a stopped target becomes unhealthy, is reported to the operator, and recovers. Its program sees no connections from the checks.
func TestHealth(t *testing.T) {
	for _, protocol := range []uint8{network.TCP, network.UDP} {
		var open func(addr string) io.Closer
		var addr string
		if protocol == network.TCP {
			open = func(at string) io.Closer {
				l, err := net.Listen("tcp4", at)
				if err != nil {
					t.Fatal(err)
				}
				addr = l.Addr().String()
				return l
			}
		} else {
			open = func(at string) io.Closer {
				c, err := net.ListenPacket("udp4", at)
				if err != nil {
					t.Fatal(err)
				}
				addr = c.LocalAddr().String()
				return c
			}
		}
		l := open("127.0.0.2:0") // no other test uses this address, so a closed port stays free
		f, set := forwarder(t, false, to(protocol, 0, addr))
		run(t, f)
		testenv.Eventually(t, "the target is checked", func() bool { return f.Stats().Targets == 1 })
		_ = l.Close()
		testenv.Eventually(t, "the target is out", func() bool { return !f.Healthy(port(protocol)) })
		if all := f.ListProblems(); len(all) != 1 || !strings.HasSuffix(all[0].Text, "service web, port 80: this server does not reach the target "+addr+": connection refused") || f.Stats().Out != 1 {
			t.Errorf("%q", all)
		}
		l = open(addr)
		testenv.Eventually(t, "the target is back", func() bool { return f.Healthy(port(protocol)) && len(f.ListProblems()) == 0 })
		_ = l.Close()
		set(to(network.TCP, 0, addr), to(network.UDP, 0, addr))
		testenv.Eventually(t, "both are out", func() bool { return !f.Healthy(port(network.TCP)) && !f.Healthy(port(network.UDP)) })
		if all := f.ListProblems(); len(all) != 1 || f.Stats().Out != 1 {
			t.Errorf("TCP and UDP to one target: %q", all)
		}
		set(to(protocol, 2, addr))
		testenv.Eventually(t, "the target is another member's", func() bool { return f.Stats().Targets == 0 && !f.Healthy(port(protocol)) })
	}
}

// TestProbeOfUDPTarget: a target that expects the PROXY protocol gets a header with each check.
func TestProbeOfUDPTarget(t *testing.T) {
	for proxy, want := range map[bool]string{false: "", true: "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"} {
		target := packets(t)
		f, _ := forwarder(t, proxy, to(network.UDP, 0, target.LocalAddr().String()))
		run(t, f)
		b := make([]byte, 100)
		if n, _, err := target.ReadFrom(b); err != nil || string(b[:n]) != want {
			t.Errorf("with proxy %v the target gets %q, %v; want %q", proxy, b[:n], err, want)
		}
	}
}

// TestPace: a target is unhealthy within a second after a device fails to reach it. The more often it fails, the later it recovers.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New(1, nil, slog.New(slog.DiscardHandler))
		c := &check{recheck: make(chan struct{}, 1)}
		var refuses atomic.Bool
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			f.watch(ctx, c, func() error {
				if refuses.Load() {
					return syscall.ECONNREFUSED
				}
				return nil
			})
		}()
		until := func(out bool) time.Duration {
			began := time.Now()
			for (c.failure.Load() != nil) != out {
				time.Sleep(10 * time.Millisecond)
				synctest.Wait()
			}
			return time.Since(began)
		}
		time.Sleep(time.Minute)
		var last time.Duration
		for i := range 4 {
			refuses.Store(true)
			c.suspect()
			if took := until(true); took > time.Second {
				t.Errorf("out after %v", took)
			}
			refuses.Store(false)
			took := until(false)
			if took <= last || i == 0 && took > 10*time.Second {
				t.Errorf("back after %v, the time before after %v", took, last)
			}
			last = took
		}
		cancel()
		<-ended
	})
}

// TestRoom: a device at its limit loses idle connections, but no active ones.
func TestRoom(t *testing.T) {
	now := time.Now()
	all := newTable(3, 5, time.Minute)
	var closed []int
	add := func(device string, i int, silent time.Duration) bool {
		o, ok := all.add(owner{lan, netip.MustParseAddr(device)}, func() { closed = append(closed, i) })
		if ok {
			o.used.Store(now.Add(-silent).UnixMilli())
		}
		return ok
	}
	for i, silent := range []time.Duration{0, 2 * time.Minute, time.Hour} {
		if !add("10.0.0.1", i, silent) {
			t.Fatal(i)
		}
	}
	if !add("10.0.0.1", 3, 0) || !add("10.0.0.1", 4, 0) || add("10.0.0.1", 5, 0) || len(closed) != 2 || closed[0] != 2 || closed[1] != 1 {
		t.Errorf("closed: %v", closed)
	}
	if !add("10.0.0.2", 6, 0) || !add("10.0.0.2", 7, time.Hour) || !add("10.0.0.3", 8, 0) || add("10.0.0.4", 9, 0) || len(closed) != 3 || closed[2] != 7 || all.len() != 5 {
		t.Errorf("closed: %v, open: %d", closed, all.len())
	}
	own := newTable(3, 5, time.Minute)
	ip := lan.SixPlane(1).Addr()
	for range 3 {
		ip = ip.Next()
		own.add(owner{lan, ip}, nil)
	}
	if _, ok := own.add(owner{lan, ip.Next()}, nil); ok {
		t.Error("a device has more room with more addresses")
	}
}
