package tcprelay

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

const patience = 30 * time.Second

var (
	rootEndpoint = netip.MustParseAddrPort("192.88.99.1:9993")
	usual        = Limits{Connections: 100, Queue: 1 << 20, PacketRate: 10_000, Idle: 5 * time.Minute}
)

// planetOf returns a planet with a root at each endpoint. Their addresses are 1, 2, ...
func planetOf(endpoints ...netip.AddrPort) *vl1.World {
	w := &vl1.World{}
	for i, e := range endpoints {
		w.Roots = append(w.Roots, vl1.Root{Identity: vl1.Identity{Address: vl1.Address(i + 1)}, Endpoints: []netip.AddrPort{e}})
	}
	return w
}

// start starts a relay on a free port of loopback.
func start(t *testing.T, root vl1.Address, planet func() *vl1.World, limits Limits) (*Relay, string) {
	t.Helper()
	ls, failed := Listen(t.Context(), []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")})
	if len(failed) > 0 {
		t.Fatal(failed)
	}
	r := New(Options{Listeners: ls, Root: root, Planet: planet, Limits: limits, Most: 3, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { _ = r.Close() })
	return r, ls[0].Addr().String()
}

func startAlone(t *testing.T, limits Limits) (*Relay, string) {
	t.Helper()
	planet := planetOf(rootEndpoint)
	return start(t, 1, func() *vl1.World { return planet }, limits)
}

// stream is the TCP connection of a client.
type stream struct {
	*testing.T
	net.Conn
	in *bufio.Reader
}

func dial(t *testing.T, addr string) *stream {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	return &stream{t, c, bufio.NewReader(c)}
}

func (s *stream) put(b []byte) {
	s.Helper()
	if _, err := s.Write(b); err != nil {
		s.Fatal(err)
	}
}

func (s *stream) greet() *stream {
	s.Helper()
	s.put(greeting)
	return s
}

func (s *stream) send(to netip.AddrPort, packet []byte) {
	s.Helper()
	s.put(appendPacket(nil, to, packet))
}

// next returns the next packet and where it came from.
func (s *stream) next() ([]byte, netip.AddrPort) {
	s.Helper()
	head := make([]byte, recordHead)
	if _, err := io.ReadFull(s.in, head); err != nil {
		s.Fatal(err)
	}
	b := append(head, make([]byte, binary.BigEndian.Uint16(head[3:]))...)
	if _, err := io.ReadFull(s.in, b[recordHead:]); err != nil {
		s.Fatal(err)
	}
	r, n, err := parse(b)
	if err != nil || n != len(b) {
		s.Fatalf("%x: length %d, error %v", b, n, err)
	}
	return r.packet, r.to
}

// ended waits until the relay has closed the connection.
func (s *stream) ended() {
	s.Helper()
	if _, err := io.Copy(io.Discard, s.in); errors.Is(err, os.ErrDeadlineExceeded) {
		s.Fatal("the connection is still open")
	}
}

// read returns the next packet for the packet path.
func read(t *testing.T, r *Relay) udp.Message {
	t.Helper()
	batch := []udp.Message{{Buf: make([]byte, maxPacket)}}
	if n, err := r.Read(batch); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	return batch[0]
}

func TestPacketsKeepTheirEndpoints(t *testing.T) {
	r, addr := startAlone(t, usual)
	c := dial(t, addr).greet()
	for _, size := range []int{minPacket, 1432, maxPacket} {
		want := bytes.Repeat([]byte{byte(size)}, size)
		to := netip.AddrPortFrom(rootEndpoint.Addr(), uint16(size)) // redirects name other ports of a member
		c.send(to, want)
		m := read(t, r)
		if !bytes.Equal(m.Buf[:m.N], want) || packetpath.UnpackEndpoint(m.Local) != to || m.Addr.String() != c.LocalAddr().String() {
			t.Errorf("%d bytes from %v to %v arrive as %d from %v to %v", size, c.LocalAddr(), to, m.N, m.Addr, packetpath.UnpackEndpoint(m.Local))
		}
		if n, err := r.Write([]udp.Message{m}); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		if got, from := c.next(); !bytes.Equal(got, want) || from != to {
			t.Errorf("the answer of %v arrives as %d bytes from %v", to, len(got), from)
		}
	}
}

// TestForeignAddresses: the relay sends nothing to addresses that are not in the planet, and the connection stays.
func TestForeignAddresses(t *testing.T) {
	stranger, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	r, addr := startAlone(t, usual)
	c := dial(t, addr).greet()
	c.send(netip.MustParseAddrPort(stranger.LocalAddr().String()), make([]byte, 100))
	c.send(rootEndpoint, make([]byte, 50))
	if m := read(t, r); m.N != 50 {
		t.Errorf("%d bytes reached the packet path", m.N)
	}
	if s := r.Counters(); s.Foreign != 1 || s.Forwarded != 0 {
		t.Errorf("counters: %+v", s)
	}
	_ = stranger.SetReadDeadline(time.Now())
	if n, _, err := stranger.ReadFrom(make([]byte, 100)); err == nil {
		t.Errorf("a foreign address got %d bytes", n)
	}
}

// TestOtherRoots: packets for another root of the planet leave over UDP, and only its answers come back.
func TestOtherRoots(t *testing.T) { exchangeWithBob(t, false) }

func TestEndpointThatHasJustLeftThePlanet(t *testing.T) { exchangeWithBob(t, true) }

func exchangeWithBob(t *testing.T, hasLeftPlanet bool) {
	t.Helper()
	var sockets [2]*net.UDPConn
	for i := range sockets {
		c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(patience))
		sockets[i] = c
	}
	bob, stranger := sockets[0], sockets[1]
	at := netip.MustParseAddrPort(bob.LocalAddr().String())
	var planet atomic.Pointer[vl1.World]
	planet.Store(planetOf(rootEndpoint, at))
	r, addr := start(t, 1, planet.Load, usual)
	c := dial(t, addr).greet()
	c.send(rootEndpoint, make([]byte, minPacket))
	read(t, r)
	if hasLeftPlanet {
		planet.Store(planetOf(rootEndpoint))
	}
	c.send(at, []byte("a packet for Bob"))
	b := make([]byte, 100)
	n, from, err := bob.ReadFromUDPAddrPort(b)
	if err != nil || string(b[:n]) != "a packet for Bob" {
		t.Fatal(string(b[:n]), err)
	}
	_, _ = stranger.WriteToUDPAddrPort([]byte("a packet of a stranger"), from)
	_, _ = bob.WriteToUDPAddrPort([]byte("an answer of Bob"), from)
	if got, from := c.next(); string(got) != "an answer of Bob" || from != at {
		t.Errorf("got %q from %v", got, from)
	}
	testenv.Eventually(t, "the packet is not counted", func() bool { return r.Counters().Forwarded == 1 })
}

// TestSlowReader: packets for a client that does not read are dropped, and other clients are not affected.
func TestSlowReader(t *testing.T) {
	limits := usual
	limits.Queue = 100_000
	r, addr := startAlone(t, limits)
	slow := dial(t, addr).greet()
	slow.send(rootEndpoint, make([]byte, minPacket))
	m := read(t, r)
	m.N = 1400
	for i := 0; r.Counters().Full == 0; i++ {
		if i > 1e6 {
			t.Fatal("nothing is dropped")
		}
		_, _ = r.Write([]udp.Message{m})
	}
	if waiting := r.queued.Load(); waiting > int64(limits.Queue) {
		t.Errorf("%d bytes wait", waiting)
	}
	go func() { _, _ = io.Copy(io.Discard, slow) }()
	testenv.Eventually(t, "the queue stays full", func() bool { return r.queued.Load() == 0 })
	_ = slow.Close()
	testenv.Eventually(t, "the connection stays", func() bool { return r.Counters().Connections == 0 })
	if n, _ := r.Write([]udp.Message{m}); n != 0 || r.Counters().Closed != 1 || r.Open(m.Addr) {
		t.Errorf("a packet went to a closed connection: %+v", r.Counters())
	}
}

func TestLimits(t *testing.T) {
	r, addr := startAlone(t, Limits{Connections: 2, Queue: 1 << 20, PacketRate: 10, Idle: patience})
	first := dial(t, addr).greet()
	dial(t, addr).greet()
	testenv.Eventually(t, "two connections are not accepted", func() bool { return r.Counters().Connections == 2 })
	dial(t, addr).ended()
	if s := r.Counters(); s.Refused != 1 || s.Connections != 2 {
		t.Errorf("after three connections: %+v", s)
	}
	_ = first.Close()
	testenv.Eventually(t, "the connection stays", func() bool { return r.Counters().Connections == 1 })
	c := dial(t, addr).greet()
	c.put(bytes.Repeat(appendPacket(nil, rootEndpoint, make([]byte, minPacket)), 1000))
	testenv.Eventually(t, "packets are lost", func() bool { return r.Counters().Received == 1000 })
	if s := r.Counters(); s.Limited == 0 {
		t.Errorf("1000 packets at once: %+v", s)
	}

	r, addr = startAlone(t, usual)
	for range 3 {
		dial(t, addr).greet()
	}
	dial(t, addr).ended()
	if s := r.Counters(); s.Refused != 1 {
		t.Errorf("after one connection too many of all addresses: %+v", s)
	}
}

func TestIdleConnectionsEnd(t *testing.T) {
	limits := usual
	limits.Idle = 10 * time.Millisecond
	r, addr := startAlone(t, limits)
	dial(t, addr).greet().ended()
	if s := r.Counters(); s.Invalid != 0 {
		t.Errorf("counters: %+v", s)
	}
}

// The client must see a reset, not an orderly end that waits behind lost data.
func TestAbort(t *testing.T) {
	r, addr := startAlone(t, usual)
	s := dial(t, addr).greet()
	s.send(rootEndpoint, make([]byte, 40))
	client := read(t, r).Addr
	r.Abort(client)
	if _, err := io.Copy(io.Discard, s.in); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client read %v, want a reset", err)
	}
	testenv.Eventually(t, "the relay still has the connection", func() bool { return !r.Open(client) })
	r.Abort(client)
}

func TestOthersAreRefused(t *testing.T) {
	r, addr := startAlone(t, usual)
	for i, first := range []string{"GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x02\x00\x01", string(appendPacket(nil, rootEndpoint, make([]byte, 100)))} {
		c := dial(t, addr)
		c.put([]byte(first))
		c.ended()
		testenv.Eventually(t, "it is not counted", func() bool { return r.Counters().Invalid == uint64(i+1) })
	}
}
