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
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func forwards(n *network.Network) {
	n.Services = []network.Service{{Name: "web", Addresses: []netip.Addr{serviceIP}, Forwards: []network.Forward{
		{Protocol: 6, Port: 80, To: "10.0.0.9:1"}, {Protocol: 17, Port: 80, To: "10.0.0.9:1"},
	}}}
}

func withEcho(o *services.Options) { o.Forwarder = echo{} }

// TestConnections: devices exchange datagrams and connections with a service, and no packet needs two datagrams.
func TestConnections(t *testing.T) {
	l := newLab(t, forwards, withEcho)
	m := l.machine(1, nil)
	to := at(serviceIP, 80)
	u, err := gonet.DialUDP(m.stack, nil, &to, ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	defer u.Close()
	_ = u.SetDeadline(time.Now().Add(patience))
	b := make([]byte, 5000)
	for _, size := range []int{1, 1300, 5000} {
		_, _ = rand.Read(b[:size])
		got := make([]byte, 5000)
		if _, err := u.Write(b[:size]); err != nil {
			t.Fatal(err)
		}
		if n, err := u.Read(got); err != nil || !bytes.Equal(got[:n], b[:size]) {
			t.Fatalf("datagram of %d bytes: got %d, %v", size, n, err)
		}
	}
	c, err := gonet.DialTCP(m.stack, to, ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(patience))
	data, got := make([]byte, 3<<20), make([]byte, 3<<20)
	_, _ = rand.Read(data)
	go func() { _, _ = c.Write(data) }()
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(data, got) {
		t.Fatalf("a connection returned something else, %v; %+v", err, l.services.Stats())
	}

	l.stop()
	if _, err := c.Read(got); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("after the end of the root: %v, want a reset", err)
	}
}

// arp returns a request of a device for an address.
func arp(m *machine, sender, target netip.Addr) []byte {
	b := append([]byte{0, 1, 8, 0, 6, 4, 0, 1}, m.lab.id.MAC(m.ID.Address)...)
	b = append(append(b, sender.AsSlice()...), 0, 0, 0, 0, 0, 0)
	return append(b, target.AsSlice()...)
}

// TestWhoHasTheService: the root sends its certificate, then answers ARP only for the addresses of services.
func TestWhoHasTheService(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, nil)
	m := l.machine(1, nil)
	group := binary.BigEndian.AppendUint64(nil, uint64(l.id))
	group = append(group, 0x04)
	group = append(append(group, l.id.MAC(m.ID.Address)...), 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
	group = append(append(group, serviceIP.AsSlice()...), 0x08, 0x06)
	for i, ask := range []func(target netip.Addr){
		func(target netip.Addr) { m.frame(0x0806, arp(m, m.ip, target)) },                                  // a unicast check
		func(target netip.Addr) { m.frame(0x0806, arp(m, netip.IPv4Unspecified(), target)) },               // a probe for a conflict
		func(target netip.Addr) { m.send(vl1.VerbMulticastFrame, append(group, arp(m, m.ip, target)...)) }, // the initial broadcast
	} {
		ask(m.ip)
		ask(netip.MustParseAddr("10.1.0.2"))
		ask(serviceIP)
		if i == 0 {
			shown := m.expect(vl1.VerbNetworkCredentials).Payload()
			if len(shown) != 272+9 || vl2.NetworkID(binary.BigEndian.Uint64(shown[3+24+8:])) != l.id {
				t.Errorf("the root shows %x", shown)
			}
		}
		f, err := vl1.DecodeFrame(m.expect(vl1.VerbFrame))
		want := append([]byte{0, 1, 8, 0, 6, 4, 0, 2}, l.id.MAC(l.Self.Address)...)
		if want = append(want, serviceIP.AsSlice()...); err != nil || f.EtherType != 0x0806 || !bytes.Equal(f.Payload[:18], want) {
			t.Errorf("question %d: answer %x, %v", i, f.Payload, err)
		}
	}
	if n := l.services.Stats().Counters[services.CredentialsSent]; n != 1 {
		t.Errorf("the root showed its certificate %d times", n)
	}
	m.send(vl1.VerbError, binary.BigEndian.AppendUint64([]byte{byte(vl1.VerbFrame), 1, 2, 3, 4, 5, 6, 7, 8, byte(vl1.ErrorNeedMembership)}, uint64(l.id)))
	l.until("a device that asks for the certificate gets it again", func() bool {
		m.send(vl1.VerbError, binary.BigEndian.AppendUint64([]byte{byte(vl1.VerbFrame), 1, 2, 3, 4, 5, 6, 7, 8, byte(vl1.ErrorNeedMembership)}, uint64(l.id)))
		return l.services.Stats().Counters[services.CredentialsSent] == 2
	})
}

// ping returns an ICMP echo request to the service.
func ping(from netip.Addr) []byte {
	b := []byte{0x45, 0, 0, 28, 0, 0, 0, 0, 64, 1, 0, 0}
	b = append(append(b, from.AsSlice()...), serviceIP.AsSlice()...)
	binary.BigEndian.PutUint16(b[10:], ^checksum.Checksum(b, 0))
	return append(b, 8, 0, 0xf7, 0xff, 0, 0, 0, 0)
}

// TestGuards: packets from an unauthorized device, or with a forged source address, are dropped.
func TestGuards(t *testing.T) {
	l := newLab(t, nil, nil)
	stranger := l.machine(1, func(d *network.Device) { d.Authorized = false })
	m := l.machine(2, nil)
	for _, c := range []struct {
		from  *machine
		ip    netip.Addr
		count services.Counter
	}{{stranger, stranger.ip, services.Denied}, {m, stranger.ip, services.Forged}, {m, netip.MustParseAddr("8.8.8.8"), services.Forged}, {m, m.ip, services.Sent}} {
		before := l.services.Stats().Counters
		c.from.frame(0x0800, ping(c.ip))
		l.until("a packet is counted", func() bool { return l.services.Stats().Counters != before })
		l.until("it is counted as what it is", func() bool { return l.services.Stats().Counters[c.count] > before[c.count] })
	}
	if n := l.services.Stats().Counters[services.Sent]; n != 1 {
		t.Errorf("%d answers", n)
	}
	l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: l.id, Address: m.ID.Address}}}})
	before := l.services.Stats().Counters[services.Denied]
	m.frame(0x0800, ping(m.ip))
	l.until("a device that was shut out is denied", func() bool { return l.services.Stats().Counters[services.Denied] > before })
}

// TestAndroid: a device with Android gets the address of a service before it asks.
func TestAndroid(t *testing.T) {
	t.Parallel()
	root, android := devicetest.Identity(t, 0), devicetest.Identity(t, 1)
	var isOnline atomic.Bool // a controller names only devices that have asked it. An earlier announcement would be lost
	androids := func() []vl1.Address {
		if !isOnline.Load() {
			return nil
		}
		return []vl1.Address{android.Address}
	}
	l := newLab(t, nil, func(o *services.Options) { o.Controller = issuer{root, androids} })
	m := l.machine(1, nil)
	isOnline.Store(true)
	f, err := vl1.DecodeFrame(m.expect(vl1.VerbFrame))
	want := append(l.id.MAC(l.Self.Address), serviceIP.AsSlice()...)
	if err != nil || f.EtherType != 0x0806 || !bytes.Equal(f.Payload[8:18], want) || !bytes.Equal(f.Payload[24:28], m.ip.AsSlice()) {
		t.Errorf("it gets %x, %v", f.Payload, err)
	}
}

// TestNothingStays: no goroutine remains after a network's last service is removed, or after the root stops.
func TestNothingStays(t *testing.T) {
	l := newLab(t, forwards, withEcho)
	running := func(what string) bool {
		all := make([]byte, 1<<20)
		return strings.Contains(string(all[:runtime.Stack(all, true)]), what)
	}
	set := func(s ...network.Service) {
		l.Apply(&fsm.Network{Set: network.NetworkServices, To: network.Network{ID: l.id, Services: s}})
	}
	if running("services.(*node)") {
		t.Error("an IP stack runs that no device uses")
	}
	m := l.machine(1, nil)
	to := at(serviceIP, 80)
	u, err := gonet.DialUDP(m.stack, nil, &to, ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	defer u.Close()
	use := func() bool {
		_, err := u.Write([]byte{1})
		return err == nil && running("services.(*node)")
	}
	l.until("the stack runs", use)
	set()
	l.until("the stack ends with the last service", func() bool { return l.services.Stats().Networks == 0 && !running("services.(*node)") })
	set(network.Service{Name: "dns", Addresses: []netip.Addr{serviceIP}, Forwards: []network.Forward{{Protocol: 17, Port: 80, To: "10.0.0.9:1"}}})
	l.until("it comes again with the next", use)
	l.stop()
	l.until("all ends with the root", func() bool { return !running("services.(*node)") && !running("services.(*worker)") })
}

// TestChangedAddress: a service that moves or is removed resets its connections. Other services keep theirs.
func TestChangedAddress(t *testing.T) {
	other := netip.MustParseAddr("10.1.0.2")
	var all network.Network
	l := newLab(t, func(n *network.Network) {
		forwards(n)
		n.Services = append(n.Services, network.Service{Name: "stays", Addresses: []netip.Addr{other}, Forwards: n.Services[0].Forwards})
		all = *n
	}, withEcho)
	m := l.machine(1, nil)
	stays := connectTo(t, m, other, ipv4.ProtocolNumber)
	for _, ip := range []string{"10.1.0.3", ""} {
		c := connectTo(t, m, all.Services[0].Addresses[0], ipv4.ProtocolNumber)
		exchange(t, c, 1000)
		next := network.Network{ID: l.id, Services: slices.Clone(all.Services)}
		if next.Services[0].Addresses = nil; ip != "" {
			next.Services[0].Addresses = []netip.Addr{netip.MustParseAddr(ip)}
		} else {
			next.Services = next.Services[1:]
		}
		l.Apply(&fsm.Network{Set: network.NetworkServices, To: next})
		all.Services = next.Services
		_ = c.SetReadDeadline(time.Now().Add(patience))
		if _, err := c.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "reset") {
			t.Errorf("the connection ends with %v, want a reset", err)
		}
	}
	exchange(t, stays, 1000)
}

// dns counts how often it was started, and returns what it gets over TCP.
type dns struct{ started *atomic.Int32 }

func (d dns) Serve(ctx context.Context, _ vl2.NetworkID, u net.PacketConn, l net.Listener) {
	d.started.Add(1)
	defer context.AfterFunc(ctx, func() { _, _ = u.Close(), l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			_, _ = io.Copy(c, c)
		}()
	}
}

// TestRenamed: a renamed DNS service starts at once, even while a device is connected to the old one.
func TestRenamed(t *testing.T) {
	var started atomic.Int32
	l := newLab(t, nil, func(o *services.Options) { o.Names = dns{&started} })
	m := l.machine(1, nil)
	c, err := gonet.DialTCP(m.stack, at(serviceIP, 53), ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	exchange(t, c, 100)
	s := network.Service{Name: "names", Addresses: []netip.Addr{serviceIP}, Names: true}
	l.Apply(&fsm.Network{Set: network.NetworkServices, To: network.Network{ID: l.id, Services: []network.Service{s}}})
	l.until("the server starts again", func() bool { return started.Load() == 2 })
}

// endless sends until writing blocks, and reports how many bytes it sent.
type endless struct {
	echo
	sent chan int
}

func (e endless) TCP(_ context.Context, _ forward.Port, _ netip.Addr, accept func() (forward.Conn, error)) error {
	c, err := accept()
	if err != nil {
		return err
	}
	defer c.Close()
	for all := 0; ; {
		_ = c.SetWriteDeadline(time.Now().Add(time.Second))
		n, err := c.Write(make([]byte, 1000))
		if all += n; err != nil {
			e.sent <- all
			return nil
		}
	}
}

// TestUnread: the root buffers little data for a device that does not read.
func TestUnread(t *testing.T) {
	t.Parallel()
	e := endless{sent: make(chan int, 1)}
	l := newLab(t, forwards, func(o *services.Options) { o.Forwarder = e })
	m := l.machine(1, nil)
	in := tcpip.TCPReceiveBufferSizeRangeOption{Min: 4 << 10, Default: 8 << 10, Max: 8 << 10}
	if err := m.stack.SetTransportProtocolOption(tcp.ProtocolNumber, &in); err != nil {
		t.Fatal(err)
	}
	connect(t, m)
	if n := <-e.sent; n > 100<<10 {
		t.Errorf("%d bytes wait for the device", n)
	}
}

// late accepts a connection only after the service has ended, like a target that answers at that moment.
type late struct{ echo }

func (late) TCP(ctx context.Context, p forward.Port, device netip.Addr, accept func() (forward.Conn, error)) error {
	<-ctx.Done()
	return echo{}.TCP(ctx, p, device, accept)
}

// TestEndWhileConnecting: a connection that starts during the shutdown does not block it.
func TestEndWhileConnecting(t *testing.T) {
	l := newLab(t, forwards, func(o *services.Options) { o.Forwarder = late{} })
	m := l.machine(1, nil)
	go func() { _, _ = gonet.DialTCP(m.stack, at(serviceIP, 80), ipv4.ProtocolNumber) }()
	l.until("the device connects", func() bool { return l.services.Stats().Counters[services.Accepted] > 0 })
	ended := make(chan struct{})
	go func() { l.stop(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(patience):
		t.Fatal("the root waits for the device")
	}
}

// loud counts sockets that close before their context ends. The real forwarder logs those as errors.
type loud struct {
	echo
	errors *atomic.Int32
}

func (l loud) UDP(ctx context.Context, _ forward.Port, c net.PacketConn) {
	if _, _, err := c.ReadFrom(make([]byte, 1)); err != nil && ctx.Err() == nil {
		l.errors.Add(1)
	}
}

// TestQuietEnd: no service sees a socket error when the root stops.
func TestQuietEnd(t *testing.T) {
	var errors atomic.Int32
	l := newLab(t, func(n *network.Network) {
		forwards(n)
		for port := range uint16(60) {
			n.Services[0].Forwards = append(n.Services[0].Forwards, network.Forward{Protocol: 17, Port: 1000 + port, To: "10.0.0.9:1"})
		}
	}, func(o *services.Options) { o.Forwarder = loud{errors: &errors} })
	m := l.machine(1, nil)
	m.frame(0x0800, ping(m.ip))
	l.until("the stack runs", func() bool { return l.services.Stats().Counters[services.Sent] > 0 })
	l.stop()
	if n := errors.Load(); n > 0 {
		t.Errorf("%d sockets closed too early", n)
	}
}

// TestGarbage: random payloads of all verbs of networks change nothing. The service still answers.
func TestGarbage(t *testing.T) {
	l := newLab(t, nil, nil)
	m := l.machine(1, nil)
	verbs := []vl1.Verb{vl1.VerbFrame, vl1.VerbExtFrame, vl1.VerbMulticastFrame, vl1.VerbNetworkCredentials, vl1.VerbError, vl1.VerbMulticastGather, vl1.VerbMulticastLike}
	b := make([]byte, 3000)
	send := func(packets int) (heap int64) {
		for i := range packets {
			_, _ = rand.Read(b)
			binary.BigEndian.PutUint64(b, uint64(l.id))
			if i%3 > 0 {
				binary.BigEndian.PutUint16(b[8:], []uint16{0x0800, 0x0806, 0x86dd}[i%9/3])
			}
			m.send(verbs[i%len(verbs)], b[:i%1300])
			if i%50 == 49 { // more at once would overflow a queue, and be lost before the service sees them
				m.frame(0x0806, arp(m, m.ip, serviceIP))
				l.until("the service answers", func() bool {
					f, err := vl1.DecodeFrame(m.expect(vl1.VerbFrame))
					return err == nil && f.EtherType == 0x0806
				})
			}
		}
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := send(3000)
	grown := send(30_000) - before
	t.Logf("the heap grew by %d bytes", grown)
	if grown > 2<<20 {
		t.Error("the service keeps some of the garbage")
	}
}

// TestBridge: a machine behind a bridge reaches services from an unassigned address, and answers go to its own MAC. It cannot use the address
// of a device or of another machine.
func TestBridge(t *testing.T) {
	l := newLab(t, nil, nil)
	bridge := func(d *network.Device) { d.Bridge = true }
	m, other, plain := l.machine(1, bridge), l.machine(2, bridge), l.machine(3, nil)
	printer := []byte{2, 1, 1, 1, 1, 1}
	send := func(m *machine, ip netip.Addr) {
		b := append(binary.BigEndian.AppendUint64(nil, uint64(l.id)), 0)
		b = append(append(append(b, l.id.MAC(l.Self.Address)...), printer...), 0x08, 0x00)
		m.send(vl1.VerbExtFrame, append(b, ping(ip)...))
	}
	free := netip.MustParseAddr("10.1.0.77")
	send(m, free)
	p := m.expect(vl1.VerbExtFrame).Payload()
	if !bytes.Equal(p[9:15], printer) || !bytes.Equal(p[15:21], l.id.MAC(l.Self.Address)) || !bytes.Equal(p[23+16:23+20], free.AsSlice()) {
		t.Errorf("the answer is %x", p)
	}
	send(m, other.ip)
	send(other, free)
	send(plain, free)
	send(m, serviceIP)
	l.until("all others are refused", func() bool { return l.services.Stats().Counters[services.Forged] == 4 })
	if n := l.services.Stats().Counters[services.Sent]; n != 1 {
		t.Errorf("%d answers", n)
	}
}

// TestStaticAddress: a device reaches services from an address of the network that it has set itself, also at another member. Other devices
// cannot use that address until the device is shut out.
func TestStaticAddress(t *testing.T) {
	all := targets{out: map[int]bool{1: true}}
	l := newCluster(t, 2, forwards, all.options)
	m, other := l.machine(1, nil), l.machine(2, nil)
	change := func(set network.Fields) {
		d := network.Device{Network: l.id, Address: m.ID.Address}
		l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: set, To: d}}})
	}
	change(network.DeviceAddresses) // its IP stack keeps them
	exchange(t, connect(t, m), 1000)
	if all.last() != 2 {
		t.Errorf("the connection is at member %d, want 2", all.last())
	}
	counted := func(c services.Counter, from netip.Addr) {
		t.Helper()
		before := l.services.Stats().Counters[c]
		other.frame(0x0800, ping(from))
		l.until("a ping counts as "+services.CounterDefs[c].Name, func() bool { return l.services.Stats().Counters[c] > before })
	}
	counted(services.Forged, m.ip)
	change(network.DeviceAuthorized)
	counted(services.Sent, m.ip)
}

// TestNewTagsReachSilentDevices: a device gets the root's new tags although it sends no frame, which the old tags may prevent.
func TestNewTagsReachSilentDevices(t *testing.T) {
	t.Parallel()
	l := newLab(t, func(n *network.Network) { n.Tags = []network.Tag{{ID: 7, HasDefault: true}} }, nil)
	m := l.machine(1, nil)
	tags := network.Network{ID: l.id, ServiceTags: []vl2.Tag{{ID: 7, Value: 1}}}
	l.Apply(&fsm.Network{Set: network.NetworkServiceTags, To: tags})
	shown, ok := vl2.DecodeMembership(m.expect(vl1.VerbNetworkCredentials).Payload())
	if !ok || shown.Issued != 2 { // the issuer of tests takes the revision as the time
		t.Errorf("the device gets the credentials of revision %d, want 2", shown.Issued)
	}
}
