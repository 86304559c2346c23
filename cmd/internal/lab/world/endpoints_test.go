package world

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// withClients runs f with members of Alice, one of Bob, and clients of a current version behind NATs.
func withClients(t *testing.T, members int, ports []uint16, f func(*twoRoots)) {
	t.Helper()
	const clients = 12
	inFleetOn(t, func(e *earth) { e.ports = ports }, 1, make([]int, members), []int{0}, clients, func(fleet *twoRoots) {
		fleet.set("steering", "off")
		fleet.addClients(clients, []string{"1.14"}, 1, func(int) bool { return true })
		f(fleet)
	})
}

// notices returns what the status of a member says about endpoints.
func (h *host) notices() string {
	m := h.running()
	return strings.Join(m.problemTexts(
		problem.EndpointUnreached, problem.EndpointFiltered, problem.EndpointDeserted, problem.EndpointDropped,
		problem.OtherRootSilent, problem.OtherRootNotRelaying, problem.CannotRelay,
	), "\n")
}

// unreached returns the endpoints of a member that the leader lists as unreached.
func (h *host) unreached() []netip.AddrPort {
	state := h.w.leader().Cluster.View().State()
	m, _ := state.Member(h.running().Cluster.ID())
	return cluster.Unreached(state, m)
}

// route returns the endpoint of w to which the client sends its packets.
func (g *simClient) route(w *world) (at netip.AddrPort) {
	at, _ = w.routeOf(g.Home)
	return at
}

// untilLeft waits until all clients of an endpoint are served at others.
func (f *twoRoots) untilLeft(w *world, at netip.AddrPort, limit time.Duration) {
	f.Helper()
	began := time.Now()
	clients := slices.DeleteFunc(slices.Clone(f.clients), func(g *simClient) bool { return g.route(w) != at })
	if len(clients) == 0 {
		f.Fatalf("%v has no clients", at)
	}
	f.until("the clients are served at other endpoints", limit, func() bool {
		return !slices.ContainsFunc(clients, func(g *simClient) bool { return g.route(w) == at || !g.served(w, began) })
	})
	f.logEvent("%d clients have left %v after %v", len(clients), at, time.Since(began))
}

// busiestEndpoint returns the endpoint of a member that most clients use.
func (f *twoRoots) busiestEndpoint(h *host) netip.AddrPort {
	users := map[netip.AddrPort]int{}
	for _, g := range f.clients {
		users[g.route(h.w)]++
	}
	return slices.MaxFunc(h.endpoints(), func(a, b netip.AddrPort) int { return users[a] - users[b] })
}

// closeAllBut blocks the other endpoints of Alice, and waits until the log has the verdicts.
func (f *twoRoots) closeAllBut(open ...netip.AddrPort) {
	f.Helper()
	f.setFirewall(func(_, to netip.AddrPort, _ bool) bool { return f.owner(to) != nil && !slices.Contains(open, to) })
	for _, h := range f.hosts {
		for _, endpoint := range h.endpoints() {
			f.until("all other endpoints count as closed", time.Minute, func() bool {
				note := f.leader().Cluster.View().State().EndpointNote(h.running().Cluster.ID(), endpoint)
				return slices.Contains(open, endpoint) || note.Verdict == fsm.EndpointClosed
			})
		}
	}
}

func TestClosedPortIsLeft(t *testing.T) {
	incoming := func(at netip.AddrPort) firewall {
		return func(_, to netip.AddrPort, _ bool) bool { return to == at }
	}
	outgoing := func(at netip.AddrPort) firewall {
		return func(from, _ netip.AddrPort, _ bool) bool { return from == at }
	}
	for name, c := range map[string]struct {
		members int
		rule    func(netip.AddrPort) firewall
	}{
		"incoming":             {3, incoming},
		"outgoing, one of two": {2, outgoing},
	} {
		t.Run(name, func(t *testing.T) {
			withClients(t, c.members, []uint16{clientPort}, func(f *twoRoots) {
				h := f.busiest()
				at := f.busiestEndpoint(h)
				f.setFirewall(c.rule(at))
				f.untilLeft(f.world, at, 6*time.Second)
				f.until("each status names the endpoint", time.Second, func() bool {
					return !slices.ContainsFunc(f.hosts, func(o *host) bool { return !strings.Contains(o.notices(), h.name+" at "+at.String()+":") })
				})
				epoch := h.running().Cluster.Epoch()
				f.setFirewall(nil)
				time.Sleep(5 * time.Second)
				if len(h.unreached()) == 0 {
					t.Error("the endpoint is open again at once")
				}
				f.until("the endpoint is open again", 20*time.Second, func() bool { return h.notices() == "" })
				if now := h.running().Cluster.Epoch(); now != epoch {
					t.Errorf("the epoch went from %d to %d", epoch, now)
				}
			})
		})
	}
}

// An endpoint counts as closed for some time after it has opened. A client that starts in that time may choose it.
func TestPortThatClosesAgainIsLeftAgain(t *testing.T) {
	withClients(t, 3, []uint16{clientPort}, func(f *twoRoots) {
		h := f.busiest()
		at := f.busiestEndpoint(h)
		closed := func(_, to netip.AddrPort, _ bool) bool { return f.owner(to) == h }
		f.setFirewall(closed)
		f.untilLeft(f.world, at, 6*time.Second)

		f.setFirewall(nil)
		hasCome := func(g *simClient) bool {
			return g.route(f.world) == at && g.attached(f.world) == h.running().Cluster.ID()
		}
		for !slices.ContainsFunc(f.clients, hasCome) {
			f.simClient("1.14", 0, true)
			time.Sleep(100 * time.Millisecond)
		}
		if len(h.unreached()) == 0 {
			t.Fatal("the endpoint counted as open before a client came")
		}

		f.setFirewall(closed)
		f.until("the log has no client at the member", 6*time.Second, func() bool { return !slices.ContainsFunc(f.clients, hasCome) })
	})
}

// An endpoint that answers again waits before it counts as open, but not while the clients of a closed one have nowhere else to go.
func TestClosedPortIsLeftWhileAllOthersWait(t *testing.T) {
	withClients(t, 3, []uint16{clientPort}, func(f *twoRoots) {
		last := f.busiest()
		at := f.busiestEndpoint(last)
		f.closeAllBut(at)

		f.setFirewall(func(_, to netip.AddrPort, _ bool) bool { return f.owner(to) == last })
		f.untilLeft(f.world, at, 9*time.Second)
	})
}

// Members whose endpoints wait to count as open take the clients of the last open member, if that one leaves.
func TestLeavingMemberDrainsWhileAllOthersWait(t *testing.T) {
	for name, leave := range map[string]func(*twoRoots, *host){
		"stop": func(_ *twoRoots, h *host) { h.stop() },
		"removal": func(f *twoRoots, h *host) {
			if _, err := f.leader().Cluster.RemoveMember(f.Context(), h.name, admin.RemoveOptions{Force: true}); err != nil {
				f.Fatal(err)
			}
			h.kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withClients(t, 3, []uint16{clientPort}, func(f *twoRoots) {
				last := f.followers()[0]
				at := f.busiestEndpoint(last)
				f.closeAllBut(last.endpoints()...)
				time.Sleep(time.Minute) // after a failover, clients refuse redirects for a while
				uses := func(g *simClient) bool { return g.route(f.world) == at }
				if !slices.ContainsFunc(f.clients, uses) {
					t.Fatal("the member has no clients")
				}

				f.setFirewall(nil)
				root := last.running().Root
				leave(f, last)
				if root.Stats().Counters[packetpath.HandoffsConfirmed] == 0 {
					t.Error("the member has handed off no client")
				}
				if slices.ContainsFunc(f.clients, uses) {
					t.Error("a client still uses the member that has left")
				}
			})
		})
	}
}

func TestClientsOutweighProbes(t *testing.T) {
	withClients(t, 2, []uint16{clientPort}, func(f *twoRoots) {
		h := f.busiest()
		at, epoch := f.busiestEndpoint(h), h.running().Cluster.Epoch()
		f.setFirewall(func(_, to netip.AddrPort, betweenMembers bool) bool { return betweenMembers && to == at })
		time.Sleep(time.Minute)
		if h.running().Cluster.Epoch() != epoch || len(h.unreached()) > 0 || !strings.Contains(h.notices(), "not the other servers") {
			t.Errorf("epoch %d, was %d; the status says %q", h.running().Cluster.Epoch(), epoch, h.notices())
		}
	})
}

// The probes of the other members pass this firewall, so only the clients can show it.
func TestPortThatAdmitsOnlyMembersIsLeft(t *testing.T) {
	withClients(t, 3, []uint16{clientPort}, func(f *twoRoots) {
		time.Sleep(time.Minute) // for the standbys
		h := f.busiest()
		at := f.busiestEndpoint(h)
		f.setFirewall(func(_, to netip.AddrPort, betweenMembers bool) bool { return !betweenMembers && f.owner(to) == h })
		f.untilLeft(f.world, at, 15*time.Second)
		f.until("the endpoint counts as closed", 15*time.Second, func() bool { return slices.Contains(h.unreached(), at) })
	})
}

// delayClients delays all that clients send, as when they are short of CPU time.
func (e *earth) delayClients(by time.Duration) {
	e.setFate(func(from, to netip.AddrPort, datagram []byte) udptest.Fate {
		fate := e.fate(from, to, datagram)
		e.mu.Lock()
		defer e.mu.Unlock()
		if !e.places[from.Addr()].member {
			fate.Delay += by
		}
		return fate
	})
}

// Clients that answer late would do no better at another member.
func TestLateAnswersCloseNoPort(t *testing.T) {
	for _, late := range []time.Duration{4 * time.Second, 8 * time.Second, 20 * time.Second} {
		t.Run(late.String(), func(t *testing.T) {
			withClients(t, 2, []uint16{clientPort}, func(f *twoRoots) {
				time.Sleep(time.Minute) // for the standbys
				verdicts := watchVerdicts(f.world, t.Logf)
				for _, h := range f.hosts {
					verdicts.add(h)
				}
				f.delayClients(late)
				for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
					for _, h := range f.hosts {
						if closed := h.unreached(); len(closed) > 0 {
							t.Fatalf("%v count as closed", closed)
						}
					}
				}
				if wrong := verdicts.take(); len(wrong) > 0 {
					t.Errorf("members have given up their clients: %v", wrong)
				}
			})
		})
	}
}

// TestSlowFirstAnswerClosesNoPort: each process probes with a new identity, and a busy member needs seconds to check it.
func TestSlowFirstAnswerClosesNoPort(t *testing.T) {
	inWorld(t, 1, 2, nil, func(w *world) {
		busy, restarted := w.hosts[0], w.hosts[1]
		time.Sleep(time.Minute)
		restarted.kill()
		checked := time.Now().Add(6 * time.Second)
		w.setFirewall(func(_, to netip.AddrPort, _ bool) bool {
			return time.Now().Before(checked) && slices.Contains(busy.endpoints(), to)
		})
		restarted.start()
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
			state := busy.running().Cluster.View().State() // there is not always a leader
			m, _ := state.Member(busy.running().Cluster.ID())
			if unreached := cluster.Unreached(state, m); len(unreached) > 0 {
				w.Fatalf("the log says that devices cannot reach %v", unreached)
			}
		}
	})
}

func TestClosedPortsDrainNotAllMembers(t *testing.T) {
	withClients(t, 2, []uint16{clientPort}, func(f *twoRoots) {
		f.setFirewall(func(_, to netip.AddrPort, _ bool) bool { return f.owner(to) != nil })
		f.until("all endpoints are reported", time.Minute, func() bool {
			return len(f.hosts[0].unreached()) == 2 && len(f.hosts[1].unreached()) == 2
		})
		state := f.leader().Cluster.View().State()
		for i := range state.Members {
			if m := &state.Members[i]; state.ClosedIn(m, false) || state.ClosedIn(m, true) {
				t.Errorf("%s takes no clients", m.Name)
			}
		}
		f.setFirewall(nil)
		opened := time.Now()
		f.until("all clients are served", time.Minute, func() bool {
			return !slices.ContainsFunc(f.clients, func(g *simClient) bool { return !g.served(f.world, opened) })
		})
	})
}

func TestSingleMemberReportsClosedPort(t *testing.T) {
	withClients(t, 1, []uint16{clientPort}, func(f *twoRoots) {
		h := f.hosts[0]
		at := f.busiestEndpoint(h)
		f.setFirewall(func(_, to netip.AddrPort, _ bool) bool { return to == at })
		f.until("the status names the endpoint", 35*time.Second, func() bool { return strings.Contains(h.notices(), "cannot reach server m1 at "+at.String()) })
		f.setFirewall(nil)
		f.until("the status is clean", 30*time.Second, func() bool { return h.notices() == "" })
	})
}

// Bob has one member, which starts again without one of its ports.
func TestDroppedPortIsDrained(t *testing.T) {
	withClients(t, 1, []uint16{clientPort, 443}, func(f *twoRoots) {
		h := f.bob.hosts[0]
		at := f.busiestEndpoint(h)
		h.stop()
		h.ports = slices.DeleteFunc(slices.Clone(h.ports), func(port uint16) bool { return port == at.Port() })
		h.start()
		f.untilLeft(f.bob, at, 6*time.Second)
		f.until("the port is closed", 30*time.Second, func() bool { return !slices.Contains(h.running().Listening(), at) })
		if text := h.notices(); text != "" {
			t.Errorf("the status says %q", text)
		}
	})
}

// The operator takes the endpoints of a member out of the planet, and the member stays as it is.
func TestUnpublishedEndpointIsDrained(t *testing.T) {
	withClients(t, 2, []uint16{clientPort}, func(f *twoRoots) {
		h := f.busiest()
		at := f.busiestEndpoint(h)
		f.set("planet_auto", "off")
		next := *f.planet
		next.Timestamp, next.Roots = uint64(time.Now().UnixMilli()), slices.Clone(next.Roots)
		for i := range next.Roots {
			r := &next.Roots[i]
			r.Endpoints = slices.DeleteFunc(slices.Clone(r.Endpoints), func(e netip.AddrPort) bool { return f.owner(e) == h })
		}
		next.Sign(f.signs)
		if _, err := f.leader().Cluster.PublishPlanet(f.Context(), next.AppendBinary(nil)); err != nil {
			t.Fatal(err)
		}
		f.untilLeft(f.world, at, 10*time.Second)
	})
}

func TestRemovedMemberIsDrainedFirst(t *testing.T) {
	withClients(t, 3, []uint16{clientPort}, func(f *twoRoots) {
		h := f.followers()[0]
		at := f.busiestEndpoint(h)
		uses := func(g *simClient) bool { return g.route(f.world) == at }
		if !slices.ContainsFunc(f.clients, uses) {
			t.Fatal("the member has no clients")
		}
		if _, err := f.leader().Cluster.RemoveMember(f.Context(), h.name, admin.RemoveOptions{Force: true}); err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(f.clients, uses) {
			t.Error("a client still uses the removed member")
		}
		h.kill()
	})
}
