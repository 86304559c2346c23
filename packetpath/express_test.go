package packetpath

import (
	"bytes"
	"net/netip"
	"os"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// expressBench is a worker with a lane, and peers that know each other.
type expressBench struct {
	w     *worker
	peers []*session.Session
	at    []session.Origin
	mac   [2][6]byte             // of this member and of the next hop
	hops  map[vl1.Address]uint32 // interfaces
}

func newExpressBench(t *testing.T, lane *express.Table, peers int, change func(*Limits)) *expressBench {
	t.Helper()
	root := identityOf(t)
	limits := DefaultLimits()
	limits.IntroductionInterval = 0
	if change != nil {
		change(&limits)
	}
	addrs := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993"), netip.MustParseAddrPort("[2001:db8::1]:443")}
	var sockets Sockets
	for _, a := range addrs {
		s, err := Listen([]netip.AddrPort{a}, 1, (&logtest.Socket{Addr: a}).Listen, udp.Options{})
		if err != nil {
			t.Fatal(err)
		}
		sockets.Add(s)
	}
	r := New(Options{
		Sockets: &sockets, Identity: root, Sink: logtest.Sink{}, Groups: NewGroupTable(GroupLimits{}), Limits: limits, Lane: lane,
		View: viewOf(t, &fsm.Bootstrap{ID: [16]byte{1}, Name: "x", Root: root.Identity, Created: 1}),
	})
	b := &expressBench{w: r.newWorker(0), mac: [2][6]byte{{2, 1, 1, 1, 1, 1}, {2, 2, 2, 2, 2, 2}}, hops: map[vl1.Address]uint32{}}
	b.w.begin()
	lane.Beat(b.w.Now)
	for i := range peers {
		from := session.Origin{Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), uint16(1000+i))}
		if i%2 != 0 {
			from = session.Origin{Port: 1, Addr: netip.AddrPortFrom(netip.AddrFrom16([16]byte{0x20, 1, 13: byte(i >> 16), byte(i >> 8), byte(i)}), uint16(1000+i))}
		}
		s := r.shared.Sessions.Insert(&session.Session{ID: vl1.Identity{Address: 0x1000000000 + vl1.Address(i)*0x10001}})
		at, _ := s.HeardFrom(from, uint64(i)+1, b.w.Now)
		at.Confirmed.Store(true)
		b.hops[s.ID.Address] = 1 + uint32(i/8%2) // the program runs on the first
		b.w.SwitchTo(s, at)
		b.peers, b.at = append(b.peers, s), append(b.at, from)
	}
	return b
}

func identityOf(t *testing.T) *vl1.SecretIdentity {
	t.Helper()
	b, err := os.ReadFile("../transport/vl1/testdata/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := bytes.Cut(b, []byte("\n"))
	id, err := vl1.ParseSecretIdentity(string(line))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// packet returns a packet between two peers that needs no introduction.
func (b *expressBench) packet(from, to int) vl1.Packet {
	return append(vl1.NewPacket(nil, 1, b.peers[to].ID.Address, b.peers[from].ID.Address, vl1.VerbFrame), make([]byte, 200)...)
}

// relay makes the sockets relay packets until the lane has the conversation.
func (b *expressBench) relay(t *testing.T, from, to int) {
	t.Helper()
	for range 1000 {
		b.w.begin()
		b.w.datagram(b.packet(from, to), b.at[from])
		b.w.Flush()
		if b.route(); b.holds(from, to) {
			return
		}
	}
	t.Fatal("the conversation does not get into the lane")
}

// route writes the conversation that waits for its route.
func (b *expressBench) route() {
	select {
	case c := <-b.w.Lane.Offers():
		b.w.Lane.Find(&c).Write(&c, express.Route{Here: b.mac[0], Interface: b.hops[c.Dest], From: b.mac[0], To: b.mac[1], MTU: 1500})
	default:
	}
}

func (b *expressBench) slot(from, to int) express.Slot {
	lane, dest := b.w.Lane, b.peers[to].ID.Address
	return lane.Find(&express.Conversation{
		Source: b.peers[from].ID.Address, Dest: dest, Sender: b.at[from].Addr, At: b.w.root.here(b.at[from]),
		Mark: lane.Version() + lane.Mark(dest), Now: b.w.Now,
	})
}

// holds reports whether the program may forward the packets of a conversation.
func (b *expressBench) holds(from, to int) bool {
	slot := b.slot(from, to)
	if !slot.Holds {
		return false
	}
	left, _ := slot.Budget()
	return left > 0
}

// TestExpressForgets changes what a decision depends on. The next packet must go to the sockets.
func TestExpressForgets(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(b *expressBench)
	}{
		{"the receiver moves", func(b *expressBench) {
			from := session.Origin{Addr: netip.MustParseAddrPort("198.51.100.7:7")}
			at := b.w.heard(b.peers[2], from, 77)
			at.EchoID.Store(7)
			at.Echoed.Store(b.w.Now)
			b.w.ok(b.peers[2], at, vl1.AppendOKEcho(vl1.NewPacket(nil, 78, b.w.Self.Address, b.peers[2].ID.Address, vl1.VerbOK), 7, nil), from)
		}},
		{"its path expires", func(b *expressBench) {
			b.peers[2].First.Heard.Store(b.w.Now - session.PathExpiry - 1)
			newMaintenance(b.w).visit(b.peers[2])
		}},
		{"its session ends", func(b *expressBench) {
			b.peers[2].Heard.Store(b.w.Now - sessionExpiry - 1)
			newMaintenance(b.w).visit(b.peers[2])
		}},
		{"another member reports it", func(b *expressBench) {
			c := b.w.root.NewReceiver()
			c.Begin()
			c.Message(2, core.KindClaim, b.peers[2].FamilyOf(&b.peers[2].First).AppendTo(nil))
			c.End()
		}},
		{"the log refuses a device", func(b *expressBench) {
			b.w.accessState.guests = 1 // as if the settings had changed
			b.w.keepLane()
		}},
		{"the cluster declares this member down", func(b *expressBench) { b.w.root.Fence(true) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newExpressBench(t, express.NewTable(64), 4, nil)
			b.w.keepLane()
			b.relay(t, 0, 2)
			if c.change(b); b.holds(0, 2) {
				t.Error("the program still forwards")
			}
		})
	}
}

// TestExpressKeepsLimits: the bytes that the program may forward are first taken from the limits of the sender and the receiver.
func TestExpressKeepsLimits(t *testing.T) {
	const rate = 8 << 20
	for _, c := range []struct {
		name   string
		change func(*Limits)
	}{
		{"sender", func(l *Limits) { l.RelayFrom, l.RelayTo = rate, 0 }},
		{"receiver", func(l *Limits) { l.RelayFrom, l.RelayTo = 0, rate }},
		{"both", func(l *Limits) { l.RelayFrom, l.RelayTo = rate, rate }},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newExpressBench(t, express.NewTable(64), 4, c.change)
			b.relay(t, 0, 2)
			spent := 0
			for range 50_000 { // more than the limit allows
				slot := b.slot(0, 2)
				left, _ := slot.Budget()
				slot.Grant(0) // as if the program had forwarded all it may
				spent += int(left)
				b.w.datagram(b.packet(0, 2), b.at[0])
				b.w.Flush()
			}
			all := spent + int(b.w.Own(RelayedBytes))
			if all > rate+rate/100 || all < rate*9/10 { // some time passed before the loop
				t.Errorf("relayed %d bytes, %d of them by the program; the limit is %d", all, spent, rate)
			}
			if spent < rate*4/10 {
				t.Errorf("the program may forward only %d of %d bytes", spent, all)
			}
		})
	}
}

// TestExpressLeavesBytes: grants to many quiet conversations do not use up the limit of their receiver.
func TestExpressLeavesBytes(t *testing.T) {
	const peers = 100
	b := newExpressBench(t, express.NewTable(1024), peers, func(l *Limits) { l.RelayTo = 4 << 20 })
	for n := range 80 * (peers - 1) { // less than half of the limit
		from := 1 + n%(peers-1)
		b.w.datagram(b.packet(from, 0), b.at[from])
		b.w.Flush()
		b.route()
	}
	if n := b.w.Own(RelayLimited); n != 0 {
		t.Errorf("%d packets were dropped", n)
	}
}

func TestExpressIgnoresForgedSenders(t *testing.T) {
	b := newExpressBench(t, express.NewTable(64), 4, nil)
	for range 1000 {
		b.w.datagram(b.packet(0, 1), b.at[2])
		b.w.Flush()
	}
	if n := len(b.w.Lane.Offers()); n != 0 || b.w.Own(Relayed) != 1000 {
		t.Errorf("%d conversations wait for the lane, %d packets were relayed", n, b.w.Own(Relayed))
	}
}

func TestExpressAllocatesNothing(t *testing.T) {
	b := newExpressBench(t, express.NewTable(64), 4, nil)
	p := b.packet(0, 1)
	allocs := testing.AllocsPerRun(20, func() {
		b.w.Revoke(p.Dest())
		for range 100 {
			p.SetHops(0)
			b.w.datagram(p, b.at[0])
			b.w.Flush()
			b.route()
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
