package tcprelay

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

func duplicate(t *testing.T, socket interface{ File() (*os.File, error) }) net.Conn {
	t.Helper()
	f, err := socket.File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// succeed hands the connections of a relay to a new one, and closes the old one. meanwhile runs while the old one only writes.
func succeed(t *testing.T, old *Relay, meanwhile func()) *Relay {
	t.Helper()
	var passed []Connection
	err := old.HandOver(t.Context(), func(all []Connection) error {
		for _, c := range all {
			c.Stream = duplicate(t, c.Stream.(*net.TCPConn))
			if c.Others != nil {
				c.Others = duplicate(t, c.Others).(*net.UDPConn)
			}
			passed = append(passed, c)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	meanwhile()
	unsent, err := old.StopWriting(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	next, _ := start(t, old.o.Root, old.o.Planet, old.o.Limits)
	next.Adopt(passed, unsent)
	_ = old.Close()
	return next
}

// TestHandOverAtEveryByte: a handover may come anywhere in the greeting or in a record.
func TestHandOverAtEveryByte(t *testing.T) {
	r, addr := startAlone(t, usual)
	c, want := dial(t, addr), []byte("a packet in many parts")
	testenv.Eventually(t, "the connection is not accepted", func() bool { return r.Counters().Connections == 1 })
	all := appendPacket(bytes.Clone(greeting), rootEndpoint, want)
	for _, b := range all[:len(all)-1] {
		c.put([]byte{b})
		r = succeed(t, r, func() {})
	}
	c.put(all[len(all)-1:])
	if m := read(t, r); !bytes.Equal(m.Buf[:m.N], want) || m.Addr.String() != c.LocalAddr().String() {
		t.Errorf("got %q from %v", m.Buf[:m.N], m.Addr)
	}
}

// TestHandOverKeepsThePort: another root reaches the client at the same port, also with a packet that comes during the handover.
func TestHandOverKeepsThePort(t *testing.T) {
	bob, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer bob.Close()
	_ = bob.SetDeadline(time.Now().Add(patience))
	at := netip.MustParseAddrPort(bob.LocalAddr().String())
	planet := planetOf(rootEndpoint, at)
	r, addr := start(t, 1, func() *vl1.World { return planet }, usual)
	c := dial(t, addr).greet()
	seenAt := func() netip.AddrPort {
		c.send(at, []byte("a packet for Bob"))
		_, from, err := bob.ReadFromUDPAddrPort(make([]byte, 100))
		if err != nil {
			t.Fatal(err)
		}
		return from
	}
	before := seenAt()
	succeed(t, r, func() { _, _ = bob.WriteToUDPAddrPort([]byte("an answer of Bob"), before) })
	if got, _ := c.next(); string(got) != "an answer of Bob" {
		t.Errorf("got %q", got)
	}
	if after := seenAt(); after != before {
		t.Errorf("Bob saw the client at %v, and then at %v", before, after)
	}
}

// TestHandOverToASlowReader: a client gets only whole records, although handovers interrupt the writing.
func TestHandOverToASlowReader(t *testing.T) {
	r, addr := startAlone(t, usual)
	c := dial(t, addr).greet()
	c.send(rootEndpoint, make([]byte, minPacket))
	m := read(t, r)
	m.N = 1401
	for range 3 {
		for r.Counters().Full < 1000 {
			_, _ = r.Write([]udp.Message{m})
		}
		r = succeed(t, r, func() {})
	}
	m.N = minPacket
	if n, _ := r.Write([]udp.Message{m}); n != 1 {
		t.Fatal("the queue is still full")
	}
	for got, _ := c.next(); len(got) != minPacket; got, _ = c.next() {
		if len(got) != 1401 {
			t.Fatalf("a packet has %d bytes", len(got))
		}
	}
	testenv.Eventually(t, "bytes count as queued", func() bool { return r.queued.Load() == 0 })
}
