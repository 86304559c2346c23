package packetpath_test

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
)

// steeredLab has two members, which hand all clients to the one that the test chooses.
type steeredLab struct {
	*lab
	wanted atomic.Uint32 // 0: clients stay
	silent atomic.Uint32 // the member that the other one does not hear
}

// OfferHandoffs implements [packetpath.HandoffSink].
func (l *steeredLab) OfferHandoffs(steps []fsm.Handoff) { l.Apply(fsm.Handoffs(slices.Clone(steps))) }

func inSteeredLab(t *testing.T, f func(*steeredLab)) {
	t.Helper()
	l := &steeredLab{}
	options := func(o *packetpath.Options) {
		o.KeepWarm, o.Handoffs = 25*time.Second, l
		o.Steer = func(*fsm.State, *table.Record, bool) table.MemberID { return table.MemberID(l.wanted.Load()) }
		o.Silence = func(member uint16) (time.Duration, bool) {
			if l.silent.Load() == uint32(member) {
				return time.Minute, true
			}
			return 0, true
		}
	}
	inCluster(t, 2, options, func(in *lab) {
		l.lab = in
		l.rescue(nil)
		f(l)
	})
}

// started lets a client send HELLO, and answer what follows.
func started(c *client) *probedClient {
	live := &probedClient{client: c}
	c.hello(nil)
	live.live(time.Second)
	return live
}

func (c *client) sendPulse() { c.send(vl1.AppendWhois(c.Packet(vl1.VerbWhois), c.Root.Address)) }

// liveWithPulse handles packets for a while, and sends the request of a client every five seconds.
func (c *probedClient) liveWithPulse(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		c.sendPulse()
		c.live(4 * time.Second)
	}
}

// memberInLog returns the member that has the client's IPv4 in the log.
func (c *client) memberInLog() table.MemberID {
	synctest.Wait()
	var rec table.Record
	c.fsm.View().Peer(c.ID.Address, &rec)
	member, _ := c.fsm.View().State().Attached(&rec, false)
	return member
}

// awaitRedirect handles packets until the client gets a redirect.
func (c *probedClient) awaitRedirect() {
	c.Helper()
	for end := time.Now().Add(2 * time.Minute); len(c.redirects) == 0; c.live(time.Millisecond) {
		if time.Now().After(end) {
			c.Fatal("no redirect")
		}
	}
}

// A HELLO confirms the paths of all sockets. A redirect on one that the client does not use would leave it with its old member.
func TestRedirectGoesToTheSocketInUse(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.sendPulse()
		c.live(time.Second)
		c.hello(nil)
		started(c.from("192.0.2.7:40001"))
		l.wanted.Store(2)
		c.awaitRedirect()
		if c.redirects[0] != l.nodes[1].V4 {
			t.Errorf("redirected to %v", c.redirects)
		}
	})
}

// A client answers no ECHO just after another one on the same path, such as that of its standby.
func TestIgnoredChallengeOfAnArrivalIsRepeatedSoon(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.wanted.Store(2)
		c.awaitRedirect()
		c.at = l.nodes[1]
		c.hello(nil)
		var challenges int
		for end := time.Now().Add(700 * time.Millisecond); time.Now().Before(end); {
			if b, from := c.datagramBefore(end); b != nil && from == c.at.V4 && len(b) == vl1.HeaderLen {
				challenges++
			}
		}
		if challenges != 2 {
			t.Errorf("%d challenges within 0.7 s, want 2", challenges)
		}
	})
}

// The client may be cut off together with its former member, and then no log declares the target down.
func TestCutOffMemberOffersItselfAfterAHandoff(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.wanted.Store(2)
		c.awaitRedirect()
		c.at = l.nodes[1]
		c.hello(nil)
		c.live(3 * time.Second)
		l.nodes[1].Stop()
		l.silent.Store(2)
		c.at = l.nodes[0]
		c.live(5 * time.Second)
		if reasons := c.reasons(); !slices.Contains(reasons, "member_lost") {
			t.Errorf("the former member has reset the client for %v, want member_lost", reasons)
		}
	})
}

func TestRedirectIsRepeatedOnceIfTheClientStays(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.wanted.Store(2)
		c.awaitRedirect()
		c.at = l.nodes[1]
		c.hello(nil)
		c.live(3 * time.Second)
		if member := c.memberInLog(); member != 2 || len(c.redirects) != 1 {
			t.Fatalf("the client is at member %d, after redirects to %v", member, c.redirects)
		}
		c.at = l.nodes[0]
		c.liveWithPulse(15 * time.Second)
		if want := []netip.AddrPort{l.nodes[1].V4, l.nodes[1].V4}; !slices.Equal(c.redirects, want) {
			t.Errorf("redirected to %v, want %v", c.redirects, want)
		}
	})
}

// Only a reset makes a client leave a dead path of any priority. A member that does not hear the client must not call it back in this way.
func TestClientIsResetWhenTheTargetOfAFailedHandoffDies(t *testing.T) {
	for answers, want := range map[bool]int{true: 1, false: 0} {
		inSteeredLab(t, func(l *steeredLab) {
			c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
			l.wanted.Store(2)
			c.awaitRedirect()
			l.wanted.Store(0)
			resets := l.count(packetpath.PathResets)
			time.Sleep(3500 * time.Millisecond) // the target does not report the client
			l.nodes[1].Stop()
			l.lose(2)
			if answers {
				c.hello(nil)
				c.live(3 * time.Second)
			}
			time.Sleep(3 * time.Second)
			if got := l.count(packetpath.PathResets) - resets; got != want {
				t.Errorf("the client answers: %t; it is reset %d times, want %d", answers, got, want)
			}
		})
	}
}

// The log has a dead member up for some seconds, and longer without a quorum.
func TestNoHandoffToASilentMember(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.silent.Store(2)
		c.liveWithPulse(time.Second)
		l.wanted.Store(2)
		c.liveWithPulse(2 * time.Minute)
		if len(c.redirects) > 0 {
			t.Fatalf("redirected to %v", c.redirects)
		}
		l.silent.Store(0)
		c.awaitRedirect()
	})
}

// After a handoff, the regular HELLO comes less than 225 s after the one that the redirect has caused.
func TestRegularHelloAfterAHandoffIsNoRestart(t *testing.T) {
	for after, isRestart := range map[time.Duration]bool{225 * time.Second: false, 150 * time.Second: true} {
		inSteeredLab(t, func(l *steeredLab) {
			began := time.Now()
			c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
			partner := started(l.clientAt(1, 2, "192.0.2.8:9993")).client
			l.wanted.Store(2)
			c.awaitRedirect()
			c.at = l.nodes[1]
			c.hello(nil)
			c.liveWithPulse(time.Second)
			partner.raw(frame(partner, c.client, 0))
			c.reports() // live cannot read a relayed packet
			var answering sync.WaitGroup
			answering.Go(func() {
				for time.Since(began) < after+10*time.Second {
					partner.next()
				}
			})
			c.liveWithPulse(after - time.Since(began))
			resets := l.sum(packetpath.PathResets)
			c.hello(nil)
			c.from("192.0.2.7:40001").hello(nil)
			c.liveWithPulse(10 * time.Second)
			answering.Wait()
			if got := l.sum(packetpath.PathResets) > resets; got != isRestart {
				t.Errorf("a HELLO %v after the first one: the partner is reset: %t", after, got)
			}
		})
	}
}

// A member that has restarted, or was a standby, gets no HELLO from a client that turns to it.
func TestPulseMovesAClientWithoutAHello(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.at = l.nodes[1]
		c.liveWithPulse(time.Second)
		if member := c.memberInLog(); member != 2 {
			t.Errorf("the pulse goes to member 2, but the log has the client at %d", member)
		}
	})
}

// A client with paths to two members may use either. The log names one, so the failure of the other causes no failover.
func TestClientWithAPathToAFailedMemberIsReset(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		both := started(l.clientAt(1, 1, "192.0.2.7:40000"))
		both.at = l.nodes[0]
		started(both.client)
		other := started(l.clientAt(0, 2, "192.0.2.8:40000"))
		time.Sleep(12 * time.Second) // one that has just come may use any member
		if member := both.memberInLog(); member != 1 {
			t.Fatalf("the log has the client at member %d", member)
		}
		l.nodes[1].Stop()
		l.lose(2)
		if reported, _ := both.reports(); len(reported) == 0 {
			t.Error("the client is not reset")
		}
		if reported, _ := other.reports(); len(reported) > 0 {
			t.Error("a client that never used the failed member is reset")
		}
	})
}

// The target has made its own sweep before the client arrived.
func TestHandoffPassesOnTheResetOfASweep(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.wanted.Store(2)
		c.awaitRedirect()
		c.at = l.nodes[1]
		started(c.client)
		resets := l.nodes[1].Root.Stats().Counters[packetpath.PathResets]
		// A member that hears no other one withdraws, and makes a sweep when that ends.
		l.silent.Store(2)
		c.liveWithPulse(time.Second)
		l.silent.Store(0)
		c.liveWithPulse(time.Second)
		if l.nodes[1].Root.Stats().Counters[packetpath.PathResets] == resets {
			t.Error("the target has not reset the client")
		}
	})
}

func (l *steeredLab) publishOtherRoot(endpoint string) {
	planet := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 2000, UpdateKey: l.PlanetKey.Public(), Roots: []vl1.Root{
		{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{l.nodes[0].V4, l.nodes[1].V4}},
		{Identity: devicetest.Identity(l.T, 3).Identity, Endpoints: []netip.AddrPort{netip.MustParseAddrPort(endpoint)}},
	}}
	planet.Sign(l.PlanetKey)
	l.Apply(&fsm.PublishPlanet{World: planet.AppendBinary(nil)})
}

// UDP may have come back just before the other root has died. The client may have lost any of its sockets meanwhile.
func TestClientAtTheRelayOfADeadRootIsAskedOnAllItsFormerPaths(t *testing.T) {
	for _, member := range []int{0, 1} { // the second one learns the paths from the first
		inSteeredLab(t, func(l *steeredLab) {
			l.publishOtherRoot("198.51.100.1:9993")
			first := &probedClient{client: l.clientAt(0, 1, "192.0.2.7:9993")}
			second := &probedClient{client: first.from("192.0.2.7:40000")}
			first.hello(nil)
			second.hello(nil)
			liveTogether(time.Second, first, second)
			relayed := started(first.from("198.51.100.1:39001"))
			relayed.at = l.nodes[member]
			started(relayed.client).live(5 * time.Second)
			l.nodes[member].Root.SweepForFailedRoot()
			time.Sleep(5 * time.Second)
			for _, socket := range []*probedClient{first, second} {
				isAsked := false
				for p, from := socket.word(); p != nil; p, from = socket.word() {
					isAsked = isAsked || (p.Verb() == vl1.VerbWhois && from == l.nodes[member].V4)
				}
				if !isAsked {
					t.Errorf("member %d has sent no request to %v", member+1, socket.addr)
				}
			}
		})
	}
}

// Only its member knows the direct path of a client that comes through the TCP relay of another root.
func TestClientAtTheRelayOfAnotherRootStays(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		l.publishOtherRoot("198.51.100.1:9993")
		direct := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		relayed := started(direct.from("198.51.100.1:39001"))
		l.wanted.Store(2)
		relayed.liveWithPulse(2 * time.Minute)
		if len(relayed.redirects) > 0 {
			t.Fatalf("redirected to %v", relayed.redirects)
		}
		started(direct.from("192.0.2.7:40002")).awaitRedirect()
	})
}

// The former member gets no keepalives of a client that prefers the other root, so it would never notice that the client has gone.
func TestPartnersFollowAClientThatMovesByItself(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		a, b := l.partners()
		time.Sleep(time.Minute)
		a.at = l.nodes[1]
		started(a)
		b.reports()
		a.roam("198.51.100.7:40000")
		b.reports()
		time.Sleep(5 * time.Second)
		b.reports()
		if !slices.Contains(b.reasons(), "peer_roamed") {
			t.Errorf("the partner was reset for %v", b.reasons())
		}
	})
}

// A member that is cut off may withdraw only after the client has tested its path. The client then stays there, although it has answered
// the offer of its standby.
func TestOfferIsRepeatedIfTheKeepalivesStayAway(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(1, 1, "192.0.2.7:40000"))
		c.liveWithPulse(10 * time.Second) // until it has a standby
		l.nodes[1].Stop()
		l.silent.Store(2)
		c.at = l.nodes[0]
		for end := time.Now().Add(time.Minute); len(c.reasons()) == 0 && time.Now().Before(end); {
			c.live(time.Millisecond)
		}
		started(c.client)
		l.lose(2)
		c.live(10 * time.Second)
		if got := c.reasons(); !slices.Contains(got, "member_lost") || len(got) < 2 {
			t.Errorf("the client was reset for %v, want the offer and a further reset", got)
		}
	})
}
