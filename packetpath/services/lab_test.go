package services_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/link/channel"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	gudp "gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// patience is a timeout that is long enough for a busy machine.
const patience = 30 * time.Second

var rootAt = netip.MustParseAddrPort("10.0.0.1:9993")

// lab is a root with services on an in-memory network. All members apply each log entry immediately.
type lab struct {
	testing.TB
	net      *udptest.Network
	self     *vl1.SecretIdentity
	id       vl2.NetworkID
	members  []*member
	services *services.Services // of the first member
	index    uint64
	mu       sync.Mutex // guards index and the log
	stop     func()     // ends all members, and waits for them
}

// member is one member of the root.
type member struct {
	*lab
	id       table.MemberID
	at       netip.AddrPort
	fsm      *fsm.FSM
	services *services.Services
	root     *packetpath.Root
	links    *packetpath.Receiver
	stop     func()
	arriving chan func(*member) // from other members
	dead     atomic.Bool        // it neither sends to other members nor receives from them
}

// Send implements [packetpath.LinkSender]. Packets stay in order: connections of this IP stack may stall if they do not.
func (m *member) Send(to uint16, peer uint64, b []byte) error {
	b = bytes.Clone(b)
	select {
	case m.members[to-1].arriving <- func(o *member) {
		if !o.dead.Load() && !m.dead.Load() {
			o.links.Deliver(vl1.Address(peer), b)
		}
	}:
	default:
	}
	return nil
}

// hear receives what other members send.
func (m *member) hear(ctx context.Context) {
	for {
		select {
		case f := <-m.arriving:
			m.links.Begin()
			f(m)
			m.links.End()
		case <-ctx.Done():
			return
		}
	}
}

// Notify implements [packetpath.LinkSender].
func (m *member) Notify(uint16, byte, []byte) error { return nil }

// Flush implements [packetpath.LinkSender].
func (m *member) Flush() {}

func identities(t testing.TB) (all []*vl1.SecretIdentity) {
	t.Helper()
	b, err := os.ReadFile("../../transport/vl1/testdata/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan() && len(all) < 8; {
		id, err := vl1.ParseSecretIdentity(lines.Text())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, id)
	}
	return all
}

// newLab starts a root whose network has a service at 10.1.0.1.
func newLab(t testing.TB, change func(*network.Network), options func(*services.Options)) *lab {
	t.Helper()
	return newCluster(t, 1, change, options)
}

// newCluster is newLab with several members.
func newCluster(t testing.TB, members int, change func(*network.Network), options func(*services.Options)) *lab {
	t.Helper()
	l := &lab{TB: t, net: udptest.NewNetwork(), self: identities(t)[0]}
	l.id = vl2.MakeNetworkID(l.self.Address, 1)
	for i := range members {
		m := &member{lab: l, id: table.MemberID(i + 1), arriving: make(chan func(*member), 1<<12), at: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 9993)}
		var err error
		if m.fsm, err = fsm.New(fsm.Options{}); err != nil {
			t.Fatal(err)
		}
		l.members = append(l.members, m)
	}
	l.apply(&fsm.Bootstrap{ID: [16]byte{1}, Name: "test", Root: l.self.Identity, Created: time.Now().UnixMilli()})
	for _, m := range l.members {
		l.apply(&fsm.MemberUp{ID: m.id, Name: fmt.Sprint("m", m.id), Endpoints: []netip.AddrPort{m.at}, Version: "test"})
	}
	n := network.Network{
		ID: l.id, Name: "lan", Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/16")}, {Target: netip.MustParsePrefix("fd01::/64")}},
		Rules: vl2.AppendRules(nil, vl2.DefaultRules()), Services: []network.Service{{Name: "dns", Addresses: []netip.Addr{serviceIP}, Names: true}},
	}
	if change != nil {
		change(&n)
	}
	const set = network.NetworkName | network.NetworkRoutes | network.NetworkRules | network.NetworkServices | network.NetworkAssign | network.NetworkTags | network.NetworkCapabilities
	l.apply(&fsm.Network{Change: network.Change{Op: network.NetworkCreate, Set: set, To: n}})
	l.stop = func() {
		for _, m := range l.members {
			m.stop()
		}
	}
	for _, m := range l.members {
		m.start(options)
	}
	l.services = l.members[0].services
	return l
}

// issuer is a fake controller that issues only a certificate of membership.
type issuer struct {
	self     *vl1.SecretIdentity
	androids []vl1.Address
}

func (i issuer) Credentials(n *network.Network, _ []netip.Addr) (*vl2.Credentials, int64) {
	c := vl2.Membership{Network: n.ID, Issued: int64(n.Revision), Device: i.self.Identity}
	return &vl2.Credentials{Membership: vl2.AppendMembership(nil, &c, i.self)}, c.Issued
}

func (i issuer) Androids(vl2.NetworkID) []vl1.Address { return i.androids }

func (m *member) start(options func(*services.Options)) {
	m.Helper()
	sockets, err := packetpath.Listen([]netip.AddrPort{m.at}, 1, m.net.Listen, udp.Options{})
	if err != nil {
		m.Fatal(err)
	}
	ro := packetpath.Options{
		Member: m.id, Identity: m.self, View: m.fsm.View(), Sink: m.lab, Groups: packetpath.NewGroupTable(packetpath.GroupLimits{}),
		Limits: packetpath.DefaultLimits(), Version: packetpath.Version{Major: 1}, Sockets: sockets,
	}
	if len(m.members) > 1 {
		ro.Link = func() packetpath.LinkSender { return m }
	}
	root := packetpath.New(ro)
	m.root, m.links = root, root.NewReceiver()
	o := services.Options{
		Member: m.id, Self: m.self.Identity, View: m.fsm.View(), Log: slog.New(slog.DiscardHandler),
		Controller: issuer{self: m.self},
	}
	if options != nil {
		options(&o)
	}
	m.services = services.New(o)
	root.SetServices(m.services)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go m.hear(ctx)
	go func() { done <- root.Run(ctx) }()
	m.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			m.Error(err)
		}
	})
	m.Cleanup(m.stop)
	m.until("the services run", func() bool { return m.services.Stats().Networks > 0 })
}

// Offer implements [packetpath.Sink].
func (l *lab) Offer([]fsm.Observation) {}

func (l *lab) apply(c fsm.Command) {
	l.Helper()
	b, err := fsm.Encode(c)
	if err != nil {
		l.Fatal(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index++
	fsm.Stamp(b, time.Now().UnixMilli())
	for _, m := range l.members {
		if r := m.fsm.Apply(&raft.Log{Index: l.index, Term: 1, Type: raft.LogCommand, Data: bytes.Clone(b)}).(fsm.Response); r.Err != nil {
			l.Fatal(r.Err)
		}
	}
}

func (l *lab) until(what string, ok func() bool) {
	l.Helper()
	if (testenv.Waiter{Limit: patience, Pause: time.Millisecond}).Poll(ok) {
		return
	}
	for _, m := range l.members {
		l.Logf("member %d: %+v", m.id, m.services.Stats())
	}
	l.Fatalf("not after %s: %s", patience, what)
}

var serviceIP = netip.MustParseAddr("10.1.0.1")

// machine is a device with its own IP stack. It talks to the root like a client, but sends IP packets without ARP or neighbour discovery.
type machine struct {
	*lab
	id    *vl1.SecretIdentity
	ip    netip.Addr
	key   vl1.Key
	conn  udp.Conn
	mu    sync.Mutex // guards the following fields
	out   udp.Sender
	to    *member
	stack *stack.Stack
	link  *channel.Endpoint
	got   chan vl1.Packet // all packets except IP frames
}

// machine returns the device with a number from 1, authorized with the address 10.1.0.(100+number), and attached to the root.
func (l *lab) machine(number int, change func(*network.Device)) *machine {
	l.Helper()
	id := identities(l)[number]
	m := &machine{lab: l, id: id, ip: netip.AddrFrom4([4]byte{10, 1, 0, byte(100 + number)}), got: make(chan vl1.Packet, 1000)}
	d := network.Device{
		Network: l.id, Address: id.Address, Authorized: true, Key: id.Key, HasKey: true,
		Addresses: []netip.Addr{m.ip, netip.AddrFrom16([16]byte{0xfd, 1, 15: byte(100 + number)})},
	}
	if change != nil {
		change(&d)
	}
	l.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceKey | network.DeviceAddresses | network.DeviceTags | network.DeviceBridge, To: d}}})
	var err error
	if m.key, err = id.Agree(&l.self.Key); err != nil {
		l.Fatal(err)
	}
	if m.conn, err = l.net.Listen(netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, 0, byte(number)}), 9993), udp.Options{}); err != nil {
		l.Fatal(err)
	}
	m.out = m.conn.NewSender(1)
	m.stack = stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol, ipv6.NewProtocolWithOptions(ipv6.Options{DADConfigs: stack.DADConfigurations{}})},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol, gudp.NewProtocol, icmp.NewProtocol4},
	})
	sack, recovery := tcpip.TCPSACKEnabled(true), tcpip.TCPRecovery(0) // as in the services
	for _, o := range []tcpip.SettableTransportProtocolOption{&sack, &recovery} {
		if err := m.stack.SetTransportProtocolOption(tcp.ProtocolNumber, o); err != nil {
			l.Fatal(err)
		}
	}
	m.link = channel.New(1024, 2800, "")
	if err := m.stack.CreateNIC(1, m.link); err != nil {
		l.Fatal(err)
	}
	for _, a := range d.Addresses {
		p := ipv4.ProtocolNumber
		if a.Is6() {
			p = ipv6.ProtocolNumber
		}
		if err := m.stack.AddProtocolAddress(1, tcpip.ProtocolAddress{Protocol: p, AddressWithPrefix: tcpip.AddrFromSlice(a.AsSlice()).WithPrefix()}, stack.AddressProperties{}); err != nil {
			l.Fatal(err)
		}
	}
	all := func(s string) tcpip.Subnet {
		p := netip.MustParsePrefix(s)
		return tcpip.AddressWithPrefix{Address: tcpip.AddrFromSlice(p.Addr().AsSlice())}.Subnet()
	}
	m.stack.SetRouteTable([]tcpip.Route{{Destination: all("0.0.0.0/0"), NIC: 1}, {Destination: all("::/0"), NIC: 1}})

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(m.read)
	wg.Go(func() {
		for {
			p := m.link.ReadContext(ctx)
			if p == nil {
				return
			}
			etherType := uint16(0x0800)
			if p.NetworkProtocolNumber == ipv6.ProtocolNumber {
				etherType = 0x86dd
			}
			m.frame(etherType, p.ToView().AsSlice())
			p.DecRef()
		}
	})
	l.Cleanup(func() {
		l.stop() // stop the root first, because it sends resets to this device
		cancel()
		m.stack.Close()
		_ = m.conn.Close()
		wg.Wait()
	})
	m.move(l.members[0])
	return m
}

// move attaches the device to a member.
func (m *machine) move(to *member) {
	m.Helper()
	m.mu.Lock()
	m.to = to
	m.mu.Unlock()
	m.until("a member has the device", func() bool { // retry, because packets get lost under load
		hello := vl1.Hello{Protocol: 12, Major: 1, Minor: 14, Revision: 1, Clock: uint64(time.Now().UnixMilli()), Identity: m.id.Identity, SentTo: to.at}
		p := vl1.AppendHello(m.packet(vl1.VerbHello), &hello, &m.key)
		vl1.Armor(p, &m.key, vl1.SuitePoly1305)
		m.raw(p)
		tick, late := time.NewTicker(time.Millisecond), time.After(3*time.Second) // the root sends an ECHO every two seconds
		defer tick.Stop()
		for answered := false; ; {
			select {
			case p := <-m.got:
				answered = answered || p.Verb() == vl1.VerbOK
			case <-tick.C:
				if answered && to.root.Reaches(m.id.Address) {
					return true
				}
			case <-late:
				return false
			}
		}
	})
	self, _ := to.fsm.View().State().Member(to.id)
	m.apply(fsm.Changes{{Address: m.id.Address, Key: m.id.Key, HasKey: true, V4: m.conn.LocalAddr(), Member: to.id, Epoch: self.Epoch}})
}

var packetIDs struct {
	sync.Mutex
	last uint64
}

func (m *machine) packet(v vl1.Verb) vl1.Packet {
	packetIDs.Lock()
	defer packetIDs.Unlock()
	packetIDs.last += 0x9e3779b97f4a7c15
	return vl1.NewPacket(make([]byte, 0, vl1.MaxPacket), packetIDs.last, m.self.Address, m.id.Address, v)
}

func (m *machine) raw(b []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, _ = m.out.Write([]udp.Message{{Buf: b, N: len(b), Addr: m.to.at}})
}

// send sends a packet, in fragments if it is large.
func (m *machine) send(verb vl1.Verb, payload []byte) {
	p := append(m.packet(verb), payload...)
	p.SetFragmented(len(p) > vl1.MTU)
	vl1.Armor(p, &m.key, vl1.SuiteSalsa)
	if len(p) <= vl1.MTU {
		m.raw(p)
		return
	}
	_ = vl1.Split(p, vl1.MTU, func(b []byte) { m.raw(append([]byte(nil), b...)) })
}

func (m *machine) frame(etherType uint16, content []byte) {
	b := binary.BigEndian.AppendUint64(nil, uint64(m.lab.id))
	m.send(vl1.VerbFrame, append(binary.BigEndian.AppendUint16(b, etherType), content...))
}

// read answers the challenges of the root, and gives IP packets to the stack.
func (m *machine) read() {
	assembler := vl1.NewAssembler(16, 16)
	batch := make([]udp.Message, 16)
	for i := range batch {
		batch[i].Buf = make([]byte, vl1.MaxPacket)
	}
	for {
		n, err := m.conn.Read(batch)
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				m.Error(err)
			}
			return
		}
		for i := range batch[:n] {
			b := bytes.Clone(batch[i].Buf[:batch[i].N])
			p := vl1.Packet(b)
			if vl1.IsFragment(b) {
				p = assembler.Fragment(vl1.Fragment(b), rootAt.Addr(), time.Now().UnixMilli())
			} else if p.Fragmented() {
				p = assembler.Head(p, rootAt.Addr(), time.Now().UnixMilli())
			}
			if len(p) > 0 {
				m.receive(bytes.Clone(p))
			}
		}
	}
}

func (m *machine) receive(p vl1.Packet) {
	if err := vl1.Dearmor(p, &m.key); err != nil {
		m.Error(err)
		return
	}
	switch p.Verb() {
	case vl1.VerbEcho:
		ok := vl1.AppendOKEcho(m.packet(vl1.VerbOK), p.ID(), p.Payload())
		vl1.Armor(ok, &m.key, vl1.SuiteSalsa)
		m.raw(ok)
		return
	case vl1.VerbFrame:
		f, err := vl1.DecodeFrame(p)
		if err != nil {
			m.Error(err)
			return
		}
		if len(p) > vl1.MTU {
			m.Errorf("a frame of %d bytes needs two datagrams", len(p))
		}
		if f.EtherType == 0x0800 || f.EtherType == 0x86dd && f.Payload[6] != 58 {
			protocol := ipv4.ProtocolNumber
			if f.EtherType == 0x86dd {
				protocol = ipv6.ProtocolNumber
			}
			in := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithData(f.Payload)})
			m.link.InjectInbound(protocol, in)
			in.DecRef()
			return
		}
	}
	select {
	case m.got <- p:
	default:
	}
}

// expect returns the next packet with a verb, and drops those before it.
func (m *machine) expect(verb vl1.Verb) vl1.Packet {
	m.Helper()
	late := time.After(patience)
	for {
		select {
		case p := <-m.got:
			if p.Verb() == verb {
				return p
			}
		case <-late:
			m.Fatalf("no %v; %+v", verb, m.services.Stats())
		}
	}
}

func at(ip netip.Addr, port uint16) tcpip.FullAddress {
	return tcpip.FullAddress{NIC: 1, Addr: tcpip.AddrFromSlice(ip.AsSlice()), Port: port}
}

// echo is a service that returns what it gets.
type echo struct{}

func (echo) TCP(ctx context.Context, _ forward.Port, _ netip.Addr, accept func() (forward.Conn, error)) error {
	c, err := accept()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = c.SetLinger(0); _ = c.Close() })()
	_, _ = io.Copy(c, c)
	return c.Close()
}

func (echo) Healthy(forward.Port) bool { return true }

func (echo) Out() map[forward.Port]bool { return nil }

func (echo) UDP(ctx context.Context, _ forward.Port, c net.PacketConn) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	b := make([]byte, 65536)
	for {
		n, from, err := c.ReadFrom(b)
		if err != nil {
			return
		}
		_, _ = c.WriteTo(b[:n], from)
	}
}
