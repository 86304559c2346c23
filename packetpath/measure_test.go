package packetpath_test

import (
	"cmp"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

// measuring makes the members of a lab write their round trips to the log.
func measuring(l **lab) func(*packetpath.Options) {
	return func(o *packetpath.Options) {
		member := o.Member
		o.KeepWarm, o.Handoffs = 25*time.Second, &lines{}
		o.RoundTrips = func(rows []fsm.RoundTrip) {
			self, _ := (*l).fsm.View().State().Member(member)
			(*l).Apply(&fsm.RoundTrips{Member: member, Epoch: self.Epoch, Rows: rows})
		}
	}
}

// TestAloneNothingIsTold: a member without others writes no round trips.
func TestAloneNothingIsTold(t *testing.T) {
	inCluster(t, 1, func(o *packetpath.Options) {
		o.KeepWarm, o.Handoffs = 25*time.Second, &lines{}
		o.RoundTrips = func(rows []fsm.RoundTrip) { t.Errorf("%d round trips for the log", len(rows)) }
	}, func(l *lab) {
		c := l.client(1, "192.0.2.1:9993").attach()
		for end := time.Now().Add(4 * time.Minute); time.Now().Before(end); {
			c.next() // answers ECHO
		}
		if n := l.count(packetpath.RTTSamples); n < 3 {
			t.Errorf("%d samples", n)
		}
	})
}

// inProbingLab runs f with two members of the given feature levels, and a client of the first. The client is 160 ms from its member, and
// 30 ms from the other one. Steering is off, so it stays.
func inProbingLab(t *testing.T, levels [2]uint16, f func(*lab, *probedClient)) {
	t.Helper()
	var l *lab
	inCluster(t, 2, measuring(&l), func(in *lab) {
		l = in
		far, near := l.nodes[0].V4, l.nodes[1].V4
		l.Net.SetFate(func(from, to netip.AddrPort, _ []byte) udptest.Fate {
			if from == far || to == far {
				return udptest.Fate{Delay: 80 * time.Millisecond}
			}
			return udptest.Fate{Delay: 15 * time.Millisecond}
		})
		w := &vl1.World{
			Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.PlanetKey.Public(),
			Roots: []vl1.Root{{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{far, near}}},
		}
		w.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		for i, n := range l.nodes {
			l.Apply(&fsm.MemberUp{ID: n.ID, Name: "m", Endpoints: []netip.AddrPort{n.V4, n.V6}, Version: "test", Feature: levels[i]})
		}
		l.Apply(&fsm.Set{Key: "steering", Value: "off"})
		l.Apply(&fsm.Set{Key: "rescue_rate", Value: "0"}) // without a standby
		c := &probedClient{client: l.clientAt(0, 1, "10.9.9.9:9993"), near: near}
		c.hello(nil)
		f(l, c)
	})
}

var currentLevels = [2]uint16{packetpath.MeasuringLevel, packetpath.MeasuringLevel}

// loggedRoundTrips returns the log's round trips to the area of the client, in ms.
func (c *probedClient) loggedRoundTrips() (ms []uint32) {
	synctest.Wait()
	area, _ := geo.Areas(c.addr.Addr())
	for _, row := range c.fsm.View().State().RTTs.Of(area) {
		ms = append(ms, row.Micros/1000)
	}
	return ms
}

// The other member is nearer than the 166 ms in which a client answers only one ECHO.
func TestNewPeerIsMeasured(t *testing.T) {
	inProbingLab(t, currentLevels, func(l *lab, c *probedClient) {
		c.live(3 * time.Second)
		if m := l.root.Measurement(c.ID.Address, false); !m.Decides || len(m.RTT) != 2 || m.RTT[1].Micros != 30_000 || m.RetryAt != 0 {
			t.Errorf("its member has %+v", m)
		}
		c.live(4 * time.Minute)
		if got := c.loggedRoundTrips(); !slices.Equal(got, []uint32{160, 30}) {
			t.Errorf("the log has %v ms", got)
		}
		if c.answers != 0 || c.direct != 0 || c.echoes != 3 || c.rendezvous != 3 {
			t.Errorf("%d RENDEZVOUS; member 2 sent %d answers, %d direct packets, %d ECHOs", c.rendezvous, c.answers, c.direct, c.echoes)
		}
		if p, ok := l.nodes[1].Root.Peer(c.ID.Address); ok {
			t.Errorf("member 2 has kept a session: %+v", p)
		}
	})
}

func TestNewAddressIsMeasured(t *testing.T) {
	inProbingLab(t, currentLevels, func(_ *lab, c *probedClient) {
		c.live(time.Minute)
		moved := &probedClient{client: c.from("10.8.8.8:9993"), near: c.near}
		moved.hello(nil)
		moved.live(4 * time.Second)
		if got := moved.loggedRoundTrips(); !slices.Equal(got, []uint32{160, 30}) {
			t.Errorf("the log has %v ms", got)
		}
	})
}

// A member of level 5 gets no samples, so it needs the row in the log, and no peer may wait for samples from it.
func TestProbesBesideOlderMember(t *testing.T) {
	inProbingLab(t, [2]uint16{5, packetpath.MeasuringLevel}, func(l *lab, c *probedClient) {
		c.live(10 * time.Second)
		if got := c.loggedRoundTrips(); !slices.Equal(got, []uint32{160, 30}) {
			t.Errorf("the log has %v ms", got)
		}
		if m := l.root.Measurement(c.ID.Address, false); m.Decides || l.count(packetpath.MeasurementsFailed) != 1 {
			t.Errorf("a sample has arrived, or the peer waits for one: %+v", m)
		}
	})
}

// The peer's ECHOs come from an address that never answers, as if it were forged.
func TestProbesDoNotAmplify(t *testing.T) {
	inProbingLab(t, currentLevels, func(_ *lab, c *probedClient) {
		victim := &probedClient{client: c.from("10.7.7.7:9993")}
		c.forged = victim
		c.live(time.Minute)
		received := 0
		for b, _ := victim.datagram(); b != nil; b, _ = victim.datagram() {
			received += len(b)
		}
		if sent := c.rendezvous * vl1.HeaderLen; received == 0 || received > sent {
			t.Errorf("the address has sent %d bytes, and received %d", sent, received)
		}
	})
}

// probedClient acts like a client that is sent to another endpoint of the root, and counts the packets from there.
type probedClient struct {
	*client
	near                                netip.AddrPort
	echoes, answers, direct, rendezvous int
	redirects                           []netip.AddrPort
	forged                              *probedClient // sends its ECHOs after a RENDEZVOUS; nil: the client itself
	nearEchoed                          time.Time     // when it last answered an ECHO from near
}

// live handles packets for a while.
func (c *probedClient) live(d time.Duration) {
	c.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		if b, from := c.datagram(); b != nil {
			c.handle(b, from)
		}
	}
}

func (c *probedClient) handle(b []byte, from netip.AddrPort) {
	c.Helper()
	p, err := vl1.ParsePacket(b)
	if err == nil {
		err = vl1.Dearmor(p, &c.Key)
	}
	if err != nil {
		c.Fatal(err)
	}
	if from == c.near {
		c.count(p)
	}
	switch p.Verb() {
	case vl1.VerbEcho:
		if from == c.near {
			if time.Since(c.nearEchoed) < time.Second/6 {
				return
			}
			c.nearEchoed = time.Now()
		}
		c.sendTo(from, vl1.AppendOKEcho(c.Packet(vl1.VerbOK), p.ID(), p.Payload()))
	case vl1.VerbHello:
		c.sendTo(from, vl1.AppendOKHello(c.Packet(vl1.VerbOK), p.ID(), &vl1.OKHello{Protocol: 12, Major: 1, Minor: 14, Revision: 1}))
	case vl1.VerbRendezvous:
		r, err := vl1.DecodeRendezvous(p)
		if err != nil || r.Peer != c.Root.Address {
			c.Fatalf("RENDEZVOUS with %v at %v, %v", r.Peer, r.Endpoint, err)
		}
		c.rendezvous++
		cmp.Or(c.forged, c).sendTo(r.Endpoint, c.Packet(vl1.VerbEcho))
	case vl1.VerbPushDirectPaths:
		c.redirects = append(c.redirects, c.push(p))
	}
}

func (c *probedClient) count(p vl1.Packet) {
	switch {
	case p.Verb() == vl1.VerbOK:
		c.answers++
	case p.Hops() == 0:
		c.direct++
	case p.Verb() == vl1.VerbEcho:
		c.echoes++
	}
}

func (c *probedClient) sendTo(to netip.AddrPort, p vl1.Packet) {
	c.Helper()
	vl1.Armor(p, &c.Key, vl1.SuiteSalsa)
	if _, err := c.out.Write([]udp.Message{{Buf: p, N: len(p), Addr: to}}); err != nil {
		c.Fatal(err)
	}
}
