package link_test

import (
	"bytes"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/mux/muxtest"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// streamed is a mesh of two members, named, with UDP and TCP between them, both with a delay.
func streamed(t *testing.T) (m *mesh, a, b *node) {
	t.Helper()
	m = newMesh(t)
	m.tcp = muxtest.NewNetwork()
	m.tcp.SetDelay(func(_, _ netip.Addr) time.Duration { return 40 * time.Millisecond })
	m.net.SetFate(func(_, _ netip.AddrPort, _ []byte) udptest.Fate { return udptest.Fate{Delay: 30 * time.Millisecond} })
	m.names = map[uint16]string{1: "fra1", 2: "ams1"}
	a, b = m.start(1, v4(1)), m.start(2, v4(2))
	m.join()
	time.Sleep(3 * time.Second)
	for _, st := range []link.MemberStats{a.of(2), b.of(1)} {
		if st.TCP || st.PacketSize != 1500 || st.Streams != 1 || st.Problem != "" {
			t.Fatalf("after 3 s: %+v", st)
		}
	}
	return m, a, b
}

// talk sends 100 packets a second from each node to the other one for some time. It returns how many were lost from
// a to b and from b to a.
func (m *mesh) talk(a, b *node, d time.Duration, length int) (there, back int) {
	m.t.Helper()
	a.take()
	b.take()
	sa, sb := a.NewSender(), b.NewSender()
	n := int(d / (10 * time.Millisecond))
	for i := range uint64(n) {
		_, _ = sa.Send(b.id, i, numbered(i, length)), sb.Send(a.id, i, numbered(i, length))
		sa.Flush()
		sb.Flush()
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(200 * time.Millisecond)
	missing := func(at *node) int {
		seen := map[uint64]bool{}
		for _, in := range at.take() {
			if seen[in.Peer] || !bytes.Equal(in.Payload, numbered(in.Peer, length)) {
				m.t.Errorf("packet %d came twice, or is damaged", in.Peer)
			}
			seen[in.Peer] = true
		}
		return n - len(seen)
	}
	return missing(b), missing(a)
}

func TestBlockedUDP(t *testing.T) {
	a4, b4 := v4(1).Addr(), v4(2).Addr()
	drop := func(f func(from, to netip.AddrPort, b []byte) bool) func(*mesh) {
		return func(m *mesh) {
			m.net.SetFate(func(from, to netip.AddrPort, b []byte) udptest.Fate {
				return udptest.Fate{Delay: 30 * time.Millisecond, Drop: f(from, to, b)}
			})
		}
	}
	const tcp = "; relays use TCP. "
	for _, tt := range []struct {
		name     string
		block    func(*mesh)
		byTCP    [2]bool   // there, back
		problems [2]string // at fra1, at ams1
	}{
		{
			"both ways", func(m *mesh) { m.net.Cut(a4, b4) },
			[2]bool{true, true},
			[2]string{
				"UDP between fra1 and ams1 is blocked" + tcp + "Open UDP port 7000 on fra1 and ams1",
				"UDP between ams1 and fra1 is blocked" + tcp + "Open UDP port 7000 on ams1 and fra1",
			},
		},
		{
			"one way", func(m *mesh) { m.net.CutOneWay(a4, b4) },
			[2]bool{true, false},
			[2]string{
				"UDP from fra1 to ams1 is blocked" + tcp + "Open UDP port 7000 on ams1",
				"UDP from fra1 to ams1 is blocked" + tcp + "Open UDP port 7000 on ams1",
			},
		},
		{
			"large ones", drop(func(_, _ netip.AddrPort, b []byte) bool { return len(b) > 600 }),
			[2]bool{true, true},
			[2]string{
				"large UDP packets from fra1 to ams1 are lost" + tcp + "Let packets of up to 1500 bytes pass to UDP port 7000 on ams1",
				"large UDP packets from ams1 to fra1 are lost" + tcp + "Let packets of up to 1500 bytes pass to UDP port 7000 on fra1",
			},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, a, b := streamed(t)
				defer m.stop()
				tt.block(m)
				// The link detects the block after 1.5 s, and sends the next probe 1 s later.
				if there, back := m.talk(a, b, 10*time.Second, 1000); there > 350 || back > 350 || there+back == 0 {
					t.Errorf("%d and %d of 1000 packets lost until the block was noticed", there, back)
				}
				if there, back := m.talk(a, b, 20*time.Second, 1000); there+back != 0 {
					t.Errorf("%d and %d packets lost while UDP is blocked", there, back)
				}
				for i, n := range []*node{a, b} {
					st := n.of(3 - n.id)
					if st.TCP != tt.byTCP[i] || !st.Alive || st.Problem != tt.problems[i] || fmt.Sprint(n.ListProblems()) != "["+tt.problems[i]+"]" {
						t.Errorf("%+v\nwant TCP %v, %q", st, tt.byTCP[i], tt.problems[i])
					}
					if silence, ok := n.Silence(3 - n.id); !ok || silence > 1500*time.Millisecond {
						t.Errorf("silent for %v", silence)
					}
				}
				m.net.Heal(a4, b4)
				drop(func(netip.AddrPort, netip.AddrPort, []byte) bool { return false })(m)
				if there, back := m.talk(a, b, 12*time.Second, 1000); there+back != 0 {
					t.Errorf("%d and %d packets lost after the block has ended", there, back)
				}
				for _, n := range []*node{a, b} {
					if st := n.of(3 - n.id); st.TCP || st.PacketSize != 1500 || st.Problem != "" {
						t.Errorf("12 s after the block: %+v", st)
					}
				}
			})
		})
	}
}

// Members between which UDP never works relay by TCP from the start.
func TestLinkThatFailsInOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, _ := streamed(t)
		from, to := v4(1).Addr(), v4(2).Addr()
		isDeafAfter := func(d time.Duration) bool {
			time.Sleep(d)
			return a.IsDeaf(2)
		}
		m.net.SetFate(func(source, _ netip.AddrPort, _ []byte) udptest.Fate {
			return udptest.Fate{Drop: source.Addr() == from}
		})
		if isDeafAfter(10 * time.Second) {
			t.Error("the member counts as deaf, although TCP reaches it")
		}
		m.tcp.Cut(from, to)
		if !isDeafAfter(4 * time.Second) {
			t.Error("the member does not count as deaf, although nothing reaches it")
		}
		m.net.SetFate(nil)
		if isDeafAfter(5 * time.Second) {
			t.Error("the member counts as deaf, although UDP reaches it again")
		}
	})
}

func TestNeverUDP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stop()
		m.tcp = muxtest.NewNetwork()
		m.tcp.SetDelay(func(_, _ netip.Addr) time.Duration { return 40 * time.Millisecond })
		m.net.Cut(v4(1).Addr(), v4(2).Addr())
		a, b := m.start(1, v4(1)), m.start(2, v4(2))
		m.join()
		time.Sleep(time.Second)
		if there, back := m.talk(a, b, 10*time.Second, link.MaxPayload); there+back != 0 {
			t.Errorf("%d and %d packets lost", there, back)
		}
		if rtt, ok := a.RTT(2); !ok || rtt.Min != 80*time.Millisecond {
			t.Errorf("round trip %+v, %v", rtt, ok)
		}
		agreed := a.Stats().Agreed
		time.Sleep(10 * time.Minute)
		if n := a.Stats().Agreed - agreed; n > 15 {
			t.Errorf("%d key exchanges in 10 minutes", n)
		}
	})
}

// One of the two cannot be reached by TCP: the other one connects, and both use it.
func TestOneSideConnects(t *testing.T) {
	for _, unreachable := range []uint16{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t)
			defer m.stop()
			m.tcp = muxtest.NewNetwork()
			m.refuse = func(_, to uint16) error {
				if to == unreachable {
					return errUnreachable
				}
				return nil
			}
			m.net.Cut(v4(1).Addr(), v4(2).Addr())
			a, b := m.start(1, v4(1)), m.start(2, v4(2))
			m.join()
			time.Sleep(5 * time.Second)
			if there, back := m.talk(a, b, 5*time.Second, 100); there+back != 0 {
				t.Errorf("member %d unreachable: %d and %d packets lost", unreachable, there, back)
			}
		})
	}
}

// A member whose version has no streams is dialed once, and again after its restart. UDP works as before.
func TestOldMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stop()
		m.names = map[uint16]string{1: "fra1", 2: "ams1"}
		b := m.start(2, v4(2)) // without TCP
		m.tcp = muxtest.NewNetwork()
		old := true
		m.refuse = func(_, _ uint16) error {
			if old {
				return fmt.Errorf("dial: %w", mux.ErrUnknownProto)
			}
			return nil
		}
		a := m.start(1, v4(1))
		m.join()
		time.Sleep(time.Hour)
		if n := m.dials[[2]uint16{1, 2}]; n != 1 {
			t.Errorf("%d dials", n)
		}
		if there, back := m.talk(a, b, 5*time.Second, 1000); there+back != 0 {
			t.Errorf("%d and %d packets lost", there, back)
		}
		m.net.Cut(v4(1).Addr(), v4(2).Addr())
		time.Sleep(time.Minute)
		want := "UDP between fra1 and ams1 is blocked; relays are lost, because the version of ams1 does not take them over TCP. " +
			"Open UDP port 7000 on fra1 and ams1, or upgrade ams1"
		if st := a.of(2); st.Problem != want || st.TCP {
			t.Errorf("%+v\nwant %q", st, want)
		}

		b.stop() // upgraded
		old = false
		b = m.start(2, v4(2))
		m.join()
		time.Sleep(5 * time.Second)
		if there, back := m.talk(a, b, 5*time.Second, 1000); there+back != 0 {
			t.Errorf("%d and %d packets lost after the upgrade", there, back)
		}
	})
}

// A stalled connection never blocks a sender. The oldest packets are dropped and the latest ones arrive.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := streamed(t)
		defer m.stop()
		m.net.Cut(v4(1).Addr(), v4(2).Addr())
		time.Sleep(5 * time.Second)
		b.take()
		m.tcp.Cut(v4(1).Addr(), v4(2).Addr())
		s, began := a.NewSender(), time.Now()
		const n = 5000
		for i := range uint64(n) {
			if err := s.Send(2, i, numbered(i, 1000)); err != nil {
				t.Fatal(err)
			}
			if i%20 == 19 {
				s.Flush()
				synctest.Wait()
			}
		}
		if d := time.Since(began); d != 0 {
			t.Errorf("sending took %v", d)
		}
		m.tcp.Heal(v4(1).Addr(), v4(2).Addr())
		time.Sleep(5 * time.Second)
		got := b.take()
		dropped := a.Stats().TCPDropped
		if len(got)+int(dropped) != n || dropped < 1000 || len(got) < 500 {
			t.Fatalf("%d packets came, %d were dropped", len(got), dropped)
		}
		for i, in := range got[len(got)-500:] {
			if in.Peer != uint64(n-500+i) || !bytes.Equal(in.Payload, numbered(in.Peer, 1000)) {
				t.Fatalf("packet %d of the last 500 is %d", i, in.Peer)
			}
		}
	})
}

// More than half of all datagrams are lost: relays use TCP most of the time, and do not switch every second.
func TestLossyUDP(t *testing.T) {
	oneThread(t)
	synctest.Test(t, func(t *testing.T) {
		m, a, b := streamed(t)
		defer m.stop()
		m.net.SetFate(udptest.Lossy(5, 0.6, 30*time.Millisecond, 0))
		m.talk(a, b, 2*time.Minute, 200)
		if there, back := m.talk(a, b, 2*time.Minute, 200); there+back > 24000/10 {
			t.Errorf("%d and %d of 12000 packets lost", there, back)
		}
	})
}

// The MTU of the path shrinks without an ICMP message. The link discovers the new size.
func TestShrinkingPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		defer m.stop()
		time.Sleep(3 * time.Second)
		carry := func(size int) {
			m.net.SetFate(func(_, _ netip.AddrPort, d []byte) udptest.Fate { return udptest.Fate{Drop: len(d)+28 > size} })
		}
		carry(1400)
		if there, _ := m.talk(a, b, 10*time.Second, 1432); there > 350 {
			t.Errorf("%d of 1000 packets lost", there)
		}
		if there, back := m.talk(a, b, 10*time.Second, 1432); there+back != 0 {
			t.Errorf("%d and %d packets lost later", there, back)
		}
		if st := a.of(2); st.PacketSize != 1400 {
			t.Errorf("packet size %d", st.PacketSize)
		}
		carry(1500)
		time.Sleep(11 * time.Minute)
		if st := a.of(2); st.PacketSize != 1500 {
			t.Errorf("packet size %d after the path carries more again", st.PacketSize)
		}
	})
}

// Keys change while one direction is blocked. The side that receives nothing by UDP learns by TCP that the other side has
// the new keys.
func TestRotationOneWay(t *testing.T) {
	oneThread(t)
	for _, cut := range [][2]uint16{{1, 2}, {2, 1}} {
		synctest.Test(t, func(t *testing.T) {
			m, a, b := streamed(t)
			defer m.stop()
			m.net.CutOneWay(v4(cut[0]).Addr(), v4(cut[1]).Addr())
			time.Sleep(3 * time.Hour)
			if there, back := m.talk(a, b, 10*time.Second, 100); there+back != 0 {
				t.Errorf("%v: %d and %d packets lost", cut, there, back)
			}
			if st := m.nodes[cut[1]].of(cut[0]); st.TCP || strings.Contains(st.Problem, "between") {
				t.Errorf("the direction that works: %+v", st)
			}
		})
	}
}
