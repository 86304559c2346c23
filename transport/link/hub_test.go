package link_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// withHub runs f with members 1 to n, which are 100 ms apart. Member 1 is the hub.
func withHub(t *testing.T, n uint16, f func(*mesh)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stop()
		m.options = link.Options{Hub: func() (uint16, bool) { return 1, true }}
		m.net.SetFate(udptest.Lossy(1, 0, 50*time.Millisecond, 0))
		for id := range n {
			m.start(id+1, v4(id+1))
		}
		m.join()
		time.Sleep(30 * time.Second)
		f(m)
	})
}

func TestIdleMembersProbeInTurn(t *testing.T) {
	const members, seconds = 8, 60
	withHub(t, members, func(m *mesh) {
		n := m.nodes[2]
		before := n.Stats().Sent
		time.Sleep(seconds * time.Second)
		// The hub sends nothing here, so it is probed. A full mesh would take 14 datagrams a second.
		if sent := n.Stats().Sent - before; sent > 3*seconds {
			t.Errorf("%d datagrams in %d s", sent, seconds)
		}
		for id := uint16(3); id <= members; id++ {
			silence, _ := n.Silence(id)
			if st := n.of(id); !st.Alive || st.Problem != "" || st.RTT.Min != 100*time.Millisecond || silence > time.Second {
				t.Errorf("silent for %v: %+v", silence, st)
			}
		}
	})
}

func TestAllMembersLearnOfADeath(t *testing.T) {
	for _, dead := range []uint16{1, 4} {
		withHub(t, 4, func(m *mesh) {
			m.nodes[dead].stop()
			time.Sleep(3200 * time.Millisecond)
			for _, n := range []*node{m.nodes[2], m.nodes[3]} {
				if silence, _ := n.Silence(dead); silence < 2*time.Second || n.MayBeLoss(dead) || n.Witnessed(dead) {
					t.Errorf("member %d misses %d for %v; may be loss: %v, witnessed: %v", n.id, dead, silence, n.MayBeLoss(dead), n.Witnessed(dead))
				}
			}
		})
	}
}

func TestAThirdMemberTellsALinkFromAMember(t *testing.T) {
	withHub(t, 3, func(m *mesh) {
		m.net.Cut(v4(1).Addr(), v4(2).Addr())
		time.Sleep(2500 * time.Millisecond)
		for range 300 {
			if !m.nodes[1].Witnessed(2) || !m.nodes[2].Witnessed(1) {
				t.Fatal("member 3 hears both, but they do not know that")
			}
			time.Sleep(100 * time.Millisecond)
		}
		m.nodes[2].stop()
		time.Sleep(2200 * time.Millisecond)
		if m.nodes[1].Witnessed(2) {
			t.Error("a dead member is still witnessed")
		}
	})
}

// With 30 % loss in each direction, members are silent for seconds now and then.
func TestLossIsNoFailure(t *testing.T) {
	oneThread(t)
	synctest.Test(t, func(t *testing.T) {
		m, a, _ := streamed(t)
		defer m.stop()
		for _, share := range []float64{0.1, 0.3} { // the first lets the link measure some loss
			m.net.SetFate(udptest.Lossy(1, share, 30*time.Millisecond, 0))
			time.Sleep(time.Minute)
		}
		const looks = 3000
		broken := 0
		for range looks {
			time.Sleep(200 * time.Millisecond)
			if !a.MayBeLoss(2) {
				broken++
			}
		}
		if broken > looks/10 {
			t.Errorf("the loss counted as a failure at %d of %d looks", broken, looks)
		}
	})
}
