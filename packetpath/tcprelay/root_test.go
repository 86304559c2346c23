package tcprelay

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// cluster is a root with members on loopback. All members apply each report immediately.
type cluster struct {
	*testing.T
	ids     []*vl1.SecretIdentity // the first is the root's
	members []*member

	mu    sync.Mutex // guards index and all calls of fsm.Apply
	index uint64
}

type member struct {
	*cluster
	id    table.MemberID
	at    netip.AddrPort // for UDP
	tcp   string
	fsm   *fsm.FSM
	root  *packetpath.Root
	relay *Relay
	links *packetpath.Receiver
	stop  func()
}

func startCluster(t *testing.T, members int) *cluster {
	t.Helper()
	c := &cluster{T: t}
	f, err := os.Open("../../transport/vl1/testdata/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); len(c.ids) < 3 && lines.Scan(); {
		id, err := vl1.ParseSecretIdentity(lines.Text())
		if err != nil {
			t.Fatal(err)
		}
		c.ids = append(c.ids, id)
	}
	root := vl1.Root{Identity: c.ids[0].Identity}
	var sockets []*packetpath.Sockets
	for i := range members {
		m := &member{cluster: c, id: table.MemberID(i + 1)}
		if m.fsm, err = fsm.New(fsm.Options{}); err != nil {
			t.Fatal(err)
		}
		s, err := packetpath.Listen([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")}, 1, udp.Listen, udp.Options{})
		if err != nil {
			t.Fatal(err)
		}
		m.at = s.Addrs()[0]
		root.Endpoints, sockets, c.members = append(root.Endpoints, m.at), append(sockets, s), append(c.members, m)
	}
	c.apply(&fsm.Bootstrap{ID: [16]byte{1}, Name: "test", Root: root.Identity, Created: time.Now().UnixMilli()})
	for _, m := range c.members {
		c.apply(&fsm.MemberUp{ID: m.id, Name: fmt.Sprint("m", m.id), Endpoints: []netip.AddrPort{m.at}, Version: "test"})
	}
	signs, err := vl1.GenerateSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	w := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: signs.Public(), Roots: []vl1.Root{root}}
	w.Sign(signs)
	c.apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
	for i, m := range c.members {
		m.start(sockets[i])
	}
	return c
}

func (m *member) start(sockets *packetpath.Sockets) {
	m.Helper()
	m.relay, m.tcp = start(m.T, m.ids[0].Address, func() *vl1.World { return m.fsm.View().State().Planet.World }, usual)
	m.root = packetpath.New(packetpath.Options{
		Sockets: sockets, TCP: m.relay, Member: m.id, Identity: m.ids[0], View: m.fsm.View(), Sink: m, Limits: packetpath.DefaultLimits(),
		Groups: packetpath.NewGroupTable(packetpath.GroupLimits{}), Link: func() packetpath.LinkSender { return link{m} },
	})
	m.links = m.root.NewReceiver()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- m.root.Run(ctx) }()
	m.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			m.Error(err)
		}
	})
	m.Cleanup(m.stop)
}

func (c *cluster) apply(command fsm.Command) {
	b, err := fsm.Encode(command)
	if err != nil {
		c.Error(err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	fsm.Stamp(b, time.Now().UnixMilli())
	for _, m := range c.members {
		e := &raft.Log{Index: c.index, Term: 1, Type: raft.LogCommand, Data: append([]byte(nil), b...)}
		if r := m.fsm.Apply(e).(fsm.Response); r.Err != nil {
			c.Error(r.Err)
		}
	}
}

// Offer implements [packetpath.Sink].
func (m *member) Offer(observations []fsm.Observation) {
	changes := make(fsm.Changes, 0, len(observations))
	self, _ := m.fsm.View().State().Member(m.id)
	for _, s := range observations {
		changes = append(changes, fsm.Change{
			Address: s.Identity.Address, Key: s.Identity.Key, HasKey: true, Member: m.id, Epoch: self.Epoch, Protocol: s.Protocol,
			Major: s.Major, Minor: s.Minor, Revision: s.Revision, Planet: s.Planet, V4: s.Endpoint,
		})
	}
	m.apply(changes)
}

// link sends to other members without delay.
type link struct{ from *member }

func (l link) Send(to uint16, peer uint64, b []byte) error {
	return l.hand(to, b, func(r *packetpath.Receiver, b []byte) { r.Deliver(vl1.Address(peer), b) })
}

func (l link) Notify(to uint16, kind byte, body []byte) error {
	return l.hand(to, body, func(r *packetpath.Receiver, b []byte) { r.Message(uint16(l.from.id), kind, b) })
}

func (l link) hand(to uint16, b []byte, f func(*packetpath.Receiver, []byte)) error {
	r, b := l.from.members[to-1].links, append([]byte(nil), b...)
	go func() {
		r.Begin()
		f(r, b)
		r.End()
	}()
	return nil
}

func (link) Flush() {}

// client is a ZeroTier client. It answers the HELLO and ECHO of the root.
type client struct {
	*testing.T
	id       *vl1.SecretIdentity
	root     vl1.Address
	key      vl1.Key
	at       *member
	write    func([]byte)
	read     func() ([]byte, netip.AddrPort)
	unwanted int // RENDEZVOUS
}

func (c *cluster) client(n int, at *member) *client {
	c.Helper()
	key, err := c.ids[n].Agree(&c.ids[0].Key)
	if err != nil {
		c.Fatal(err)
	}
	return &client{T: c.T, id: c.ids[n], root: c.ids[0].Address, key: key, at: at}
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
	s, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(c.at.at))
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
		return b[:n], c.at.at
	}
}

func (c *client) packet(to vl1.Address, v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(make([]byte, 0, vl1.MaxPacket), rand.Uint64(), to, c.id.Address, v)
}

// next returns the next packet that the client does not answer itself.
func (c *client) next() (vl1.Packet, netip.AddrPort) {
	c.Helper()
	for {
		b, from := c.read()
		p, err := vl1.ParsePacket(b)
		if err != nil {
			c.Fatal(err)
		}
		if p.Source() != c.root {
			return p, from
		}
		if err := vl1.Dearmor(p, &c.key); err != nil {
			c.Fatal(err)
		}
		var answer vl1.Packet
		switch p.Verb() {
		case vl1.VerbEcho:
			answer = vl1.AppendOKEcho(c.packet(c.root, vl1.VerbOK), p.ID(), p.Payload())
		case vl1.VerbHello:
			answer = vl1.AppendOKHello(c.packet(c.root, vl1.VerbOK), p.ID(), &vl1.OKHello{Protocol: 12, Major: 1, Minor: 14, SeenAt: from})
		case vl1.VerbRendezvous:
			c.unwanted++
			continue
		default:
			return p, from
		}
		vl1.Armor(answer, &c.key, vl1.SuiteSalsa)
		c.write(answer)
	}
}

// attach sends a HELLO, and answers the root until all members have the client's location. It returns the endpoint that answered.
func (c *client) attach() (from netip.AddrPort) {
	c.Helper()
	p := vl1.AppendHello(c.packet(c.root, vl1.VerbHello), &vl1.Hello{
		Protocol: 12, Major: 1, Minor: 14, Clock: 1, Identity: c.id.Identity, SentTo: c.at.at, HasPlanet: true, PlanetID: 0xdecade, PlanetTimestamp: 1000,
	}, &c.key)
	vl1.Armor(p, &c.key, vl1.SuitePoly1305)
	c.write(p)
	for {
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
				p := c.packet(c.root, vl1.VerbEcho)
				vl1.Armor(p, &c.key, vl1.SuiteSalsa)
				c.write(p)
			}
		}
	})
	return func() {
		close(done)
		asking.Wait()
	}
}

func (c *client) isKnown() bool {
	info, ok := c.at.root.Peer(c.id.Address)
	if !ok || !info.Reachable {
		return false
	}
	for _, m := range c.at.members {
		var rec table.Record
		state := m.fsm.View().State()
		if !state.Peer(c.id.Address, &rec) {
			return false
		}
		if at, ok := state.Attached(&rec, false); !ok || at != c.at.id {
			return false
		}
	}
	return true
}

// frame returns a packet to another client.
func (c *client) frame(to *client) vl1.Packet {
	return binary.BigEndian.AppendUint64(c.packet(to.id.Address, vl1.VerbFrame), rand.Uint64())
}

// passes checks that a packet reaches another client.
func (c *client) passes(to *client) {
	c.Helper()
	want := c.frame(to)
	c.write(want)
	for got := vl1.Packet(nil); got == nil || got.ID() != want.ID(); {
		if got, _ = to.next(); got.Source() != c.root && got.ID() != want.ID() {
			c.Errorf("got %v from %v, want a frame from %v", got.Verb(), got.Source(), c.id.Address)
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
			if p, _ := to.next(); p.Source() != to.root {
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
			laptop.overTCP(last.at) // it may choose any endpoint of the root
			server.overUDP()
			if from := laptop.attach(); from != last.at {
				t.Errorf("a HELLO to %v is answered by %v", last.at, from)
			}
			server.attach()
			for range 3 {
				laptop.passes(server)
				server.passes(laptop)
			}
			if laptop.unwanted+server.unwanted > 0 {
				t.Error("the root introduced a client that nobody can reach")
			}
			info, _ := c.members[0].root.Peer(laptop.id.Address)
			if at := info.Paths[0]; !at.TCP || at.Local != last.at {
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
	old := laptop.overTCP(c.members[0].at)
	server.overUDP()
	laptop.attach()
	server.attach()
	for _, restart := range []bool{false, true} {
		_ = old.Close()
		if restart {
			m := c.members[0]
			m.stop()
			sockets, err := packetpath.Listen([]netip.AddrPort{m.at}, 1, udp.Listen, udp.Options{})
			if err != nil {
				t.Fatal(err)
			}
			m.start(sockets)
			server.attach()
		}
		old = laptop.overTCP(c.members[0].at)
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
	laptop.overTCP(c.members[0].at)
	laptop.attach()
	server.reaches(laptop)
	info, _ := c.members[0].root.Peer(laptop.id.Address)
	for _, at := range info.Paths {
		if at.Confirmed != at.TCP {
			t.Errorf("while the client uses TCP: %+v", at)
		}
	}
	laptop.write, laptop.read = write, read
	defer laptop.ask()()
	server.reaches(laptop)
}
