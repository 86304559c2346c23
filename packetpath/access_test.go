package packetpath_test

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/scripts/testenv/roottest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const lan = vl2.NetworkID(0x8056c2e21c000001)

func authorize(a vl1.Address, yes bool) fsm.Devices {
	return fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: lan, Address: a, Authorized: yes}}}}
}

// A refused device gets answers only to HELLO, ECHO and WHOIS. Once it is authorized in a network, all members relay to it at once.
func TestRefusedDevices(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		l.Apply(&fsm.Set{Key: "feature_level", Value: "3"})
		l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
		a := l.clientAt(0, 1, "192.0.2.7:40000")
		l.Apply(authorize(a.ID.Address, true))
		l.Apply(&fsm.SetAccess{SetMode: true, Mode: fsm.AccessNetworks})
		a.attach()
		b, far := l.clientAt(0, 2, "192.0.2.8:40000").attach(), l.clientAt(1, 3, "192.0.2.9:40000")
		l.Apply(authorize(far.ID.Address, true))
		far.attach()
		dropped := func(from, to *client) {
			t.Helper()
			before := l.count(packetpath.AccessRefused)
			from.raw(frame(from, to, 0))
			from.raw(fragment(from, to, 0))
			to.silence()
			from.silence() // no RENDEZVOUS
			if n := l.count(packetpath.AccessRefused) - before; n != 2 {
				t.Errorf("counted %d packets, expected 2", n)
			}
		}
		dropped(a, b)
		dropped(b, a)
		if n := l.fsm.View().State().Peers; n != 2 {
			t.Errorf("the log has %d peers, not those that are allowed", n)
		}
		id := b.send(vl1.AppendWhois(b.Packet(vl1.VerbWhois), a.ID.Address))
		b.ok(vl1.VerbWhois, id)
		b.ok(vl1.VerbEcho, b.send(b.Packet(vl1.VerbEcho)))
		b.send(append(b.Packet(vl1.VerbMulticastLike), make([]byte, 18)...))
		b.silence()
		if s := l.root.Stats(); s.Refused != 1 || s.Groups.Pairs != 0 {
			t.Errorf("%d refused devices, %d subscriptions", s.Refused, s.Groups.Pairs)
		}

		l.Apply(authorize(b.ID.Address, true))
		a.raw(frame(a, b, 1))
		if b.next() == nil {
			t.Error("nothing is relayed to a device that is allowed again")
		}
		time.Sleep(time.Second)
		far.raw(frame(far, b, 1))
		if b.next() == nil || l.root.Stats().Refused != 0 {
			t.Error("another member does not know a device that is allowed again")
		}
		if got := l.root.Relaying(); !slices.Equal(got, []vl1.Address{b.ID.Address}) {
			t.Errorf("relaying now: %v", got)
		}
		l.Apply(authorize(b.ID.Address, false))
		dropped(a, b)
		dropped(b, a)
		l.Apply(&fsm.SetAccess{SetMode: true})
		b.raw(frame(b, a, 1))
		if a.next() == nil {
			t.Error("nothing is relayed although the root is open to everybody")
		}
		synctest.Wait()
	})
}

// device is a client on a real socket.
type device struct {
	*testing.T
	*devicetest.Device
	conn *net.UDPConn
}

func newDevice(t *testing.T, d *devicetest.Device, at netip.AddrPort) *device {
	t.Helper()
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(at))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &device{t, d, conn}
}

func (d *device) write(b []byte) {
	if _, err := d.conn.Write(b); err != nil {
		d.Error(err)
	}
}

// read returns the next packet.
func (d *device) read() vl1.Packet {
	_ = d.conn.SetReadDeadline(time.Now().Add(time.Minute))
	b := make([]byte, vl1.MaxPacket)
	n, err := d.conn.Read(b)
	if err != nil {
		d.Fatalf("nothing came: %v", err)
	}
	return vl1.Packet(b[:n])
}

// attach proves to the root that the device receives.
func (d *device) attach() {
	root := d.conn.RemoteAddr().(*net.UDPAddr).AddrPort()
	d.write(d.Hello(root))
	for {
		if p, _ := d.Hear(d.read(), root, d.write); p == nil {
			return
		}
	}
}

// The access rules change constantly, under load and on real sockets. Two devices that every setting allows lose no packet.
func TestAccessChangesUnderLoad(t *testing.T) {
	c := roottest.New(t, 1)
	m := c.Members[0]
	m.UseLoopback()
	m.Announce()
	m.Start(nil, nil)
	root, apply := m.Root, c.Apply
	a, b, refused := newDevice(t, c.Device(1), m.V4), newDevice(t, c.Device(2), m.V4), newDevice(t, c.Device(3), m.V4)
	for _, d := range []*device{a, b, refused} {
		d.attach()
	}
	for _, d := range []*device{a, b, refused} {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
			if p, _ := root.Peer(d.ID.Address); p.Reachable {
				break
			} else if time.Now().After(deadline) {
				t.Fatal("a device is not reachable")
			}
		}
	}
	apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
	apply(authorize(a.ID.Address, true))
	apply(authorize(b.ID.Address, true))
	rules := []fsm.AccessRule{{Address: a.ID.Address, Verdict: fsm.AccessAllow}, {Address: b.ID.Address, Verdict: fsm.AccessAllow}}
	slices.SortFunc(rules, func(x, y fsm.AccessRule) int { return cmp.Compare(x.Address, y.Address) })
	apply(&fsm.SetAccess{Rules: rules})
	const rounds, burst = 60, 10
	for i := range rounds {
		from, to := a, b
		if i%2 == 1 {
			from, to = b, a
		}
		missing := map[uint64]bool{}
		for range burst {
			p := frameBetween(from, to)
			missing[p.ID()] = true
			from.write(p)
			refused.write(frameBetween(refused, to))
		}
		apply(&fsm.SetAccess{SetMode: true, Mode: fsm.AccessMode(i % 3)}) // while the root relays them
		apply(authorize(vl1.Address(1+i), true))
		for len(missing) > 0 { // others are from the root, or from the third device while it is allowed
			delete(missing, to.read().ID())
		}
	}
	if root.Stats().Counters[packetpath.AccessRefused] == 0 {
		t.Error("nobody was refused")
	}
}

func frameBetween(from, to *device) vl1.Packet {
	return append(from.PacketTo(to.ID.Address, vl1.VerbFrame), make([]byte, 1000)...)
}

// On an open root, the guest rate limits relays to guests only.
func TestGuestsAreSlower(t *testing.T) {
	inCluster(t, 1, nil, func(l *lab) {
		l.Apply(&fsm.Set{Key: "feature_level", Value: "3"})
		l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
		mine, allowed, guest := l.clientAt(0, 1, "192.0.2.7:40000"), l.clientAt(0, 2, "192.0.2.8:40000"), l.clientAt(0, 3, "192.0.2.9:40000")
		l.Apply(authorize(mine.ID.Address, true))
		l.Apply(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: allowed.ID.Address, Verdict: fsm.AccessAllow}}})
		for _, c := range []*client{mine, allowed, guest} {
			c.attach()
		}
		limited := func(from, to *client) int {
			before := l.count(packetpath.RelayLimited)
			for range 100 {
				from.raw(frame(from, to, 1))
			}
			return l.count(packetpath.RelayLimited) - before
		}
		if n := limited(mine, guest); n != 0 {
			t.Errorf("%d packets to a guest were dropped without a limit", n)
		}
		l.Apply(&fsm.Set{Key: "guest_relay_rate", Value: "1"})
		time.Sleep(time.Second)
		if n := limited(mine, guest); n == 0 || n == 100 {
			t.Errorf("%d of 100 packets to a guest were dropped", n)
		}
		time.Sleep(5 * time.Second)
		before := l.count(packetpath.RelayLimited)
		mine.raw(append(frame(mine, guest, 1), make([]byte, 1300)...))
		if l.count(packetpath.RelayLimited) != before {
			t.Error("a packet that is larger than the bytes of a second never passes")
		}
		if n := limited(guest, mine) + limited(guest, allowed); n != 0 {
			t.Errorf("%d packets to allowed devices were dropped", n)
		}
	})
}
