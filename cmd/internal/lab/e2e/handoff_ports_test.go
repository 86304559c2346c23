package e2e_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// A client on its member's second port stays there if the target has only the first port, which the client's network may block. If its
// member drains, the client is redirected anyway. The handoff is rolled back if the port is blocked.
func TestHandoffToMemberWithoutThePort(t *testing.T) {
	const second = 443
	withRootsOn(t, [3]uint16{0: second}, 3, func(r *roots) {
		blocked := func(on bool) {
			r.Net.SetFate(func(from, to netip.AddrPort, _ []byte) udptest.Fate {
				out, in := r.owner(to) != 0 && to.Port() != second, r.owner(from) != 0 && from.Port() != second
				return udptest.Fate{Delay: oneWay, Drop: on && (out || in)}
			})
		}
		blocked(true)
		s, from := r.joinAttached("1.14", true, false)
		defer s.explain()
		r.target.Store(2)
		time.Sleep(5 * time.Minute)
		if s.sent() || from != 1 || !s.served() {
			r.Errorf("attached to %d and served: %v; redirected: %v", from, s.served(), s.sent())
		}
		r.Apply(&fsm.MemberSet{ID: 1, SetDrain: true, Drain: fsm.DrainOperator})
		r.until("redirected", time.Minute, s.sent)
		r.until("served again", 5*time.Second, s.served)
		blocked(false)
		r.until("moved", 20*time.Minute, func() bool { return s.record().V4Member != 1 && s.at() != 1 })
	})
}
