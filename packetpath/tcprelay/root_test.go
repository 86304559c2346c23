package tcprelay

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/scripts/testenv/roottest"
	"github.com/rootd/rootd/transport/vl1"
)

// cluster is a root with members on loopback.
type cluster struct {
	*testing.T
	*roottest.Cluster
	members []*member
}

type member struct {
	*cluster
	*roottest.Member
	tcp string // address of its relay
}

func startCluster(t *testing.T, members int) *cluster {
	t.Helper()
	c := &cluster{T: t, Cluster: roottest.New(t, members)}
	for _, m := range c.Members {
		m.UseLoopback()
		m.Announce()
		c.members = append(c.members, &member{cluster: c, Member: m})
	}
	c.Publish(roottest.PlanetTimestamp, c.Members...)
	for _, m := range c.members {
		m.start()
	}
	return c
}

func (m *member) start() {
	m.Helper()
	var relay *Relay
	relay, m.tcp = start(m.T, m.Self.Address, func() *vl1.World { return m.FSM.View().State().Planet.World }, usual)
	m.Start(func(o *packetpath.Options) { o.TCP = relay }, nil)
}

// client is a ZeroTier client. It answers the HELLO and ECHO of the root.
type client struct {
	*testing.T
	*devicetest.Device
	at       *member
	write    func([]byte)
	read     func() ([]byte, netip.AddrPort)
	unwanted int // RENDEZVOUS
}

func (c *cluster) client(n int, at *member) *client {
	return &client{T: c.T, Device: c.Device(n), at: at}
}

// overTCP connects the client to the relay of its member. It sends to an endpoint.
func (c *client) overTCP(to netip.AddrPort) *stream {
	c.Helper()
	s := dial(c.T, c.at.tcp).greet()
	c.write = func(b []byte) { s.send(to, b) }
	c.read = s.next
	return s
}

func (c *client) overUDP() {
	c.Helper()
	s, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(c.at.V4))
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { _ = s.Close() })
	_ = s.SetDeadline(time.Now().Add(patience))
	c.write = func(b []byte) { _, _ = s.Write(b) }
	c.read = func() ([]byte, netip.AddrPort) {
		b := make([]byte, maxPacket)
		n, err := s.Read(b)
		if err != nil {
			c.Fatal(err)
		}
		return b[:n], c.at.V4
	}
}

// next returns the next packet that the client does not answer itself.
func (c *client) next() (vl1.Packet, netip.AddrPort) {
	c.Helper()
	for {
		b, from := c.read()
		p, err := c.Hear(b, from, c.write)
		switch {
		case err != nil:
			c.Fatal(err)
		case p == nil: // nothing for the test to see
		case p.Source() == c.Root.Address && p.Verb() == vl1.VerbRendezvous:
			c.unwanted++
		default:
			return p, from
		}
	}
}

// attach sends a HELLO, and answers the root until all members have the client's location. It returns the endpoint that answered.
func (c *client) attach() (from netip.AddrPort) {
	c.Helper()
	c.write(c.Hello(c.at.V4))
	for {
		var p vl1.Packet
		p, from = c.next()
		if re, _, _, err := vl1.DecodeOK(p); err == nil && re == vl1.VerbHello {
			break
		}
	}
	c.known()
	return from
}

// known answers the root until all members have the client's location.
func (c *client) known() {
	c.Helper()
	defer c.ask()() // the answers keep next from blocking
	for !c.isKnown() {
		c.next()
	}
}

// ask sends ECHO packets to the root until the returned function is called.
func (c *client) ask() (stop func()) {
	done, asking := make(chan struct{}), sync.WaitGroup{}
	asking.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(200 * time.Millisecond): // the root limits the rate of ECHO answers
				c.write(c.Seal(c.Packet(vl1.VerbEcho)))
			}
		}
	})
	return func() {
		close(done)
		asking.Wait()
	}
}

func (c *client) isKnown() bool {
	info, ok := c.at.Root.Peer(c.ID.Address)
	if !ok || !info.Reachable {
		return false
	}
	for _, m := range c.at.members {
		var rec table.Record
		state := m.FSM.View().State()
		if !state.Peer(c.ID.Address, &rec) {
			return false
		}
		if at, ok := state.Attached(&rec, false); !ok || at != c.at.ID {
			return false
		}
	}
	return true
}

// frame returns a packet to another client.
func (c *client) frame(to *client) vl1.Packet {
	return binary.BigEndian.AppendUint64(c.PacketTo(to.ID.Address, vl1.VerbFrame), rand.Uint64())
}

// passes checks that a packet reaches another client.
func (c *client) passes(to *client) {
	c.Helper()
	want := c.frame(to)
	c.write(want)
	for got := vl1.Packet(nil); got == nil || got.ID() != want.ID(); {
		if got, _ = to.next(); got.Source() != c.Root.Address && got.ID() != want.ID() {
			c.Errorf("got %v from %v, want a frame from %v", got.Verb(), got.Source(), c.ID.Address)
		}
	}
}

// reaches sends packets until one arrives at another client. That client sends nothing except answers to the root.
func (c *client) reaches(to *client) {
	c.Helper()
	reached := make(chan struct{})
	go func() {
		defer close(reached)
		for {
			if p, _ := to.next(); p.Source() != to.Root.Address {
				return
			}
		}
	}()
	for end := time.Now().Add(patience); time.Now().Before(end); {
		c.write(c.frame(to))
		select {
		case <-reached:
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
	c.Fatal("no packet reaches the client")
}

// TestRelay: a TCP client and a UDP client reach each other, through one member and through two. The root sends them no RENDEZVOUS.
func TestRelay(t *testing.T) {
	t.Parallel()
	for members := 1; members <= 2; members++ {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, members)
			last := c.members[members-1]
			laptop, server := c.client(1, c.members[0]), c.client(2, last)
			laptop.overTCP(last.V4) // it may choose any endpoint of the root
			server.overUDP()
			if from := laptop.attach(); from != last.V4 {
				t.Errorf("a HELLO to %v is answered by %v", last.V4, from)
			}
			server.attach()
			for range 3 {
				laptop.passes(server)
				server.passes(laptop)
			}
			if laptop.unwanted+server.unwanted > 0 {
				t.Error("the root introduced a client that nobody can reach")
			}
			info, _ := c.members[0].Root.Peer(laptop.ID.Address)
			if at := info.Paths[0]; !at.TCP || at.Local != last.V4 {
				t.Errorf("its path: %+v", at)
			}
		})
	}
}

// TestNewConnection: a client is reached through its new connection even if it sends nothing to the root. This also holds after its member
// restarts.
func TestNewConnection(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	laptop, server := c.client(1, c.members[0]), c.client(2, c.members[0])
	old := laptop.overTCP(c.members[0].V4)
	server.overUDP()
	laptop.attach()
	server.attach()
	for _, restart := range []bool{false, true} {
		_ = old.Close()
		if restart {
			m := c.members[0]
			m.Stop()
			m.start()
			server.attach()
		}
		old = laptop.overTCP(c.members[0].V4)
		laptop.passes(server)
		server.reaches(laptop)
	}
}

// TestBackToUDP: packets use the same transport as the client: TCP when UDP fails, and UDP again when it works.
func TestBackToUDP(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	laptop, server := c.client(1, c.members[0]), c.client(2, c.members[0])
	server.overUDP()
	server.attach()
	laptop.overUDP()
	laptop.attach()
	write, read := laptop.write, laptop.read
	laptop.overTCP(c.members[0].V4)
	laptop.attach()
	server.reaches(laptop)
	info, _ := c.members[0].Root.Peer(laptop.ID.Address)
	for _, at := range info.Paths {
		if at.Confirmed != at.TCP {
			t.Errorf("while the client uses TCP: %+v", at)
		}
	}
	laptop.write, laptop.read = write, read
	defer laptop.ask()()
	server.reaches(laptop)
}
