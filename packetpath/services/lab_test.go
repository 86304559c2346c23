package services_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/link/channel"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	gudp "gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/scripts/testenv/roottest"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// patience is a timeout that is long enough for a busy machine.
const patience = 30 * time.Second

// lab is a root with services on an in-memory network. All members apply each log entry immediately.
type lab struct {
	testing.TB
	*roottest.Cluster
	id       vl2.NetworkID
	members  []*member
	services *services.Services // of the first member
}

// member is one member of the root.
type member struct {
	*roottest.Member
	services *services.Services
}

// newLab starts a root whose network has a service at 10.1.0.1.
func newLab(t testing.TB, change func(*network.Network), options func(*services.Options)) *lab {
	t.Helper()
	return newCluster(t, 1, change, options)
}

// newCluster is newLab with several members.
func newCluster(t testing.TB, members int, change func(*network.Network), options func(*services.Options)) *lab {
	t.Helper()
	l := &lab{TB: t, Cluster: roottest.New(t, members)}
	l.id = vl2.MakeNetworkID(l.Self.Address, 1)
	for _, m := range l.Members {
		m.Announce()
		l.members = append(l.members, &member{Member: m})
	}
	n := network.Network{
		ID: l.id, Name: "lan", Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/16")}, {Target: netip.MustParsePrefix("fd01::/64")}},
		Rules: vl2.AppendRules(nil, vl2.DefaultRules()), Services: []network.Service{{Name: "dns", Addresses: []netip.Addr{serviceIP}, Names: true}},
	}
	if change != nil {
		change(&n)
	}
	const set = network.NetworkName | network.NetworkRoutes | network.NetworkRules | network.NetworkServices | network.NetworkAssign | network.NetworkTags | network.NetworkCapabilities
	l.Apply(&fsm.Network{Op: network.NetworkCreate, Set: set, To: n})
	for _, m := range l.members {
		l.start(m, options)
	}
	l.services = l.members[0].services
	return l
}

// issuer is a fake controller that issues only a certificate of membership.
type issuer struct {
	self     *vl1.SecretIdentity
	androids func() []vl1.Address // may be nil
}

func (i issuer) Credentials(n *network.Network, _ []netip.Addr) (*vl2.Credentials, int64) {
	c := vl2.Membership{Network: n.ID, Issued: int64(n.Revision), Device: i.self.Identity}
	return &vl2.Credentials{Membership: vl2.AppendMembership(nil, &c, i.self)}, c.Issued
}

func (i issuer) Androids(vl2.NetworkID) []vl1.Address {
	if i.androids == nil {
		return nil
	}
	return i.androids()
}

func (l *lab) start(m *member, options func(*services.Options)) {
	l.Helper()
	o := services.Options{
		Member: m.ID, Self: l.Self.Identity, View: m.FSM.View(), Log: slog.New(slog.DiscardHandler), Controller: issuer{self: l.Self},
	}
	if options != nil {
		options(&o)
	}
	m.services = services.New(o)
	m.Start(func(o *packetpath.Options) { o.Sink = l }, func(r *packetpath.Root) { r.SetServices(m.services) })
	l.until("the services run", func() bool { return m.services.Stats().Networks > 0 })
}

// stop ends all members, and waits for them.
func (l *lab) stop() {
	for _, m := range l.members {
		m.Stop()
	}
}

// Offer implements [packetpath.Sink]. Only [machine.move] tells the log where a device is.
func (l *lab) Offer([]fsm.Observation) {}

func (l *lab) until(what string, ok func() bool) {
	l.Helper()
	if (testenv.Waiter{Limit: patience, Pause: time.Millisecond}).Poll(ok) {
		return
	}
	for _, m := range l.members {
		if m.services != nil {
			l.Logf("member %d: %+v", m.ID, m.services.Stats())
		}
	}
	l.Fatalf("not after %s: %s", patience, what)
}

var serviceIP = netip.MustParseAddr("10.1.0.1")

// machine is a device with its own IP stack. It talks to the root like a client, but sends IP packets without ARP or neighbour discovery.
type machine struct {
	*lab
	*devicetest.Device
	ip    netip.Addr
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
	device := l.Device(number)
	id := device.ID
	m := &machine{lab: l, Device: device, ip: netip.AddrFrom4([4]byte{10, 1, 0, byte(100 + number)}), got: make(chan vl1.Packet, 1000)}
	d := network.Device{
		Network: l.id, Address: id.Address, Authorized: true, Key: id.Key, HasKey: true,
		Addresses: []netip.Addr{m.ip, netip.AddrFrom16([16]byte{0xfd, 1, 15: byte(100 + number)})},
	}
	if change != nil {
		change(&d)
	}
	l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceKey | network.DeviceAddresses | network.DeviceTags | network.DeviceBridge, To: d}}})
	var err error
	m.conn, err = l.Net.Listen(netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, 0, byte(number)}), 9993), udp.Options{})
	if err != nil {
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
		address := tcpip.ProtocolAddress{Protocol: p, AddressWithPrefix: netip.PrefixFrom(a, a.BitLen())}
		if err := m.stack.AddProtocolAddress(1, address, stack.AddressProperties{}); err != nil {
			l.Fatal(err)
		}
	}
	m.stack.SetRouteTable([]tcpip.Route{{Destination: header.IPv4EmptySubnet, NIC: 1}, {Destination: header.IPv6EmptySubnet, NIC: 1}})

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
		m.raw(m.Hello(to.V4))
		tick, late := time.NewTicker(time.Millisecond), time.After(3*time.Second) // the root sends an ECHO every two seconds
		defer tick.Stop()
		for answered := false; ; {
			select {
			case p := <-m.got:
				answered = answered || p.Verb() == vl1.VerbOK
			case <-tick.C:
				if answered && to.Root.Reaches(m.ID.Address) {
					return true
				}
			case <-late:
				return false
			}
		}
	})
	m.Apply(fsm.Changes{{Address: m.ID.Address, Key: m.ID.Key, HasKey: true, V4: m.conn.LocalAddr(), Member: to.ID, Epoch: to.Epoch()}})
}

func (m *machine) raw(b []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, _ = m.out.Write([]udp.Message{{Buf: b, N: len(b), Addr: m.to.V4}})
}

// send sends a packet, in fragments if it is large.
func (m *machine) send(verb vl1.Verb, payload []byte) {
	p := append(m.Packet(verb), payload...)
	p.SetFragmented(len(p) > vl1.MTU)
	m.Seal(p)
	if len(p) <= vl1.MTU {
		m.raw(p)
		return
	}
	_ = vl1.Split(p, vl1.MTU, func(b []byte) { m.raw(append([]byte(nil), b...)) })
}

func (m *machine) frame(etherType uint16, content []byte) {
	b := binary.BigEndian.AppendUint64(nil, uint64(m.id))
	m.send(vl1.VerbFrame, append(binary.BigEndian.AppendUint16(b, etherType), content...))
}

// read answers the challenges of the root, and gives IP packets to the stack.
func (m *machine) read() {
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
			p, err := m.Hear(batch[i].Buf[:batch[i].N], batch[i].Addr, m.raw)
			if err != nil {
				m.Error(err)
			} else if p != nil {
				m.receive(p)
			}
		}
	}
}

func (m *machine) receive(p vl1.Packet) {
	if p.Verb() == vl1.VerbFrame {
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
	return tcpip.FullAddress{NIC: 1, Addr: ip, Port: port}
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
