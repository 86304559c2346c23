package packetpath_test

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// member is a service that records where the last packet came from.
type member struct{ way chan packetpath.ReturnPath }

func (m member) Received(_ vl1.Identity, way packetpath.ReturnPath, _ vl1.Verb, _ []byte) {
	m.way <- way
}
func (m member) FromMember([]byte)                             {}
func (m member) Serve(ctx context.Context, _ *packetpath.Root) { <-ctx.Done() }

// TestTellThroughAnotherRoot: a device that reaches the root only through another root gets its answer the same way. A third party that
// replays the packet gets no answer.
func TestTellThroughAnotherRoot(t *testing.T) {
	inServices(t, func(l *lab, services member) {
		other := netip.MustParseAddrPort("10.0.0.200:9993")
		w := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 5000, UpdateKey: l.PlanetKey.Public(), Roots: []vl1.Root{
			{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{rootV4}}, {Identity: devicetest.Identity(l, 5).Identity, Endpoints: []netip.AddrPort{other}},
		}}
		w.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		l.know(devicetest.Identity(l, 1).Identity)
		c := l.client(1, other.String())
		for _, from := range []*client{c, c.from("10.0.0.66:9993")} {
			p := append(from.Packet(vl1.VerbFrame), "0123456789"...)
			vl1.Armor(p, &from.Key, vl1.SuiteSalsa)
			p.SetHops(1)
			from.raw(p)
			out := l.root.NewMessenger()
			told := out.ToDevice(&c.ID.Identity, <-services.way, vl1.VerbFrame, []byte("0123456789"))
			out.Flush()
			if answer := from.next(); told != (from == c) || (answer != nil) != told {
				t.Errorf("from %v: told %v, answer %v", from.addr, told, answer)
			}
		}
	})
}

// TestCredentialsOneASecond: a device gets no credentials that it would not read.
func TestCredentialsOneASecond(t *testing.T) {
	inServices(t, func(l *lab, _ member) {
		c := l.client(1, "10.0.1.1:9993").attach()
		out := l.root.NewMessenger()
		tell := func() bool {
			return out.ToDevice(&c.ID.Identity, packetpath.ReturnPath{}, vl1.VerbNetworkCredentials, []byte{0})
		}
		if !out.Push(l.Self.Address, c.ID.Address, vl1.VerbNetworkCredentials, []byte{0}) || !l.root.GotCredentials(c.ID.Address) || tell() {
			t.Error("services do not wait for the controller")
		}
		time.Sleep(1200 * time.Millisecond)
		if l.root.GotCredentials(c.ID.Address) || !tell() || !l.root.GotCredentials(c.ID.Address) {
			t.Error("the controller does not wait for services")
		}
	})
}

func inServices(t *testing.T, f func(*lab, member)) {
	t.Helper()
	services := member{make(chan packetpath.ReturnPath, 1)}
	inConnectedCluster(t, 1, nil, func(r *packetpath.Root) { r.SetServices(services) }, func(l *lab) { f(l, services) })
}

// TestRootIsKnownToOtherRoots: a device without a path to the controller of its network sends packets for it to another root. That root needs a path.
func TestRootIsKnownToOtherRoots(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		bob := l.client(6, "192.0.2.6:9993")
		w := &vl1.World{
			Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.PlanetKey.Public(),
			Roots: []vl1.Root{{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{rootV4}}, {Identity: bob.ID.Identity, Endpoints: []netip.AddrPort{bob.addr}}},
		}
		w.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		time.Sleep(25 * time.Second)
		if b, _ := bob.datagram(); b != nil {
			t.Fatalf("a root without networks sends %x", b)
		}
		l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: vl2.MakeNetworkID(l.Self.Address, 1)}})
		time.Sleep(25 * time.Second)
		b, from := bob.datagram()
		if p := vl1.Packet(b); p == nil || p.Verb() != vl1.VerbHello || p.Source() != l.Self.Address || from != rootV4 {
			t.Fatalf("no HELLO from the root: %x from %v", b, from)
		}
		bob.ok(vl1.VerbEcho, bob.send(bob.Packet(vl1.VerbEcho))) // so it can confirm the path, like that of a client
		bob.silence()                                            // it answers an ECHO

		// Packets for the other root go to its endpoint in the planet, although it also used another socket.
		bob.from("192.0.2.6:40000").attach()
		c := l.client(1, "10.0.1.1:9993").attach()
		c.raw(frame(c, bob, 0))
		b, _ = bob.datagram()
		for tries := 0; tries < 10 && b != nil && vl1.Packet(b).Source() == l.Self.Address; tries++ { // a root with a client probes the other
			b, _ = bob.datagram()
		}
		if len(b) == 0 || vl1.Packet(b).Source() != c.ID.Address {
			t.Errorf("the other root got %x", b)
		}
	})
}

// A member whose port has closed gives up its clients, but can still send. A direct packet would bring a client back to that path.
func TestUnaskedPacketsReviveNoPathOfAClientThatWasGivenUp(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		out := l.nodes[0].Root.NewMessenger()
		expectHops := func(when string, want uint8) {
			out.Push(l.Self.Address, c.ID.Address, vl1.VerbNop, nil)
			out.ToDevice(&c.ID.Identity, packetpath.ReturnPath{}, vl1.VerbNop, nil)
			out.Flush()
			for _, sender := range []string{"Push", "ToDevice"} {
				if p := c.next(); p == nil || p.Hops() != want {
					t.Errorf("%s, %s sends %x; want a packet with %d hops", when, sender, p, want)
				}
			}
		}
		expectHops("while the log has the client here", 0)
		l.lose(1)
		expectHops("after the epoch has ended", 1)
	})
}
