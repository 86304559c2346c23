package packetpath_test

import (
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/scripts/testenv/roottest"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

var rootV4 = netip.MustParseAddrPort("10.0.0.1:9993")

// lab is a root with one or several members on a network in memory, in virtual time. All members apply an observation at once.
type lab struct {
	*testing.T
	*roottest.Cluster
	nodes []*node
	root  *packetpath.Root // of the first member
	fsm   *fsm.FSM         // of the first member

	saviours    []*packetpath.Failover
	rescueStops []func()

	connect func(*packetpath.Root) // gives each member that starts its controller or its services; may be nil
}

// node is one member.
type node struct {
	*lab
	*roottest.Member
}

// inLab runs f with a root of one member. change may modify its options.
func inLab(t *testing.T, change func(*packetpath.Options), f func(*lab)) {
	t.Helper()
	inCluster(t, 1, change, f)
}

// inCluster runs f with a root of several members.
func inCluster(t *testing.T, members int, change func(*packetpath.Options), f func(*lab)) {
	t.Helper()
	inConnectedCluster(t, members, change, nil, f)
}

// inConnectedCluster is [inCluster] with a value for [lab.connect].
func inConnectedCluster(t *testing.T, members int, change func(*packetpath.Options), connect func(*packetpath.Root), f func(*lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour) // the time of the log starts later than that of synctest
		l := &lab{T: t, Cluster: roottest.New(t, members), connect: connect}
		for _, m := range l.Members {
			l.nodes = append(l.nodes, &node{l, m})
			m.Announce()
			m.Start(change, connect)
		}
		l.root, l.fsm = l.Members[0].Root, l.Members[0].FSM
		f(l)
	})
}

// publish adds a planet with the first member to the log and returns it.
func (l *lab) publish(timestamp uint64) *vl1.World { return l.Publish(timestamp, l.Members[0]) }

// count returns the value of a counter after all packets on their way are handled.
func (l *lab) count(c packetpath.Counter) int {
	synctest.Wait()
	return int(l.root.Stats().Counters[c])
}

// client is a minimal ZeroTier client. The test drives it, but it answers ECHO and HELLO by itself.
type client struct {
	*lab
	*devicetest.Device
	addr netip.AddrPort
	conn udp.Conn
	out  udp.Sender
	mute bool // does not answer ECHO and HELLO
	at   *node
}

func (l *lab) client(n int, at string) *client {
	l.Helper()
	return l.clientAt(0, n, at)
}

// clientAt returns a client of the member with the index.
func (l *lab) clientAt(member, n int, at string) *client {
	l.Helper()
	c := &client{lab: l, Device: l.Device(n), at: l.nodes[member]}
	c.open(at)
	return c
}

// from returns the same client with another socket.
func (c *client) from(at string) *client {
	c.Helper()
	d := *c
	d.open(at)
	return &d
}

func (c *client) open(at string) {
	c.Helper()
	c.addr = netip.MustParseAddrPort(at)
	conn, err := c.Net.Listen(c.addr, udp.Options{})
	if err != nil {
		c.Fatal(err)
	}
	c.conn, c.out = conn, conn.NewSender(1)
	c.Cleanup(func() { _ = conn.Close() })
}

func (c *client) rootAddr() netip.AddrPort {
	if c.addr.Addr().Is4() {
		return c.at.V4
	}
	return c.at.V6
}

// raw sends bytes to the root.
func (c *client) raw(b []byte) {
	c.Helper()
	if _, err := c.out.Write([]udp.Message{{Buf: b, N: len(b), Addr: c.rootAddr()}}); err != nil {
		c.Fatal(err)
	}
}

// send encrypts p in suite 1, sends it and returns its ID.
func (c *client) send(p vl1.Packet) uint64 {
	c.Helper()
	c.raw(c.Seal(p))
	return p.ID()
}

// helloPacket returns a HELLO with its MAC.
func (c *client) helloPacket(change func(*vl1.Hello)) vl1.Packet {
	h := c.HelloMessage(c.rootAddr())
	if change != nil {
		change(h)
	}
	return c.SealHello(h)
}

func (c *client) hello(change func(*vl1.Hello)) uint64 {
	c.Helper()
	p := c.helloPacket(change)
	c.raw(p)
	return p.ID()
}

// datagram returns the next datagram, or nil if none comes in two seconds.
func (c *client) datagram() ([]byte, netip.AddrPort) {
	c.Helper()
	return c.datagramBefore(time.Now().Add(2 * time.Second))
}

func (c *client) datagramBefore(deadline time.Time) ([]byte, netip.AddrPort) {
	c.Helper()
	batch := []udp.Message{{Buf: make([]byte, 2*vl1.MaxPacket)}}
	_ = c.conn.SetReadDeadline(deadline)
	n, err := c.conn.Read(batch)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, netip.AddrPort{}
	}
	if err != nil || n != 1 {
		c.Fatalf("read: %d, %v", n, err)
	}
	return batch[0].Buf[:batch[0].N], batch[0].Addr
}

// next returns the next packet from the root, decrypted, or nil. It answers ECHO and HELLO, and does not return them. Tests see
// fragments and compressed packets as they are.
func (c *client) next() vl1.Packet {
	c.Helper()
	for {
		b, _ := c.datagram()
		if b == nil {
			return nil
		}
		p, err := vl1.ParsePacket(b)
		if err != nil {
			c.Fatalf("%v: %x", err, b)
		}
		if p.Source() != c.Root.Address {
			return p // relayed from another client
		}
		if err := vl1.Dearmor(p, &c.Key); err != nil {
			c.Fatalf("%v: %x", err, b)
		}
		answer := c.answerTo(p)
		if answer == nil || c.mute {
			return p
		}
		c.raw(answer)
	}
}

// answerTo returns the answer to an ECHO or a HELLO, and nil for another packet.
func (c *client) answerTo(p vl1.Packet) vl1.Packet {
	c.Helper()
	answer, err := c.Answer(p, c.rootAddr())
	if err != nil {
		c.Fatal(err)
	}
	return answer
}

// ok returns the body of the next packet, which must be an OK.
func (c *client) ok(inRe vl1.Verb, id uint64) []byte {
	c.Helper()
	p := c.next()
	if p == nil {
		c.Fatalf("no OK to %v", inRe)
	}
	verb, re, body, err := vl1.DecodeOK(p)
	if err != nil || verb != inRe || re != id {
		c.Fatalf("got %v (in re %v %x, %v), want OK to %v %x", p.Verb(), verb, re, err, inRe, id)
	}
	return body
}

func (c *client) okHello(id uint64) vl1.OKHello {
	c.Helper()
	var m vl1.OKHello
	if err := vl1.DecodeOKHello(c.ok(vl1.VerbHello, id), &m); err != nil {
		c.Fatal(err)
	}
	return m
}

// silence fails the test if there is any packet but ECHO and HELLO.
func (c *client) silence() {
	c.Helper()
	if p := c.next(); p != nil {
		c.Fatalf("got %v of %d bytes, want silence", p.Verb(), len(p))
	}
}

// attach makes the client known to the root, with a confirmed path.
func (c *client) attach() *client {
	c.Helper()
	c.okHello(c.hello(nil))
	c.silence() // answers the challenge
	if !c.confirmed() {
		c.Fatalf("%v: path %v is not confirmed", c.ID.Address, c.addr)
	}
	return c
}

func (c *client) confirmed() bool {
	synctest.Wait()
	p, _ := c.at.Root.Peer(c.ID.Address)
	for _, at := range p.Paths {
		if at.Endpoint == c.addr {
			return at.Confirmed
		}
	}
	return false
}

// know adds an identity to the log.
func (l *lab) know(id vl1.Identity) {
	l.Helper()
	l.Apply(fsm.Changes{{Address: id.Address, Key: id.Key, HasKey: true, Member: 1, Epoch: 1}})
}

func ephemeral(t *testing.T) *ecdh.PrivateKey {
	t.Helper()
	k, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return k
}
