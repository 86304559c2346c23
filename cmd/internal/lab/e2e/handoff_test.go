package e2e_test

import (
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// redirected lists the version families that follow redirects. Clients since 1.10.3 stay with their first member. Older ones keep
// sending HELLO to all members at random, and 1.6.3 to 1.10.2 choose a member by their own measurements.
var redirected = []string{"1.14", "1.10.6", "1.2.4", "1.4", "1.6.0", "1.8", "1.10.2"}

func settledFamily(name string) bool { return name == "1.14" || name == "1.10.6" }

// explain logs the client's packets, paths and record if the test has failed.
func (s *labClient) explain() {
	if s.Failed() {
		obeyed, refused := s.pushes()
		s.notes.Lock()
		for _, line := range s.packets {
			s.Log(line)
		}
		s.notes.Unlock()
		s.Logf("client %+v\nrecord %+v\nobeyed %+v\nrefused %+v\ncounters %+v", s.paths(), s.record(), obeyed, refused, s.counters())
	}
}

func member(rec *table.Record, v6 bool) table.MemberID {
	if v6 {
		return rec.V6Member
	}
	return rec.V4Member
}

// A client of each family is handed off and stays at the target. It sends no more HELLOs to its old member, unless its family sends them
// to all members at random.
func TestHandoffOfEveryFamily(t *testing.T) {
	for _, family := range redirected {
		for name, v6 := range map[string]bool{"IPv4": false, "IPv6": true} {
			t.Run(family+" "+name, func(t *testing.T) {
				withRoots(t, 3, func(r *roots) {
					s, from := r.joinAttached(family, !v6, v6)
					defer s.explain()
					to := r.other(from)
					r.target.Store(uint32(to.ID))
					took := r.until("moved", 30*time.Second, func() bool { return s.at() == to.ID })
					r.until("attached", 10*time.Second, func() bool {
						rec := s.record()
						return member(&rec, v6) == to.ID
					})
					old := r.nodes[from-1]
					before := s.helloCount(old)
					time.Sleep(5 * time.Minute)
					if at := s.at(); at != to.ID && family != "1.8" { // 1.8 chooses by latency, and all members are equally near
						r.Errorf("five minutes later it is at %d, want %d", at, to.ID)
					}
					if c := r.counters(); family != "1.8" && c.HandoffsDone != 1 || c.HandoffsFailed+c.HandoffsVoid+c.HandoffsRefused != 0 {
						r.Errorf("%+v", c)
					}
					helloCount := s.helloCount(old) - before
					if settledFamily(family) && helloCount > 0 {
						r.Errorf("the client sent %d HELLOs to the old member", helloCount)
					}
					if _, refused := s.pushes(); len(refused) > 0 {
						r.Errorf("the client refused %+v", refused)
					}
					r.Logf("moved after %s", took)
				})
			})
		}
	}
}

// Both address families are moved, one after the other. The client keeps a live path in each.
func TestHandoffOfBothFamiliesOfAClient(t *testing.T) {
	for _, family := range []string{"1.14", "1.4", "1.8"} {
		t.Run(family, func(t *testing.T) {
			withRoots(t, 3, func(r *roots) {
				s, from := r.joinAttached(family, true, true)
				defer s.explain()
				to := r.other(from)
				rounds := 2 // the second round uses paths that were redirected before
				if family == "1.8" {
					rounds = 1 // 1.8 overwrites a path with that of its other socket, which loses the priority
				}
				for range rounds {
					r.target.Store(uint32(to.ID))
					r.until("both attached", 3*time.Minute, func() bool {
						rec := s.record()
						return rec.V4Member == to.ID && rec.V6Member == to.ID && fsm.LevelRedirects(&rec, false)+fsm.LevelRedirects(&rec, true) == 0
					})
					time.Sleep(8 * time.Minute) // two rounds of the clients with the longest contact interval
					var live [2]int
					for _, p := range s.paths() {
						if p.Alive || time.Now().UnixMilli()-p.Learned < 243_000 {
							live[map[bool]int{true: 0, false: 1}[p.Endpoint.Addr().Is4()]]++
						}
					}
					if live[0] == 0 || live[1] == 0 {
						r.Fatalf("%d live IPv4 paths and %d live IPv6 paths", live[0], live[1])
					}
					rec := s.record()
					if family != "1.8" && (rec.V4Member != to.ID || rec.V6Member != to.ID) {
						r.Fatalf("attached to %d and %d, want %d", rec.V4Member, rec.V6Member, to.ID)
					}
					to = r.other(to.ID)
				}
				if _, refused := s.pushes(); len(refused) > 0 {
					r.Errorf("the client refused %+v", refused)
				}
			})
		})
	}
}

// served reports whether the client's chosen path is alive and leads to a live member.
func (s *labClient) served() bool {
	for _, p := range s.paths() {
		if p.Chosen {
			n := s.nodes[s.owner(p.Endpoint)-1]
			return n.Runs() && p.Alive && p.Latency > 0
		}
	}
	return false
}

// Only this client cannot reach the target. The handoff is rolled back within five seconds, and is not retried soon.
func TestHandoffToUnreachableTarget(t *testing.T) {
	for _, family := range []string{"1.14", "1.10.2", "1.4"} {
		for name, v6 := range map[string]bool{"IPv4": false, "IPv6": true} {
			t.Run(family+" "+name, func(t *testing.T) {
				withRoots(t, 3, func(r *roots) {
					s, from := r.joinAttached(family, !v6, v6)
					defer s.explain()
					to := r.other(from)
					for _, c := range s.conns {
						r.Net.Cut(c.LocalAddr().Addr(), to.V4.Addr())
						r.Net.Cut(c.LocalAddr().Addr(), to.V6.Addr())
					}
					r.target.Store(uint32(to.ID))
					r.until("redirected", 30*time.Second, s.sent)
					back := r.until("served again", 5*time.Second, s.served)
					time.Sleep(2 * time.Second)
					for _, p := range s.paths() {
						if p.Endpoint == to.V4 || p.Endpoint == to.V6 {
							r.Errorf("the dead path is still there: %+v", p)
						}
					}
					if rec := s.record(); rec.Handoff.Fails != 1 || rec.Handoff.Failed != to.ID {
						r.Errorf("%+v", rec.Handoff)
					}
					time.Sleep(4 * time.Minute)
					obeyed, _ := s.pushes()
					for _, n := range obeyed[1:] {
						if r.owner(n.At) == to.ID {
							r.Error("the client was redirected to the unreachable target again")
						}
					}
					if !s.served() {
						r.Error("not served four minutes later")
					}
					r.Logf("served again after %s", back)
				})
			})
		}
	}
}

// crashes lists the delays from the redirect until a member dies.
var crashes = map[string]time.Duration{
	"with the redirect": 0, "before the HELLO": oneWay + time.Millisecond, "after the HELLO": 2*oneWay + 5*time.Millisecond,
	"after the challenge": 5 * oneWay, "after it said so": 7 * oneWay, "once the log knows": 200 * time.Millisecond, "soon after": 5 * time.Second,
}

// The target dies at any step. The client is served again within five seconds after the failure is detected.
func TestTargetDiesDuringHandoff(t *testing.T) {
	for _, family := range []string{"1.14", "1.4"} {
		for name, after := range crashes {
			t.Run(family+" "+name, func(t *testing.T) {
				withRoots(t, 3, func(r *roots) {
					s, from := r.joinAttached(family, true, false)
					defer s.explain()
					to := r.other(from)
					r.target.Store(uint32(to.ID))
					r.until("redirected", 30*time.Second, s.sent)
					time.Sleep(after)
					to.lose()
					r.target.Store(0)
					back := r.until("served again", lostIn+5*time.Second, s.served)
					time.Sleep(20 * time.Second)
					if rec := s.record(); !s.served() || rec.V4Member == to.ID || rec.Handoff.Target != 0 {
						r.Errorf("the client has not recovered: %+v", rec)
					}
					r.Logf("served again after %s", back)
				})
			})
		}
	}
}

// The old member dies at any step after the redirect. The client ends up at the target, and the next handoff succeeds.
func TestOldMemberDiesDuringHandoff(t *testing.T) {
	for _, family := range []string{"1.14", "1.4"} {
		for name, after := range crashes {
			t.Run(family+" "+name, func(t *testing.T) {
				withRoots(t, 3, func(r *roots) {
					s, from := r.joinAttached(family, true, false)
					defer s.explain()
					to := r.other(from)
					r.target.Store(uint32(to.ID))
					r.until("redirected", 30*time.Second, s.sent)
					time.Sleep(after)
					r.nodes[from-1].lose()
					r.until("served by the target", 5*time.Second, func() bool { return s.served() && s.at() == to.ID })
					r.until("attached", 5*time.Second, func() bool {
						rec := s.record()
						return rec.V4Member == to.ID && rec.Handoff.Target == 0
					})
					time.Sleep(time.Minute)
					third := r.other(from, to.ID)
					r.target.Store(uint32(third.ID))
					r.until("moved on", 90*time.Second, func() bool {
						rec := s.record()
						return s.at() == third.ID && rec.V4Member == third.ID
					})
				})
			})
		}
	}
}

// The old member dies after the log has accepted the handoff, but before it sends the redirect. The handoff has no effect.
func TestOldMemberDiesBeforeRedirect(t *testing.T) {
	withRoots(t, 3, func(r *roots) {
		s, from := r.joinAttached("1.14", true, false)
		defer s.explain()
		to := r.other(from)
		old := r.nodes[from-1]
		r.target.Store(uint32(to.ID))
		r.until("accepted", 30*time.Second, func() bool {
			var rec table.Record
			to.FSM.View().Peer(s.c.Address(), &rec)
			return rec.Handoff.Target == to.ID || s.sent()
		})
		if s.sent() {
			r.Skip("too late")
		}
		old.lose()
		r.target.Store(0)
		time.Sleep(40 * time.Second)
		old.start()
		rec := s.record()
		if s.sent() || r.nodes[to.ID-1].FSM.View().State().HandoffUnderWay(&rec.Handoff) {
			r.Errorf("record %+v", rec.Handoff)
		}
		r.until("attached after the restart", 10*time.Minute, func() bool {
			rec := s.record()
			m, ok := to.FSM.View().State().Attached(&rec, false)
			return ok && m != 0 && s.served()
		})
	})
}

// Without a quorum no handoff starts. A client whose handoff has started is still served.
func TestHandoffWithoutQuorum(t *testing.T) {
	withRoots(t, 3, func(r *roots) {
		s, from := r.joinAttached("1.14", true, false)
		defer s.explain()
		to := r.other(from)
		r.NoQuorum.Store(true)
		r.target.Store(uint32(to.ID))
		time.Sleep(2 * time.Minute)
		if s.sent() || s.at() != from {
			r.Fatalf("at %d", s.at())
		}
		r.NoQuorum.Store(false)
		r.until("redirected", 2*time.Minute, s.sent)
		r.NoQuorum.Store(true)
		time.Sleep(time.Minute)
		if !s.served() {
			r.Fatal("not served")
		}
		r.NoQuorum.Store(false)
		r.until("at the target", 2*time.Minute, func() bool {
			rec := s.record()
			return rec.V4Member == to.ID && s.at() == to.ID && s.served()
		})
	})
}

// A client is never redirected to a member that is missing from its planet, or to a draining member.
func TestHandoffToUnpublishedMember(t *testing.T) {
	withRoots(t, 2, func(r *roots) {
		s, _ := r.joinAttached("1.14", true, true)
		defer s.explain()
		r.target.Store(3)
		time.Sleep(5 * time.Minute)
		if obeyed, refused := s.pushes(); len(obeyed)+len(refused) > 0 || r.counters().Handoffs > 0 {
			r.Errorf("obeyed %+v, refused %+v", obeyed, refused)
		}
		newer := *r.world
		newer.Timestamp++
		newer.Roots = append(newer.Roots[:0:0], newer.Roots...)
		newer.Roots[0].Endpoints = append(newer.Roots[0].Endpoints[:4:4], r.nodes[2].V4, r.nodes[2].V6)
		newer.Sign(r.PlanetKey)
		r.Apply(&fsm.PublishPlanet{World: newer.AppendBinary(nil)})
		r.until("at the member that the new planet lists", 15*time.Minute, func() bool { return s.at() == 3 })
		obeyed, refused := s.pushes()
		if len(refused) > 0 {
			r.Errorf("refused %+v", refused)
		}
		r.Apply(&fsm.MemberSet{ID: 2, SetDrain: true, Drain: fsm.DrainOperator})
		before := len(obeyed)
		r.target.Store(2)
		time.Sleep(5 * time.Minute)
		obeyed, _ = s.pushes()
		for _, n := range obeyed[before:] {
			if r.owner(n.At) == 2 {
				r.Errorf("sent to a member that drains: %+v", n)
			}
		}
	})
}

// A draining member hands off all its peers to other members.
func TestDrainedMemberIsEmpty(t *testing.T) {
	withRoots(t, 3, func(r *roots) {
		var clients []*labClient
		for _, family := range append(append(redirected, redirected...), "1.0") {
			s, _ := r.joinAttached(family, true, false)
			clients = append(clients, s)
		}
		r.Apply(&fsm.MemberSet{ID: 1, SetDrain: true, Drain: fsm.DrainOperator})
		defer func() {
			for _, s := range clients {
				if rec := s.record(); rec.V4Member == 1 {
					s.explain()
				}
			}
		}()
		r.until("empty", time.Minute, func() bool {
			for _, s := range clients {
				if rec := s.record(); rec.V4Member == 1 {
					return false
				}
			}
			return true
		})
		time.Sleep(5 * time.Minute)
		for _, s := range clients {
			if rec := s.record(); rec.V4Member == 1 || !s.served() || s.c.Family().Index >= 5 && s.at() == 1 {
				r.Errorf("%s: attached to %d, at %d", s.c.Family(), rec.V4Member, s.at())
			}
		}
	})
}

// A drain waits for a client that left the member and came back.
func TestDrainCountsReturnedClients(t *testing.T) {
	withRoots(t, 2, func(r *roots) {
		s, from := r.joinAttached("1.14", true, false)
		defer s.explain()
		for _, to := range []table.MemberID{r.other(from).ID, from} {
			r.target.Store(uint32(to))
			r.until("attached", 10*time.Minute, func() bool {
				rec := s.record()
				return rec.V4Member == to && s.at() == to
			})
		}
		r.until("counted", time.Minute, func() bool { return r.nodes[from-1].Root.Staying() == 1 })
	})
}

// A client never gets more than eight pushes in a row, however often the target changes.
func TestPushesOfAFlappingTarget(t *testing.T) {
	withRoots(t, 3, func(r *roots) {
		s, _ := r.joinAttached("1.14", true, true)
		defer s.explain()
		for i := range 24 {
			r.target.Store(uint32(1 + i%3))
			time.Sleep(30 * time.Second)
		}
		obeyed, refused := s.pushes()
		for _, n := range refused {
			if n.Kind == client.PushRefused {
				r.Errorf("%+v", n)
			}
		}
		r.Logf("%d redirects in 12 min", len(obeyed))
	})
}
