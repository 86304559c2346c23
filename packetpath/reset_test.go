package packetpath_test

import (
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// hellosOfAReset are one for each address family, and one with the true address.
const hellosOfAReset = 3

// logAsClosed writes the verdict of a member that clients do not reach its IPv4 or its IPv6 endpoint.
func (n *node) logAsClosed(v6 bool) {
	n.Helper()
	n.logVerdict(v6, fsm.EndpointClosed)
}

func (n *node) logVerdict(v6 bool, verdict fsm.Verdict) {
	n.Helper()
	note := fsm.EndpointNote{Endpoint: n.V4, Verdict: verdict, Since: time.Now().UnixMilli()}
	if v6 {
		note.Endpoint = n.V6
	}
	n.Apply(&fsm.Set{Key: "feature_level", Value: "6"})
	state := n.FSM.View().State()
	commands, err := state.ChangeRecords(state.NoteEndpoints(n.ID, []fsm.EndpointNote{note}))
	if err != nil {
		n.Fatal(err)
	}
	n.Apply(&fsm.Batch{Commands: commands})
}

// A member whose port has closed can still send. Its HELLOs would bring back the dead path that the failover has just made the client drop.
func TestResetFromAClosedEndpoint(t *testing.T) {
	for _, tc := range []struct {
		name          string
		closedV6      bool // the client uses IPv4
		clientIsHeard bool
		want          int // HELLOs
	}{
		{name: "the endpoint is closed", want: 0},
		{name: "it only waits to count as open", clientIsHeard: true, want: hellosOfAReset},
		{name: "another endpoint is closed", closedV6: true, clientIsHeard: true, want: hellosOfAReset},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				roamer, partner := l.partners()
				l.nodes[0].logAsClosed(tc.closedV6)
				roamer.roam("198.51.100.7:40000")
				var hellos int
				if tc.clientIsHeard {
					external, _ := partner.reports()
					hellos = len(external)
				} else {
					time.Sleep(time.Minute)
					hellos = partner.ignoredHellos()
				}
				if hellos != tc.want {
					t.Errorf("the client got %d HELLOs, want %d", hellos, tc.want)
				}
			})
		})
	}
}

// A direct ECHO would bring the dead path back, too.
func TestEchoFromAClosedEndpointLooksRelayed(t *testing.T) {
	for _, tc := range []struct {
		closedV6, isDirect bool // the client uses IPv4
	}{{closedV6: false, isDirect: false}, {closedV6: true, isDirect: true}} {
		inLab(t, nil, func(l *lab) {
			c, _ := l.partners()
			time.Sleep(time.Second)
			l.nodes[0].logAsClosed(tc.closedV6)
			out := l.nodes[0].Root.NewMessenger()
			out.Ask(c.ID.Address)
			out.Flush()
			c.mute = true
			p := c.next()
			if p == nil || p.Verb() != vl1.VerbEcho || (p.Hops() == 0) != tc.isDirect {
				t.Errorf("IPv6 is closed: %t; the client got %v, want an ECHO that is direct: %t", tc.closedV6, p, tc.isDirect)
			}
		})
	}
}

// A client drops an ECHO that closely follows another one. So partners that are both reset twice stop using a direct path that works.
func TestPartnersThatRelayAfterAResetAreIntroducedAgain(t *testing.T) {
	for _, tc := range []struct {
		name           string
		members        int
		reset, relayed bool
		want           int // introductions of each
	}{
		{name: "at one member", members: 1, reset: true, relayed: true, want: 1},
		{name: "at two members", members: 2, reset: true, relayed: true, want: 1},
		{name: "their direct path works", members: 1, reset: true},
		{name: "they were not reset", members: 1, relayed: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, tc.members, nil, func(l *lab) {
				a, b := l.partners()
				if tc.reset {
					a = a.roam("198.51.100.7:40000")
					b.reports()
					a.reports()
				}
				time.Sleep(5 * time.Second) // far less than the interval between introductions
				b.reports()
				a.reports()
				if tc.relayed {
					a.raw(frame(a, b, 0))
					a.raw(frame(a, b, 0))
				}
				for _, c := range []*client{a, b} {
					if _, introduced := c.reports(); len(introduced) != tc.want {
						t.Errorf("%v is introduced to %v, want %d introductions", c.addr, introduced, tc.want)
					}
				}
			})
		})
	}
}

// The log can have a client at one member while the client relays through another, as after a handoff that it followed only in part.
func TestClientsWithoutAPulseAreResetWhenAnotherMemberCloses(t *testing.T) {
	closes := func(l *steeredLab) { l.nodes[1].logAsClosed(false) }
	admitsOnlyMembers := func(l *steeredLab) { l.nodes[1].logVerdict(false, fsm.EndpointNoClient) }
	admitsOnlyClients := func(l *steeredLab) { l.nodes[1].logVerdict(false, fsm.EndpointNoProbe) }
	fails := func(l *steeredLab) { l.lose(2) }
	nothing := func(*steeredLab) {}
	for _, tc := range []struct {
		name         string
		earlier, now func(*steeredLab)
		pulses       int // that come here, the first one just before now
		wantReset    bool
	}{
		{"it judges an endpoint closed", nothing, closes, 0, true},
		{"only members reach the endpoint", nothing, admitsOnlyMembers, 0, true},
		{"only clients reach it", nothing, admitsOnlyClients, 0, false},
		{"the pulse comes here", nothing, closes, 4, false},
		{"the pulse stops afterwards", nothing, closes, 1, true},
		{"its epoch ends while the endpoint counts as closed", closes, fails, 0, true},
		{"the endpoint has closed before the client came", closes, nothing, 0, true},
		{"it fails before the first pulse", nothing, fails, 0, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				tc.earlier(l)
				time.Sleep(10 * time.Second) // the sweep that follows an earlier verdict must not count
				c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
				for i := range 4 {
					next := time.Now().Add(5 * time.Second)
					if i < tc.pulses {
						c.sendPulse()
					}
					if i == 0 {
						synctest.Wait() // until the member has the pulse
						tc.now(l)
					}
					c.live(3 * time.Second)
					time.Sleep(time.Until(next))
				}
				if resets := l.count(packetpath.PathResets); (resets > 0) != tc.wantReset {
					t.Errorf("%d resets; want any: %t", resets, tc.wantReset)
				}
			})
		})
	}
}

func TestFencedMembersAndOtherPeersHaveNoResets(t *testing.T) {
	for _, tc := range []struct {
		name              string
		isFenced, isProbe bool
		want              int
	}{
		{name: "a client", want: 1},
		{name: "its member is fenced", isFenced: true},
		{name: "a monitor, which names no planet", isProbe: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				c := &probedClient{client: l.clientAt(0, 1, "192.0.2.7:40000")}
				c.hello(func(h *vl1.Hello) { h.HasPlanet = !tc.isProbe })
				c.live(time.Second)
				l.nodes[0].Root.Fence(tc.isFenced)
				c.near = l.nodes[0].V4 // whose ECHOs it counts

				l.nodes[1].logAsClosed(false)
				c.live(10 * time.Second)
				if resets := l.count(packetpath.PathResets); resets != tc.want || (tc.want == 0 && c.echoes > 0) {
					t.Errorf("%d resets and %d ECHOs, want %d resets", resets, c.echoes, tc.want)
				}
			})
		})
	}
}

// The client may have tested its paths before the second failure.
func TestAFailureDuringAResetCausesAnother(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		var living sync.WaitGroup
		defer living.Wait()
		living.Go(func() { c.live(10 * time.Second) })

		l.nodes[1].logAsClosed(false)
		time.Sleep(700 * time.Millisecond)
		first := l.count(packetpath.PathResets)
		l.lose(2)
		time.Sleep(5 * time.Second)
		if all := l.count(packetpath.PathResets); first != 1 || all != 2 {
			t.Errorf("%d resets before the second failure, and %d in all; want 1 and 2", first, all)
		}
	})
}

// A member that takes a client because of a HELLO does not know where that client relays. Only the next pulse shows it.
func TestClientThatWasJustTakenIsResetWhenAMemberFails(t *testing.T) {
	for _, tc := range []struct {
		name         string
		formerLives  bool          // the member that had the client before
		wait         time.Duration // between the HELLO and the failure
		hasPulse     bool
		onlyRestarts bool // the member that fails
		wantReset    bool
	}{
		{name: "no pulse has come", wait: 3 * time.Second, wantReset: true},
		{name: "it has come from a member that lives", formerLives: true, wait: 3 * time.Second, wantReset: true},
		{name: "its pulse comes here", wait: 3 * time.Second, hasPulse: true},
		{name: "the log has had time to follow its pulse", wait: 20 * time.Second},
		{name: "the member has only begun another epoch", wait: 3 * time.Second, onlyRestarts: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, 3, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
				l.rescue(nil)
				c := started(l.clientAt(2, 1, "192.0.2.7:40000"))
				witnesses := []table.MemberID{1, 3}
				if !tc.formerLives {
					l.nodes[2].Stop()
					l.lose(3)
					witnesses = witnesses[:1]
				}
				time.Sleep(time.Second)
				c.at = l.nodes[0]
				started(c.client)
				if member := c.memberInLog(); member != 1 {
					t.Fatalf("the log has the client at member %d, want 1", member)
				}
				c.live(tc.wait)
				if tc.hasPulse {
					c.sendPulse()
				}
				before := l.count(packetpath.PathResets)
				if failed := l.nodes[1]; tc.onlyRestarts {
					l.Apply(&fsm.MemberUp{ID: 2, Name: "m2", Endpoints: []netip.AddrPort{failed.V4, failed.V6}, Version: "test"})
				} else {
					failed.Stop()
					l.Apply(&fsm.MemberDown{ID: 2, Epoch: 1, Cause: fsm.DownLost, Witnesses: witnesses})
				}
				c.live(3 * time.Second)
				if resets := l.count(packetpath.PathResets) - before; (resets > 0) != tc.wantReset {
					t.Errorf("%d resets; want any: %t", resets, tc.wantReset)
				}
			})
		})
	}
}

// The path that relays use may be the one that has broken.
func TestResetTakesTheFamilyThatAnswers(t *testing.T) {
	inCluster(t, 1, nil, func(l *lab) {
		l.rescue(nil)
		hub, user := l.clientAt(0, 1, "192.0.2.7:40000").attach(), l.clientAt(0, 2, "192.0.2.8:40000").attach()
		l.admitHub(hub, user)
		user.from("[2001:db8::8]:40000").attach() // relays use this path from now on, but it gives no further answer
		hub.roam("198.51.100.7:40000")
		time.Sleep(1500 * time.Millisecond)
		if external, _ := user.reports(); len(external) == 0 {
			t.Error("the client is not reset in the family that works")
		}
	})
}

// A client that has restarted keeps one of its ports. A member that it comes back to may still prefer another, which is dead.
func TestResetTakesTheSocketThatAnswers(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		roamer, partner := l.partners()
		partner.roam("192.0.2.8:40001") // relays use this socket from now on, but it gives no further answer
		partner.reports()
		time.Sleep(2 * time.Second)
		partner.send(partner.Packet(vl1.VerbNop))

		roamer.roam("198.51.100.7:40000")
		hellos := 0
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			external, _ := partner.reports()
			hellos += len(external)
		}
		if hellos == 0 {
			t.Error("the client is not reset at the socket that works")
		}
	})
}
