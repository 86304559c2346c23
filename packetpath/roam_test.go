package packetpath_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
)

// reports answers the packets of the root until it is silent. It returns the external endpoints that its HELLOs reported, and the endpoints
// in its introductions.
func (c *client) reports() (external, introduced []netip.AddrPort) {
	c.Helper()
	silent := *c
	silent.mute = true
	for p := silent.next(); p != nil; p = silent.next() {
		if p.Source() != c.Root.Address {
			continue
		}
		switch p.Verb() {
		case vl1.VerbEcho:
			c.send(vl1.AppendOKEcho(c.Packet(vl1.VerbOK), p.ID(), nil))
		case vl1.VerbHello:
			var h vl1.Hello
			if err := vl1.DecodeHello(slices.Clone(p), &c.Key, &h); err != nil {
				c.Fatal(err)
			}
			external = append(external, h.SentTo)
			c.raw(c.answerTo(p))
		case vl1.VerbRendezvous:
			r, _ := vl1.DecodeRendezvous(p)
			introduced = append(introduced, r.Endpoint)
		}
	}
	return external, introduced
}

// ignoredHellos reads the packets that wait, answers none, and returns the number of HELLOs among them.
func (c *client) ignoredHellos() (n int) {
	c.Helper()
	silent := *c
	silent.mute = true
	for p := silent.next(); p != nil; p = silent.next() {
		if p.Source() == c.Root.Address && p.Verb() == vl1.VerbHello {
			n++
		}
	}
	return n
}

// roam returns the client at another endpoint, which it has just confirmed.
func (c *client) roam(to string) *client {
	c.Helper()
	moved := c.from(to)
	moved.send(moved.Packet(vl1.VerbNop))
	p, _ := moved.word()
	if p == nil || p.Verb() != vl1.VerbEcho {
		c.Fatalf("the new endpoint %s got %v, want an ECHO", to, p)
	}
	moved.send(vl1.AppendOKEcho(moved.Packet(vl1.VerbOK), p.ID(), nil))
	return moved
}

// partners returns two clients that were introduced, at the first and the last member.
func (l *lab) partners() (a, b *client) {
	l.Helper()
	l.rescue(nil) // publishes a planet
	a, b = l.clientAt(0, 1, "192.0.2.7:40000").attach(), l.clientAt(len(l.nodes)-1, 2, "192.0.2.8:40000").attach()
	a.raw(frame(a, b, 0))
	a.reports()
	b.reports()
	return a, b
}

func TestThePartnerOfAPeerThatRoamsIsResetAndIntroduced(t *testing.T) {
	for members := 1; members <= 2; members++ {
		inCluster(t, members, nil, func(l *lab) {
			a, b := l.partners()
			moved := a.roam("198.51.100.7:40000")
			external, _ := b.reports()
			want := []netip.AddrPort{netip.AddrPortFrom(b.at.V4.Addr(), 0), netip.AddrPortFrom(b.at.V6.Addr(), 0), b.addr}
			if !slices.Equal(external, want) {
				l.Errorf("%d members: the partner's HELLOs report %v, want %v", members, external, want)
			}
			external, _ = moved.reports()
			if len(external) == 0 || external[len(external)-1] != moved.addr {
				l.Errorf("%d members: the peer's HELLOs report %v", members, external)
			}

			b.raw(frame(b, moved, 0)) // after the reset it relays
			for c, want := range map[*client]netip.AddrPort{b: moved.addr, moved: b.addr} {
				if _, introduced := c.reports(); !slices.Equal(introduced, []netip.AddrPort{want}) {
					l.Errorf("%d members: %v is introduced to %v, want %v once", members, c.addr, introduced, want)
				}
			}
		})
	}
}

func TestAResetIsRepeatedUntilItIsAnswered(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.partners()
		a.roam("198.51.100.7:40000")
		time.Sleep(time.Minute)
		if hellos := b.ignoredHellos(); hellos != 0 {
			l.Errorf("a silent partner got %d HELLOs, want only ECHOs", hellos)
		}
		for range 6 { // it is back, and still has its dead path
			b.send(b.Packet(vl1.VerbNop))
			b.reports()
		}
		if resets := l.nodes[0].Root.Resets(b.ID.Address); len(resets) != 2 || resets[0].Reason != "peer_roamed" || !resets[0].Sent {
			l.Errorf("after its return the partner has had the resets %+v, want one without an answer, and then one that was sent", resets)
		}
	})
}

func TestAPeerCannotResetItsPartnerAllTheTime(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.partners()
		hellos, began := 0, time.Now()
		for i := range byte(60) {
			a.roam(netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 51, 100, i}), 40000).String())
			external, _ := b.reports()
			hellos += len(external)
		}
		if resets, most := hellos/hellosOfAReset, 4+int(time.Since(began)/(30*time.Second)); resets < 4 || resets > most {
			l.Errorf("%d resets in %v, want 4 to %d", resets, time.Since(began), most)
		}
	})
}

func TestADeviceThatWasShutOutGetsNoNewAddress(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.partners()
		l.Apply(&fsm.Set{Key: "feature_level", Value: "3"})
		l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
		l.Apply(authorize(a.ID.Address, true))
		l.Apply(&fsm.SetAccess{SetMode: true, Mode: fsm.AccessNetworks})
		a.roam("198.51.100.7:40000")
		if external, introduced := b.reports(); len(external)+len(introduced) != 0 {
			l.Errorf("the refused partner got HELLOs that report %v, and was introduced to %v", external, introduced)
		}
	})
}

// A device uses the TCP relay of another root, and that root fails just after UDP has begun to work again.
func TestTheDirectPathIsTriedWhenARelayFallsSilent(t *testing.T) {
	inLab(t, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
		planet := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.PlanetKey.Public(), Roots: []vl1.Root{
			{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{l.nodes[0].V4}},
			{Identity: devicetest.Identity(t, 3).Identity, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("198.51.100.1:9993")}},
		}}
		planet.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: planet.AppendBinary(nil)})
		direct := l.client(1, "192.0.2.7:40000").attach()
		relayed := direct.roam("198.51.100.1:39001")
		for began := time.Now(); time.Since(began) < 10*time.Second; {
			relayed.reports()
		}
		direct.mute = true
		for direct.next() != nil { // the ECHOs that tested the old path
		}

		sender := l.client(2, "192.0.2.8:40000").attach()
		time.Sleep(6 * time.Second)
		sender.raw(frame(sender, direct, 0))
		time.Sleep(2 * time.Second)
		if p := direct.next(); p == nil || p.Verb() != vl1.VerbWhois {
			t.Errorf("the direct path got %v, want a WHOIS", p)
		}
	})
}

func TestAnotherSocketIsNoRoaming(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.partners()
		a.roam("192.0.2.7:40001")
		a.reports() // the first socket still answers
		if external, _ := b.reports(); len(external) != 0 || l.count(packetpath.Roams) != 0 || !a.confirmed() {
			l.Errorf("%d roams, %d HELLOs to the partner; first path kept: %v", l.count(packetpath.Roams), len(external), a.confirmed())
		}
	})
}

// Anybody can put the address of a peer into a relayed packet.
func TestARelayedPacketFromANewEndpointGetsNoMoreThanItsSize(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.partners()
		forger := l.client(3, "198.51.100.66:1")
		for size := vl1.HeaderLen; size < 40; size++ {
			forger.raw(frame(a, b, 0)[:size])
			got := 0
			for d, _ := forger.datagram(); d != nil; d, _ = forger.datagram() {
				got += len(d)
			}
			if asked := got > 0; got > size || asked != (size >= vl1.HeaderLen+vl1.AddressLen) {
				l.Errorf("a packet of %d bytes got %d bytes back", size, got)
			}
			time.Sleep(time.Second)
		}
		if p, _ := l.root.Peer(a.ID.Address); len(p.Paths) != 1 || l.count(packetpath.Roams) != 0 {
			l.Errorf("the peer has the paths %+v, want only its own", p.Paths)
		}
	})
}

func FuzzMemberMessage(f *testing.F) {
	a, b := devicetest.Identity(f, 1).Address, devicetest.Identity(f, 2).Address
	f.Add(byte(1), vl1.AppendEndpoint(b.Append(a.Append([]byte{3})), netip.MustParseAddrPort("198.51.100.8:1")))
	f.Add(byte(14), append(a.Append(nil), 4))
	f.Add(byte(15), b.Append(a.Append(nil)))
	f.Add(byte(15), append(a.Append(nil), make([]byte, 100)...))
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		inCluster(t, 2, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
			c := l.client(1, "192.0.2.7:40000").attach()
			links := l.nodes[0].Links
			links.Begin()
			links.Message(2, kind, body)
			links.End()
			c.reports()
			c.ok(vl1.VerbEcho, c.send(c.Packet(vl1.VerbEcho)))
		})
	})
}

// A new address often makes another member measure the peer. Both that and the standby begin with an ECHO of the peer.
func TestAStandbyLearnsTheNewAddressWhileItMeasuresThePeer(t *testing.T) {
	inCluster(t, 2, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
		l.rescue(nil)
		c := &probedClient{client: l.clientAt(0, 1, "192.0.2.7:40000")}
		c.hello(nil)
		c.live(10 * time.Second)
		const kindProbe = 9
		standby := l.nodes[1].Links
		standby.Begin()
		standby.Message(1, kindProbe, append(c.ID.Address.Append(nil), 4))
		standby.End()
		_ = c.conn.Close()
		moved := &probedClient{client: c.roam("198.51.100.7:40000")}
		moved.live(4 * time.Second)
		l.nodes[0].Stop()
		l.lose(1)
		moved.live(2 * time.Second) // it ignores the offer that comes first
		if len(moved.redirects) == 0 {
			t.Error("the new address got no redirect from the standby")
		}
	})
}
