package packetpath_test

import (
	"net/netip"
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
		o.KeepWarm = 25 * time.Second
		o.RoundTrips = func(rows []fsm.RoundTrip) {
			self, _ := (*l).fsm.View().State().Member(member)
			(*l).apply(&fsm.RoundTrips{Member: member, Epoch: self.Epoch, Rows: rows})
		}
	}
}

// TestAloneNothingIsTold: a member without others writes no round trips.
func TestAloneNothingIsTold(t *testing.T) {
	inCluster(t, 1, func(o *packetpath.Options) {
		o.KeepWarm = 25 * time.Second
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

// TestRoundTripsAreMeasured has three clients in one area, 80 ms from their member. The member measures that with its ECHO, and writes it
// to the log once, not once per client.
func TestRoundTripsAreMeasured(t *testing.T) {
	var l *lab
	entries := 0
	inCluster(t, 2, func(o *packetpath.Options) {
		measuring(&l)(o)
		apply := o.RoundTrips
		o.RoundTrips = func(rows []fsm.RoundTrip) { entries++; apply(rows) }
	}, func(in *lab) {
		l = in
		l.net.SetFate(func(_, _ netip.AddrPort, _ []byte) udptest.Fate { return udptest.Fate{Delay: 40 * time.Millisecond} })
		for i := range 3 {
			c := l.client(i+1, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 9993).String())
			c.attach()
			for end := time.Now().Add(4 * time.Minute); time.Now().Before(end); {
				c.next() // answers ECHO
			}
		}
		near, wide := geo.Areas(netip.MustParseAddr("192.0.2.1"))
		st := l.fsm.View().State()
		rows := st.RTTs.Of(near)
		if len(rows) != 1 || rows[0].Member != 1 || rows[0].Micros < 78_000 || rows[0].Micros > 82_000 || rows[0].N < 3 {
			t.Fatalf("rows %+v", rows)
		}
		if rows := st.RTTs.Of(wide); len(rows) != 1 || rows[0].N < 8 {
			t.Errorf("of the wider neighbourhood %+v", rows)
		}
		if n := l.count(packetpath.RTTSamples); n < 12 {
			t.Errorf("%d samples", n)
		}
		if entries > 5 {
			t.Errorf("the log heard of it %d times", entries)
		}
	})
}

// TestProbe: member 1 measured a peer at 160 ms. By distance, member 2 is near to the peer, so member 1 requests a probe. The log gets the
// result. The peer gets no answer from member 2, learns no path, and stays attached to member 1.
func TestProbe(t *testing.T) {
	var l *lab
	inCluster(t, 2, func(o *packetpath.Options) { measuring(&l)(o) }, func(in *lab) {
		l = in
		far, near := netip.MustParseAddrPort("10.0.0.1:9993"), netip.MustParseAddrPort("10.0.0.2:9993")
		l.net.SetFate(func(from, to netip.AddrPort, _ []byte) udptest.Fate {
			switch {
			case from == far || to == far:
				return udptest.Fate{Delay: 80 * time.Millisecond}
			case from == near || to == near:
				return udptest.Fate{Delay: 15 * time.Millisecond}
			}
			return udptest.Fate{}
		})
		w := &vl1.World{
			Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.signs.Public(),
			Roots: []vl1.Root{{Identity: l.self.Identity, Endpoints: []netip.AddrPort{far, near}}},
		}
		w.Sign(l.signs)
		l.apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		ams, nyc := geo.Point{Lat: 52.37, Lon: 4.89}.Unit(), geo.Point{Lat: 40.71, Lon: -74.01}.Unit()
		for i, at := range []geo.Unit{nyc, ams} {
			n := l.nodes[i]
			l.apply(&fsm.MemberUp{ID: n.id, Name: "m", Endpoints: []netip.AddrPort{n.v4, n.v6}, Version: "test", Position: at})
		}
		l.apply(&fsm.Set{Key: "steering", Value: "off"})  // the peer must stay
		l.apply(&fsm.Set{Key: "rescue_rate", Value: "0"}) // without a standby
		c := &probedClient{client: l.clientAt(0, 1, "10.9.9.9:9993"), near: near}
		c.hello(nil)
		c.live(5 * time.Second)
		l.apply(fsm.Changes{{Address: c.id.Address, Key: c.id.Identity.Key, HasKey: true, HasPosition: true, Position: ams, Radius: 4}})
		c.live(4 * time.Minute)
		synctest.Wait()

		area, _ := geo.Areas(c.addr.Addr())
		st := l.fsm.View().State()
		rows := st.RTTs.Of(area)
		if len(rows) != 2 || rows[0].Micros < 158_000 || rows[0].Micros > 165_000 || rows[1].Micros < 28_000 || rows[1].Micros > 35_000 || rows[1].N < 3 {
			t.Errorf("the log has %+v", rows)
		}
		if c.answers != 0 || c.direct != 0 || c.echoes < 3 {
			t.Errorf("from member 2 came %d answers, %d direct packets, %d ECHO", c.answers, c.direct, c.echoes)
		}
		if n := c.rendezvous; n != 1 {
			t.Errorf("%d times sent to member 2", n)
		}
		if p, ok := l.nodes[1].root.Peer(c.id.Address); ok && len(p.Paths) != 0 {
			t.Errorf("member 2 has learnt %+v", p.Paths)
		}
		if got := int(l.nodes[1].root.Stats().Counters[packetpath.ProbesDone]); got != 1 {
			t.Errorf("%d measured", got)
		}
	})
}

// probedClient acts like a client that is sent to another endpoint of the root, and counts the packets from there.
type probedClient struct {
	*client
	near                                netip.AddrPort
	echoes, answers, direct, rendezvous int
	redirects                           []netip.AddrPort
}

// live handles packets for a while.
func (c *probedClient) live(d time.Duration) {
	c.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		b, from := c.datagram()
		if b == nil {
			continue
		}
		p, err := vl1.ParsePacket(b)
		if err == nil {
			err = vl1.Dearmor(p, &c.key)
		}
		if err != nil {
			c.Fatal(err)
		}
		if from == c.near {
			c.count(p)
		}
		switch p.Verb() {
		case vl1.VerbEcho:
			c.sendTo(from, vl1.AppendOKEcho(c.packet(vl1.VerbOK), p.ID(), p.Payload()))
		case vl1.VerbHello:
			c.sendTo(from, vl1.AppendOKHello(c.packet(vl1.VerbOK), p.ID(), &vl1.OKHello{Protocol: 12, Major: 1, Minor: 14, Revision: 1}))
		case vl1.VerbRendezvous:
			r, err := vl1.DecodeRendezvous(p)
			if err != nil || r.Peer != c.self.Address {
				c.Fatalf("RENDEZVOUS with %v at %v, %v", r.Peer, r.Endpoint, err)
			}
			c.rendezvous++
			c.sendTo(r.Endpoint, c.packet(vl1.VerbEcho))
		case vl1.VerbPushDirectPaths:
			c.redirects = append(c.redirects, c.push(p))
		}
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
	vl1.Armor(p, &c.key, vl1.SuiteSalsa)
	if _, err := c.out.Write([]udp.Message{{Buf: p, N: len(p), Addr: to}}); err != nil {
		c.Fatal(err)
	}
}
