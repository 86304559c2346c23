package e2e_test

import (
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

var handoffSeeds = flag.Int("handoff.seeds", 4, "clients of each family that TestFirstHandoff hands off")

// The first handoff of a dual-stack client succeeds whenever it starts, and neither address family waits long for the other. An old
// client answers only one ECHO per second, and has usually sent its own HELLO to the target just before.
func TestFirstHandoff(t *testing.T) {
	for _, family := range redirected {
		for seed := range *handoffSeeds {
			t.Run(fmt.Sprint(family, " ", seed), func(t *testing.T) {
				t.Parallel()
				withRoots(t, 3, func(r *roots) {
					r.seed = uint64(seed)
					s, from := r.joinAttached(family, true, true)
					defer s.explain()
					time.Sleep(time.Duration(seed) * 1_370 * time.Millisecond % (30 * time.Second))
					to := r.other(from)
					r.target.Store(uint32(to.ID))
					r.until("both attached", 75*time.Second, func() bool {
						rec := s.record()
						return rec.V4Member == to.ID && rec.V6Member == to.ID && fsm.LevelRedirects(&rec, false)+fsm.LevelRedirects(&rec, true) == 0
					})
					if c := r.counters(); c.HandoffsFailed+c.HandoffsVoid > 0 {
						r.Errorf("%+v", c)
					}
					if _, refused := s.pushes(); len(refused) > 0 {
						r.Errorf("the client refused %+v", refused)
					}
				})
			})
		}
	}
}

// blockFrom drops all packets from a member to the client, or lets them through again.
func (s *labClient) blockFrom(n *rootNode, deaf bool) {
	for _, c := range s.conns {
		for _, m := range [2]netip.Addr{n.V4.Addr(), n.V6.Addr()} {
			if deaf {
				s.Net.CutOneWay(m, c.LocalAddr().Addr())
			} else {
				s.Net.Heal(m, c.LocalAddr().Addr())
			}
		}
	}
}

// The target receives the client's packets, but the client does not receive the target's. The handoff must be rolled back. An old client
// sends HELLO to all members at random, so the target has confirmed its path before. The test fails if that old confirmation is accepted
// without a fresh answer.
func TestHandoffToTargetThatIsNotHeard(t *testing.T) {
	for _, family := range []string{"1.4", "1.6.0", "1.14"} {
		t.Run(family, func(t *testing.T) {
			withRoots(t, 3, func(r *roots) {
				s, from := r.joinAttached(family, true, false)
				defer s.explain()
				to := r.other(from)
				if settledFamily(family) { // move it to the target and back first
					r.target.Store(uint32(to.ID))
					r.until("at the target", 90*time.Second, func() bool { rec := s.record(); return rec.V4Member == to.ID })
					time.Sleep(time.Minute)
					r.target.Store(uint32(from))
					r.until("back again", 90*time.Second, func() bool { rec := s.record(); return rec.V4Member == from })
				}
				time.Sleep(time.Minute)
				s.blockFrom(to, true)
				obeyed, _ := s.pushes()
				r.target.Store(uint32(to.ID))
				r.until("redirected", 90*time.Second, func() bool { now, _ := s.pushes(); return len(now) > len(obeyed) })
				r.until("served again", 5*time.Second, s.served)
				time.Sleep(20 * time.Second)
				if rec := s.record(); rec.V4Member != from || rec.Handoff.Fails != 1 || !s.served() {
					r.Errorf("attached to %d, %+v", rec.V4Member, rec.Handoff)
				}
			})
		})
	}
}

// keeps reports whether the client has a live path to a member. Its sockets may use different members.
func (s *labClient) keeps(id table.MemberID) bool {
	return slices.ContainsFunc(s.paths(), func(p client.PathInfo) bool { return p.Alive && s.owner(p.Endpoint) == id })
}

// An old client that no longer receives packets from its member finds another one by itself, and sends HELLO to both at random. The log
// follows the client based on its keep-alives. (A 1.2.4 client that was never redirected switches to the member that answered last,
// several times a minute.) The test fails if random HELLOs of old clients count as a sign of attachment.
func TestOldClientThatMovesByItself(t *testing.T) {
	for _, family := range []string{"1.4", "1.6.0"} {
		for name, v6 := range map[string]bool{"IPv4": false, "IPv6": true} {
			t.Run(family+" "+name, func(t *testing.T) {
				withRoots(t, 3, func(r *roots) {
					s, from := r.joinAttached(family, !v6, v6)
					defer s.explain()
					time.Sleep(time.Minute)
					s.blockFrom(r.nodes[from-1], true)
					r.until("elsewhere", time.Minute, func() bool { return s.at() != from && s.served() })
					r.until("in the log", 2*time.Minute, func() bool { rec := s.record(); return member(&rec, v6) != from && s.keeps(member(&rec, v6)) })
					s.blockFrom(r.nodes[from-1], false)
					for range 20 {
						time.Sleep(30 * time.Second)
						rec := s.record()
						if !s.keeps(member(&rec, v6)) {
							time.Sleep(2 * time.Minute) // it may have moved on a moment ago
							if rec = s.record(); !s.keeps(member(&rec, v6)) {
								r.Fatalf("at %d, attached to %d", s.at(), member(&rec, v6))
							}
						}
					}
				})
			})
		}
	}
}

// A client of protocol 4 does not answer ECHO. Its answer to a WHOIS confirms the path instead. The test fails if only an ECHO can
// confirm a path.
func TestClientWithoutEchoIsAttached(t *testing.T) {
	for name, v6 := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name, func(t *testing.T) {
			withRoots(t, 3, func(r *roots) {
				s, from := r.joinAttached("1.0", !v6, v6)
				defer s.explain()
				time.Sleep(10 * time.Minute)
				if rec := s.record(); member(&rec, v6) != from || !(rec.V4.IsValid() || rec.V6.IsValid()) || s.at() != from {
					r.Errorf("at %d, attached to %d", s.at(), member(&rec, v6))
				}
			})
		})
	}
}

// A client without ECHO that cannot reach the target stays at its member.
func TestHandoffByRendezvousToUnreachableTarget(t *testing.T) {
	withRoots(t, 3, func(r *roots) {
		s, from := r.joinAttached("1.0", true, false)
		defer s.explain()
		to := r.other(from)
		for _, c := range s.conns {
			r.Net.Cut(c.LocalAddr().Addr(), to.V4.Addr())
		}
		r.target.Store(uint32(to.ID))
		r.until("given up", 90*time.Second, func() bool { rec := s.record(); return rec.Handoff.Fails == 1 && rec.Handoff.Failed == to.ID })
		time.Sleep(time.Minute)
		if rec := s.record(); s.at() != from || rec.V4Member != from || !s.served() {
			r.Errorf("at %d, attached to %d", s.at(), rec.V4Member)
		}
	})
}

// A client without ECHO is moved by RENDEZVOUS, and stays at the target.
func TestHandoffByRendezvous(t *testing.T) {
	for name, v6 := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name, func(t *testing.T) {
			withRoots(t, 3, func(r *roots) {
				s, from := r.joinAttached("1.0", !v6, v6)
				defer s.explain()
				to := r.other(from)
				r.target.Store(uint32(to.ID))
				r.until("moved", 90*time.Second, func() bool { rec := s.record(); return s.at() == to.ID && member(&rec, v6) == to.ID })
				time.Sleep(10 * time.Minute)
				if rec := s.record(); s.at() != to.ID || member(&rec, v6) != to.ID || !s.served() {
					r.Errorf("at %d, attached to %d", s.at(), member(&rec, v6))
				}
				if c := r.counters(); c.HandoffsDone != 1 || c.HandoffsFailed+c.HandoffsVoid+c.HandoffsRefused != 0 {
					r.Errorf("%+v", c)
				}
			})
		})
	}
}
