package packetpath_test

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
)

func TestHelloIsAnswered(t *testing.T) {
	full := func(*vl1.Hello) {}
	forms := map[string]func(*vl1.Hello){
		"with planet":   full,
		"bare":          func(h *vl1.Hello) { h.HasPlanet = false },
		"with moons":    func(h *vl1.Hello) { h.MoonCount = 1; h.Moons[0] = vl1.WorldStamp{Type: vl1.WorldMoon, ID: 7} },
		"relayed field": func(h *vl1.Hello) { h.SentTo = netip.AddrPort{} },
		"old client":    func(h *vl1.Hello) { h.Protocol = 4 },
	}
	for name, form := range forms {
		for _, at := range []string{"192.0.2.7:40000", "[fd00::7]:40000"} {
			t.Run(name+" from "+at, func(t *testing.T) {
				inLab(t, nil, func(l *lab) {
					c := l.client(1, at)
					var clock uint64
					ok := c.okHello(c.hello(func(h *vl1.Hello) { form(h); clock = h.Clock }))
					seen := c.addr
					if name == "old client" {
						seen = netip.AddrPortFrom(seen.Addr(), 0)
					}
					if ok.Clock != clock || ok.SeenAt != seen || ok.Protocol != 11 || ok.Major != 1 || len(ok.Worlds) != 0 {
						t.Errorf("OK(HELLO) = %+v", ok)
					}
				})
			})
		}
	}
}

func TestHelloInExtendedArmor(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000")
		for range 2 { // first as an unknown peer, then as a known one
			h := *c.HelloMessage(c.rootAddr())
			p, err := vl1.ArmorExtended(vl1.AppendHello(c.Packet(vl1.VerbHello), &h, &c.Key), &c.Key, &c.Root.Key, ephemeral(t))
			if err != nil {
				t.Fatal(err)
			}
			id := p.ID()
			c.raw(p)
			c.okHello(id)
			c.silence()
		}
		if n := l.count(packetpath.ExtendedHello); n != 2 {
			t.Errorf("counted %d, want 2", n)
		}
	})
}

func TestHelloEncryptedAsOtherPackets(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		for _, suite := range []vl1.Suite{vl1.SuiteSalsa, vl1.SuiteAES} {
			h := *c.HelloMessage(c.rootAddr())
			p := vl1.AppendHello(c.Packet(vl1.VerbHello), &h, &c.Key)
			vl1.Armor(p, &c.Key, suite)
			c.raw(p)
			c.okHello(p.ID())
			time.Sleep(2 * time.Second)
		}
	})
}

func TestHelloThatMustMeetSilence(t *testing.T) {
	cases := map[string]func(c *client) vl1.Packet{
		"wrong MAC": func(c *client) vl1.Packet {
			p := c.helloPacket(nil)
			p[20] ^= 1
			return p
		},
		"protocol 3": func(c *client) vl1.Packet { return c.helloPacket(func(h *vl1.Hello) { h.Protocol = 3 }) },
		"address of another": func(c *client) vl1.Packet {
			h := *c.HelloMessage(c.rootAddr())
			p := vl1.NewPacket(nil, rand.Uint64(), c.Root.Address, 0x1234567890, vl1.VerbHello)
			p = vl1.AppendHello(p, &h, &c.Key)
			vl1.Armor(p, &c.Key, vl1.SuitePoly1305)
			return p
		},
		"identity that does not validate": func(c *client) vl1.Packet {
			bad := c.ID.Identity
			bad.Address++
			h := *c.HelloMessage(c.rootAddr())
			h.Identity = bad
			p := vl1.NewPacket(nil, rand.Uint64(), c.Root.Address, bad.Address, vl1.VerbHello)
			p = vl1.AppendHello(p, &h, &c.Key)
			vl1.Armor(p, &c.Key, vl1.SuitePoly1305)
			return p
		},
		"cut short": func(c *client) vl1.Packet { return c.helloPacket(nil)[:100] },
		"another verb in suite 0": func(c *client) vl1.Packet {
			p := c.Packet(vl1.VerbEcho)
			vl1.Armor(p, &c.Key, vl1.SuitePoly1305)
			return p
		},
		"trusted path": func(c *client) vl1.Packet {
			p := c.Packet(vl1.VerbEcho)
			p[18] |= 2 << 3
			return p
		},
		"from the root itself": func(c *client) vl1.Packet {
			return vl1.NewPacket(nil, rand.Uint64(), c.Root.Address, c.Root.Address, vl1.VerbHello)
		},
	}
	for name, make := range cases {
		for _, known := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				inLab(t, nil, func(l *lab) {
					c := l.client(1, "192.0.2.7:40000")
					if known {
						c.attach()
						c = c.from("192.0.2.8:40000")
					}
					c.mute = true
					c.raw(make(c))
					if b, _ := c.datagram(); b != nil {
						t.Errorf("got %d bytes, want silence", len(b))
					}
					if n := l.count(packetpath.NewcomersAccepted); known && n != 1 || !known && n != 0 {
						t.Errorf("accepted %d identities", n)
					}
					if p, ok := l.root.Peer(c.ID.Address); ok != known || known && len(p.Paths) != 1 {
						t.Errorf("peer = %+v, %v", p, ok)
					}
				})
			})
		}
	}
}

func TestAddressCollision(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		holder := devicetest.Identity(t, 2)
		c := l.client(1, "192.0.2.7:40000")
		// The log has another identity for the address of the client.
		other := vl1.Identity{Address: c.ID.Address, Key: holder.Key}
		l.know(other)
		p := c.helloPacket(nil)
		c.raw(p)
		answer := c.next()
		if answer == nil {
			t.Fatal("no answer to a valid identity whose address is taken")
		}
		m, err := vl1.DecodeError(answer)
		if err != nil || m.Code != vl1.ErrorIdentityCollision || m.InReID != p.ID() {
			t.Errorf("got %+v, %v", m, err)
		}
		c.hello(nil)
		c.silence() // once a minute is enough
		time.Sleep(time.Minute)
		c.hello(nil)
		if p := c.next(); p == nil || p.Verb() != vl1.VerbError {
			t.Errorf("after a minute: %v", p)
		}
		// A new peer with an invalid identity gets no answer.
		bad := l.client(3, "198.51.100.1:1")
		l.know(vl1.Identity{Address: bad.ID.Address + 1, Key: holder.Key})
		h := *bad.HelloMessage(bad.rootAddr())
		h.Identity.Address++
		q := vl1.NewPacket(nil, rand.Uint64(), l.Self.Address, h.Identity.Address, vl1.VerbHello)
		q = vl1.AppendHello(q, &h, &bad.Key)
		vl1.Armor(q, &bad.Key, vl1.SuitePoly1305)
		bad.raw(q)
		bad.silence()
	})
}

func TestNewcomerIsKnownToTheLog(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		var rec table.Record
		if !l.fsm.View().Peer(c.ID.Address, &rec) || rec.Key != c.ID.Key || rec.V4 != c.addr {
			t.Errorf("the log has %+v", rec)
		}
	})
}

func TestProbesAreAnsweredAndForgotten(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		planet := l.publish(2000)
		c := l.client(1, "192.0.2.7:40000")
		probe := func(h *vl1.Hello) { h.HasPlanet = false }
		if ok := c.okHello(c.hello(probe)); ok.Report != nil {
			t.Errorf("an address that may be forged gets %+v", ok.Report)
		}
		c.silence()
		want := vl1.RootReport{Clock: uint64(time.Now().UnixMilli()), PlanetID: planet.ID, PlanetTimestamp: 2000, Member: "m1"}
		if ok := c.okHello(c.hello(probe)); ok.Report == nil || *ok.Report != want {
			t.Errorf("the member describes itself as %+v, want %+v", ok.Report, want)
		}
		c.silence()
		var rec table.Record
		if l.fsm.View().Peer(c.ID.Address, &rec) {
			t.Errorf("the log has %+v", rec)
		}
		c.attach()
		if !l.fsm.View().Peer(c.ID.Address, &rec) {
			t.Error("a client is not known because it greeted as a probe before")
		}
		if ok := c.okHello(c.hello(nil)); ok.Report != nil {
			t.Errorf("a client gets %+v", ok.Report)
		}
	})
}

func TestPathIsConfirmedBeforeItIsBelieved(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000")
		c.mute = true
		p := c.helloPacket(nil)
		c.raw(p)
		bytes := 0
		for b, _ := c.datagram(); b != nil; b, _ = c.datagram() {
			bytes += len(b)
		}
		if bytes == 0 || bytes > len(p) {
			t.Errorf("answered %d bytes with %d", len(p), bytes)
		}
		w := vl1.AppendWhois(c.Packet(vl1.VerbWhois), c.Root.Address)
		c.send(w)
		bytes = 0
		for b, _ := c.datagram(); b != nil; b, _ = c.datagram() {
			bytes += len(b)
		}
		if bytes > len(w) {
			t.Errorf("answered a WHOIS of %d bytes with %d on an unconfirmed path", len(w), bytes)
		}
		if l.count(packetpath.UnconfirmedWithheld) == 0 {
			t.Error("nothing was withheld")
		}
		// And nothing is relayed to it.
		d := l.client(2, "192.0.2.8:40000").attach()
		d.raw(vl1.NewPacket(nil, rand.Uint64(), c.ID.Address, d.ID.Address, vl1.VerbFrame))
		if b, _ := c.datagram(); b != nil {
			t.Errorf("%d bytes relayed to an unconfirmed path", len(b))
		}
	})
}

func TestReplayDoesNotMoveAPeer(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		old := c.helloPacket(nil)
		c.raw(append([]byte(nil), old...))
		c.okHello(old.ID())
		time.Sleep(time.Hour / 2)
		c.attach()

		thief := c.from("203.0.113.66:666")
		thief.mute = true // it has no key and cannot answer
		for range 5 {
			thief.raw(append([]byte(nil), old...))
			thief.datagram()
			time.Sleep(3 * time.Second)
		}
		d := l.client(2, "192.0.2.8:40000").attach()
		d.raw(vl1.NewPacket(nil, rand.Uint64(), c.ID.Address, d.ID.Address, vl1.VerbFrame))
		if p := c.next(); p == nil || p.Source() != d.ID.Address {
			t.Errorf("the packet did not reach the peer: %v", p)
		}
		if thief.confirmed() {
			t.Error("the replayer's path was confirmed")
		}
	})
}

func TestRoamingMovesAPeerAtOnce(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		moved := c.from("198.51.100.9:555").attach()
		d := l.client(2, "192.0.2.8:40000").attach()
		d.raw(vl1.NewPacket(nil, rand.Uint64(), c.ID.Address, d.ID.Address, vl1.VerbFrame))
		if p := moved.next(); p == nil || p.Source() != d.ID.Address {
			t.Errorf("the packet did not follow the peer: %v", p)
		}
	})
}

func TestHelloWithHopsBindsNoPath(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000")
		relay := c.from("203.0.113.5:9993") // the socket of another root
		p := c.helloPacket(nil)
		p.SetHops(1)
		relay.raw(p)
		relay.okHello(p.ID())
		relay.silence()
		if p, ok := l.root.Peer(c.ID.Address); !ok || len(p.Paths) != 0 {
			t.Errorf("peer = %+v, %v", p, ok)
		}
	})
}

func TestSeveralSocketsOfOneClient(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		time.Sleep(2 * time.Second)
		sockets := []*client{c, c.from("192.0.2.7:40001"), c.from("192.0.2.7:40002"), c.from("[fd00::7]:40000")}
		ids := make([]uint64, len(sockets))
		for i, s := range sockets {
			ids[i] = s.hello(nil)
		}
		for i, s := range sockets {
			s.okHello(ids[i])
		}
	})
}

// After a handoff, a client may send its first request from another socket than the one whose HELLO has arrived first.
func TestLookupFromAnotherSocket(t *testing.T) {
	group := vl1.Group{Network: 0x8056c2e21c000001, MAC: [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, ADI: 7}
	lookups := map[vl1.Verb]func(vl1.Packet, vl1.Address) vl1.Packet{
		vl1.VerbWhois: func(p vl1.Packet, peer vl1.Address) vl1.Packet { return vl1.AppendWhois(p, peer) },
		vl1.VerbMulticastGather: func(p vl1.Packet, _ vl1.Address) vl1.Packet {
			return vl1.AppendMulticastGather(p, &vl1.Gather{Group: group, Limit: 1})
		},
	}
	for _, tt := range []struct {
		name, socket string
		isAnswered   bool // on the confirmed path
	}{
		{"same address", "192.0.2.7:40001", true},
		{"other address", "198.51.100.9:40001", false},
	} {
		for verb, appendLookup := range lookups {
			t.Run(tt.name+"/"+verb.String(), func(t *testing.T) {
				inLab(t, nil, func(l *lab) {
					c, peer := l.client(1, "192.0.2.7:40000").attach(), l.client(2, "192.0.2.8:40000").attach()
					peer.send(vl1.AppendMulticastLike(peer.Packet(vl1.VerbMulticastLike), group))
					synctest.Wait()

					socket := c.from(tt.socket)
					request := appendLookup(socket.Packet(verb), peer.ID.Address)
					id := socket.send(request)
					if tt.isAnswered {
						c.ok(verb, id)
					}
					c.silence()

					time.Sleep(5 * time.Second) // for repeated challenges
					bytes := 0
					for b, _ := socket.datagram(); b != nil; b, _ = socket.datagram() {
						bytes += len(b)
					}
					if bytes == 0 || bytes > len(request) {
						t.Errorf("the socket has sent %d bytes and got %d, want a challenge and no more than it has sent", len(request), bytes)
					}
				})
			})
		}
	}
}

func TestHelloLimits(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		time.Sleep(2 * time.Second)
		c.okHello(c.hello(nil))
		c.hello(nil)
		c.silence() // one a second per endpoint
		stats := l.root.Stats()
		if repeated := stats.Counters[packetpath.HelloRepeated]; repeated != 1 || stats.Dropped() != 0 {
			t.Errorf("%d repeated and %d dropped, want 1 and 0: every healthy client sends such copies", repeated, stats.Dropped())
		}
		time.Sleep(time.Second)
		c.okHello(c.hello(nil))
	})
}

func TestUnknownIdentitiesAreLimitedPerPrefix(t *testing.T) {
	limit := func(o *packetpath.Options) { o.Limits.NewcomerRate, o.Limits.NewcomerBurst = 0.1, 2 }
	inLab(t, limit, func(l *lab) {
		for i := 1; i <= 4; i++ {
			l.client(i, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 1).String()).hello(nil)
		}
		far := l.client(5, "198.51.100.1:1")
		far.okHello(far.hello(nil))
		if a, n := l.count(packetpath.NewcomersAccepted), l.count(packetpath.NewcomersLimited); a != 3 || n != 2 {
			t.Errorf("accepted %d, limited %d, want 3 and 2", a, n)
		}
	})
}

func TestKnownPeerOfTheLogNeedsNoHello(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000")
		l.know(c.ID.Identity)
		c.send(c.Packet(vl1.VerbNop)) // the first packet at this root is not a HELLO
		if c.silence(); !c.confirmed() {
			t.Error("the path was not confirmed")
		}
		id := c.send(vl1.AppendWhois(c.Packet(vl1.VerbWhois), l.Self.Address))
		c.ok(vl1.VerbWhois, id)
		if n := l.count(packetpath.NewcomersQueued); n != 0 {
			t.Errorf("%d validations of a known identity", n)
		}
	})
}

func TestOnlyTheMemberInTheLogKeepsAClientWarm(t *testing.T) {
	inCluster(t, 2, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		// The other member has taken it at the same time, and its entry was the later one.
		seen := l.nodes[0].Root.Stats().Counters[packetpath.KeepWarmSent]
		l.Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, Member: 2, Epoch: 1, V4: c.addr}})
		time.Sleep(time.Second)
		out := l.nodes[0].Root.NewMessenger()
		out.Ask(c.ID.Address)
		out.Flush()
		for began := time.Now(); time.Since(began) < time.Minute; {
			c.next()
		}
		if sent := l.nodes[0].Root.Stats().Counters[packetpath.KeepWarmSent] - seen; sent != 0 {
			t.Errorf("%d keep-alives from the member that the log does not name", sent)
		}
	})
}

func TestKeepWarm(t *testing.T) {
	for _, every := range []time.Duration{25 * time.Second, 0} {
		t.Run(every.String(), func(t *testing.T) {
			inLab(t, func(o *packetpath.Options) { o.KeepWarm = every }, func(l *lab) {
				c := l.client(1, "192.0.2.7:40000").attach()
				stop := time.Now().Add(225 * time.Second)
				for time.Now().Before(stop) {
					c.silence() // answers ECHO
				}
				n := l.count(packetpath.KeepWarmSent)
				if every == 0 && n != 0 || every != 0 && (n < 9 || n > 12) {
					t.Errorf("%d ECHOs in 225 s", n)
				}
				// A client that is gone gets no more packets.
				_ = c.conn.Close()
				before := l.count(packetpath.KeepWarmSent)
				time.Sleep(time.Hour / 4)
				if n := l.count(packetpath.KeepWarmSent) - before; n > 5 {
					t.Errorf("%d ECHOs to a client that is gone", n)
				}
			})
		})
	}
}

func TestRepliesLeaveFromTheAddressThatWasAsked(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000")
		c.mute = true
		c.hello(nil)
		if b, from := c.datagram(); b == nil || from != rootV4 {
			t.Errorf("answer from %v, want %v", from, rootV4)
		}
	})
}

func FuzzDatagram(f *testing.F) {
	self, peer := devicetest.Identity(f, 0), devicetest.Identity(f, 1)
	key, err := peer.Agree(&self.Key)
	if err != nil {
		f.Fatal(err)
	}
	h := vl1.Hello{Protocol: 12, Identity: peer.Identity}
	hello := vl1.AppendHello(vl1.NewPacket(nil, 1, self.Address, peer.Address, vl1.VerbHello), &h, &key)
	vl1.Armor(hello, &key, vl1.SuitePoly1305)
	f.Add([]byte(hello), uint8(1))
	for v := range uint8(vl1.NumVerbs) {
		p := vl1.NewPacket(nil, uint64(v), self.Address, peer.Address, vl1.Verb(v))
		f.Add([]byte(append(p, make([]byte, 40)...)), v)
	}
	f.Fuzz(func(t *testing.T, b []byte, verb uint8) {
		if len(b) > vl1.MaxPacket {
			return
		}
		inLab(t, nil, func(l *lab) {
			c := l.client(1, "192.0.2.7:40000")
			c.mute = true
			c.raw(b)
			c.datagram()
			// The same with an authentic packet of a known peer.
			l.know(c.ID.Identity)
			c.send(append(c.Packet(vl1.Verb(verb)%vl1.NumVerbs), b[:min(len(b), 9000)]...))
			c.datagram()
		})
	})
}

// Clients of protocol 4 do not answer ECHO, and 1.1.0 sends its answer unencrypted. The answer to a WHOIS confirms their paths, if it has
// the right ID and comes from the right endpoint.
func TestClientWithoutEcho(t *testing.T) {
	for name, version := range map[string]func(*vl1.Hello){
		"1.0.5": func(h *vl1.Hello) { h.Protocol, h.Major, h.Minor, h.Revision, h.HasPlanet = 4, 1, 0, 5, false },
		"1.1.0": func(h *vl1.Hello) { h.Protocol, h.Major, h.Minor, h.Revision = 5, 1, 1, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				d := l.client(2, "192.0.2.8:40000").attach()
				c := l.client(1, "192.0.2.7:40000")
				c.mute = true
				hello := c.helloPacket(version)
				c.raw(hello)
				var asked uint64
				bytes := 0
				for range 2 {
					p := c.next()
					if p == nil {
						t.Fatal("silence")
					}
					bytes += len(p)
					switch p.Verb() {
					case vl1.VerbWhois:
						if list, err := vl1.DecodeWhois(p); err != nil || list.Len() != 1 || list.At(0) != c.Root.Address {
							t.Errorf("WHOIS of %v, %v", list, err)
						}
						asked = p.ID()
					case vl1.VerbOK:
					default:
						t.Errorf("got %v", p.Verb())
					}
				}
				if asked == 0 || bytes > len(hello) {
					t.Fatalf("answered %d bytes with %d", len(hello), bytes)
				}
				answer := func(c *client, id uint64) {
					c.send(vl1.AppendOKWhois(c.Packet(vl1.VerbOK), id, &c.Root))
				}
				relayed := func() bool {
					d.raw(vl1.NewPacket(nil, rand.Uint64(), c.ID.Address, d.ID.Address, vl1.VerbFrame))
					for p := c.next(); p != nil; p = c.next() {
						if p.Source() == d.ID.Address {
							return true
						}
					}
					return false
				}
				answer(c, asked+1)
				answer(c.from("192.0.2.9:40000"), asked)
				if c.confirmed() || relayed() {
					t.Fatal("the path was confirmed by the wrong answer")
				}
				answer(c, asked)
				if !c.confirmed() || !relayed() {
					t.Error("the path was not confirmed")
				}
			})
		})
	}
}
