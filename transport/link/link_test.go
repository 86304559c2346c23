package link_test

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// Packets of all lengths arrive, in the largest datagrams that the path carries.
func TestRelay(t *testing.T) {
	lengths := []int{0, 1, 28, 200, 1280, 1400, 1413, 1414, 1415, 1432, 1434, 1435, 1500, 2829, 2830, 9000, link.MaxPayload}
	for _, tt := range []struct {
		name   string
		listen func(uint16) netip.AddrPort
		mtu    int // of the path: larger packets vanish
		found  int // packet size that the link discovers
	}{
		{"v4", v4, 1500, 1500},
		{"v6", v6, 1500, 1500},
		{"v4 cloud", v4, 1460, 1460},
		{"v6 tunnel", v6, 1420, 1420},
		{"v4 odd", v4, 1459, 1450},
		{"v4 least", v4, 1280, 1280},
		{"v6 least", v6, 1280, 1280},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMesh(t)
				defer m.stop()
				headers := 48
				if tt.listen(1).Addr().Is4() {
					headers = 28
				}
				tooLarge := 0
				m.net.SetFate(func(_, _ netip.AddrPort, b []byte) udptest.Fate {
					drop := len(b)+headers > tt.mtu
					if drop {
						tooLarge++
					}
					return udptest.Fate{Drop: drop}
				})
				for id := range uint16(3) {
					m.start(id+1, tt.listen(id+1))
				}
				m.join()
				time.Sleep(4500 * time.Millisecond)
				m.net.SetFate(func(_, _ netip.AddrPort, b []byte) udptest.Fate {
					if len(b)+headers > tt.mtu {
						t.Errorf("%d bytes on the wire", len(b)+headers)
					}
					return udptest.Fate{}
				})
				a, b, c := m.nodes[1], m.nodes[2], m.nodes[3]
				if st := a.of(2); st.PacketSize != tt.found || st.TCP || st.Problem != "" {
					t.Errorf("%+v: want a packet size of %d", st, tt.found)
				}
				s := a.NewSender()
				wantSplit := uint64(0)
				for i, n := range lengths {
					if n > tt.found-headers-38 {
						wantSplit++
					}
					p := bytes.Repeat([]byte{byte(i)}, n)
					if err := s.Send(2, 0xfedcba9876, p); err != nil {
						t.Fatalf("%d bytes: %v", n, err)
					}
					clear(p) // the link must not keep the payload
				}
				s.Flush()
				synctest.Wait()
				got := b.take()
				if len(got) != len(lengths) || len(c.take()) != 0 {
					t.Fatalf("%d packets came, want %d", len(got), len(lengths))
				}
				for i, n := range lengths {
					if in := got[i]; in.Member != 1 || in.Peer != 0xfedcba9876 || !bytes.Equal(in.Payload, bytes.Repeat([]byte{byte(i)}, n)) {
						t.Errorf("packet %d: from %d for %x, %d bytes, want %d", i, in.Member, in.Peer, len(in.Payload), n)
					}
				}
				if st := a.Stats(); st.Relayed != uint64(len(lengths)) || st.Split != wantSplit {
					t.Errorf("relayed %d, %d in pieces, want %d", st.Relayed, st.Split, wantSplit)
				}
				if err := s.Send(2, 1, make([]byte, link.MaxPayload+1)); !errors.Is(err, link.ErrTooLong) {
					t.Errorf("error %v for a packet over the limit", err)
				}
				if err := s.Send(9, 1, nil); !errors.Is(err, link.ErrUnknownMember) {
					t.Errorf("error %v for an unknown member", err)
				}
				if err := s.Send(1, 1, nil); !errors.Is(err, link.ErrUnknownMember) {
					t.Errorf("error %v for a packet to ourselves", err)
				}
			})
		})
	}
}

// The sender sends more than the reader takes at once, in pieces that all complete in one turn.
func TestManyPiecesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		defer m.stop()
		s := a.NewSender()
		const n = 300
		for i := range uint64(n) {
			if err := s.Send(2, i, numbered(i, 1500)); err != nil {
				t.Fatal(err)
			}
		}
		s.Flush()
		synctest.Wait()
		got := b.take()
		if len(got) != n {
			t.Fatalf("%d packets, want %d", len(got), n)
		}
		for i, in := range got {
			if in.Peer != uint64(i) || !bytes.Equal(in.Payload, numbered(uint64(i), 1500)) {
				t.Fatalf("packet %d is damaged", i)
			}
		}
	})
}

func TestBadNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		defer m.stop()
		lossy := udptest.Lossy(7, 0.05, 20*time.Millisecond, 30*time.Millisecond)
		extra := 0
		m.net.SetFate(func(from, to netip.AddrPort, p []byte) udptest.Fate {
			f := lossy(from, to, p)
			if extra++; extra%3 == 0 {
				f.Extra = 2
			}
			return f
		})
		const n = 10000
		s := a.NewSender()
		sent := 0
		for i := range uint64(n) {
			length := 100
			if i%5 == 0 {
				length = 1500 // two pieces
			}
			if err := s.Send(2, i, numbered(i, length)); err != nil {
				t.Fatal(err)
			}
			if sent++; sent%20 == 0 {
				s.Flush()
				time.Sleep(5 * time.Millisecond)
			}
		}
		s.Flush()
		time.Sleep(time.Second)
		seen := map[uint64]bool{}
		for _, in := range b.take() {
			if seen[in.Peer] {
				t.Fatalf("packet %d came twice", in.Peer)
			}
			seen[in.Peer] = true
			if !bytes.Equal(in.Payload, numbered(in.Peer, len(in.Payload))) {
				t.Fatalf("packet %d is damaged", in.Peer)
			}
		}
		// With 5 % of datagrams lost, 90 % of the split packets arrive, and 95 % of the others.
		if len(seen) < n*92/100 {
			t.Errorf("%d of %d packets came", len(seen), n)
		}
		st := b.Stats()
		if st.Replayed == 0 || st.Forged != 0 || st.Malformed != 0 || st.UnknownKey != 0 {
			t.Errorf("%+v", st)
		}
	})
}

func TestNotify(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		defer m.stop()
		longest := strings.Repeat("x", link.MaxBody)
		s := a.NewSender()
		if err := errors.Join(s.Notify(2, 5, []byte("hello")), s.Notify(2, 6, []byte(longest))); err != nil {
			t.Fatal(err)
		}
		if err := s.Notify(2, 6, []byte(longest+"x")); !errors.Is(err, link.ErrTooLong) {
			t.Errorf("error %v for a body over the limit", err)
		}
		s.Flush()
		synctest.Wait()
		if len(b.notified) != 2 || b.notified[0] != "1 5 hello" || b.notified[1] != "1 6 "+longest {
			t.Errorf("notified %.200q", b.notified)
		}
	})
}

func TestRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stop()
		oneWay := map[bool]time.Duration{true: 40 * time.Millisecond, false: 15 * time.Millisecond}
		sent := map[netip.AddrPort]int{} // random losses would depend on which member runs first
		m.net.SetFate(func(from, _ netip.AddrPort, _ []byte) udptest.Fate {
			is4 := from.Addr().Is4()
			sent[from]++
			return udptest.Fate{Delay: oneWay[is4], Drop: is4 && sent[from]%11 == 0}
		})
		a, b := m.start(1, v4(1), v6(1)), m.start(2, v4(2), v6(2))
		m.join()
		time.Sleep(70 * time.Second)
		st := a.of(2)
		if !st.Alive || len(st.Paths) != 2 {
			t.Fatalf("%+v", st)
		}
		p4, p6 := st.Paths[0], st.Paths[1]
		if p4.Smoothed != 80*time.Millisecond || p6.Smoothed != 30*time.Millisecond || p6.Min != p6.Last || p6.Deviation > time.Microsecond {
			t.Errorf("v4 %+v, v6 %+v", p4.RTT, p6.RTT)
		}
		if p6.Loss != 0 || p6.Probes != 63 || p4.Loss < 0.05 || p4.Loss > 0.4 {
			t.Errorf("loss v4 %v, v6 %v of %d", p4.Loss, p6.Loss, p6.Probes)
		}
		if st.Route != v6(2) {
			t.Errorf("route %v, want the shorter way", st.Route)
		}
		if rtt, ok := a.RTT(2); !ok || rtt.Smoothed != 30*time.Millisecond {
			t.Errorf("RTT %+v", rtt)
		}
		if _, ok := a.RTT(3); ok {
			t.Error("RTT of an unknown member")
		}

		// The better path is cut. The other path takes over with the same keys.
		generation := st.Generation
		m.net.Cut(v6(1).Addr(), v6(2).Addr())
		time.Sleep(5 * time.Second)
		if st := a.of(2); st.Route != v4(2) || !st.Alive || st.Generation != generation || st.Paths[1].Alive {
			t.Errorf("after a cut: %+v", st)
		}
		m.net.SetFate(nil)
		if err := m.flow(a, b); err != nil {
			t.Error(err)
		}
	})
}

// Endpoints of other members change at run time. Those that stay keep their measurements.
func TestEndpointsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		defer m.stop()
		measured := a.of(2).Paths[0].Probes
		moved := netip.MustParseAddrPort("10.9.9.9:7000")
		if err := a.SetMembers([]link.Member{{ID: 2, Endpoints: []netip.AddrPort{v6(2), moved, v4(2), moved}}}); err != nil {
			t.Fatal(err)
		}
		st := a.of(2)
		if len(st.Paths) != 2 || st.Paths[1].Probes != measured || st.Route != v4(2) {
			t.Errorf("%+v", st)
		}
		if err := m.flow(a, b); err != nil {
			t.Error(err)
		}
		if err := a.SetMembers([]link.Member{{ID: 2, Endpoints: []netip.AddrPort{v6(2)}}}); err != nil {
			t.Fatal(err)
		}
		if err := a.NewSender().Send(2, 1, nil); !errors.Is(err, link.ErrNoRoute) {
			t.Errorf("error %v without an endpoint that can be reached", err)
		}
	})
}

func TestMembersRefused(t *testing.T) {
	m := newMesh(t)
	n := m.start(1, v4(1))
	defer m.stop()
	for name, members := range map[string][]link.Member{
		"zero":  {{ID: 0}},
		"twice": {{ID: 2}, {ID: 2}},
		"many":  make([]link.Member, 1000),
		"paths": {{ID: 2, Endpoints: make([]netip.AddrPort, 17)}},
	} {
		if err := n.SetMembers(members); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestOptionsRefused(t *testing.T) {
	c, err := udptest.NewNetwork().Listen(v4(1), udp.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	good := func() link.Options {
		return link.Options{Self: 1, Conns: []udp.Conn{c}, Exchange: func(context.Context, uint16, []byte) ([]byte, error) { return nil, nil }}
	}
	if _, err := link.New(good()); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*link.Options){
		"number":   func(o *link.Options) { o.Self = 0 },
		"sockets":  func(o *link.Options) { o.Conns = nil },
		"exchange": func(o *link.Options) { o.Exchange = nil },
		"time":     func(o *link.Options) { o.Overlap = -1 },
	} {
		o := good()
		change(&o)
		if _, err := link.New(o); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		s := a.NewSender()
		m.stop()
		if err := s.Send(2, 1, nil); !errors.Is(err, link.ErrUnknownMember) {
			t.Errorf("Send: %v", err)
		}
		if err := a.SetMembers([]link.Member{b.member()}); !errors.Is(err, link.ErrClosed) {
			t.Errorf("SetMembers: %v", err)
		}
		if _, err := a.HandleOffer(2, nil); err == nil {
			t.Error("offer accepted")
		}
	})
}
