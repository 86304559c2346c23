package packetpath_test

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// restart stops the member and starts it again in a new epoch. The member then contacts its former peers.
func (n *node) restart(known ...packetpath.KnownPeer) {
	n.Helper()
	n.startAgain()
	n.reconnect(known)
}

func (n *node) startAgain() {
	n.Helper()
	n.Stop()
	n.Start(nil, n.connect)
	n.Announce()
	if n.ID == 1 {
		n.lab.root = n.Root
	}
}

func (n *node) reconnect(known []packetpath.KnownPeer) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = n.Root.Reconnect(ctx, known)
	}()
	n.Cleanup(func() { cancel(); <-done })
}

// served reports whether the root relays to the client on a confirmed path, and the log has the client there.
func (c *client) served() bool {
	synctest.Wait()
	p, ok := c.at.Root.Peer(c.ID.Address)
	var rec table.Record
	known := c.at.FSM.View().Peer(c.ID.Address, &rec)
	self, _ := c.at.FSM.View().State().Member(c.at.ID)
	return ok && p.Reachable && c.confirmed() && known && rec.V4 == c.addr && rec.V4Epoch == self.Epoch
}

// A client since 1.10.3 sends nothing for minutes after its root restarted. So the root contacts the client.
func TestSilentClientIsBackAfterARestart(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		time.Sleep(time.Minute)
		l.nodes[0].restart()
		if c.silence(); !c.served() { // the client only answers
			t.Error("the client is not served two seconds after the restart")
		}
		if n := l.count(packetpath.KnownQueued); n != 0 {
			t.Errorf("%d key agreements for the answers", n)
		}
	})
}

// Another root may relay a packet of the client before the member is up.
func TestClientWithOnlyARelayedPacketIsGreeted(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		l.nodes[0].startAgain()
		relayed := c.Packet(vl1.VerbNop)
		relayed.SetHops(1)
		c.from("198.51.100.1:9993").send(relayed)
		synctest.Wait()
		if _, hasSession := l.root.Peer(c.ID.Address); !hasSession {
			t.Fatal("the relayed packet has left no session")
		}

		l.nodes[0].reconnect(nil)
		c.silence()
		if !c.served() {
			t.Error("the client is not served two seconds after the restart")
		}
	})
}

func TestClientThatDoesNotAnswerIsLeftAlone(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		c.mute = true
		l.nodes[0].restart()
		for range 10 {
			c.datagram()
		}
		if n := l.count(packetpath.Challenges); n != 3 {
			t.Errorf("%d maxAttempts, want 3", n)
		}
		c.mute = false
		c.send(c.Packet(vl1.VerbNop)) // its NAT blocks packets from outside, but not this one
		if c.silence(); !c.served() {
			t.Error("the client is not served after it spoke")
		}
	})
}

func TestPeerOfAnotherMemberIsNotGreeted(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		a, b := l.pair(forms["v4"])
		l.nodes[0].restart()
		if a.silence(); !a.served() {
			t.Error("the member's own client is not served")
		}
		b.silence()
		if n := l.count(packetpath.Challenges); n != 1 {
			t.Errorf("%d maxAttempts, want 1", n)
		}
	})
}

// Millions of peers must not be contacted all at once, and the most recently active ones are first.
func TestReconnectingIsPaced(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		const peers = 3000
		late := l.client(1, "192.0.2.7:40000")
		known := func(c fsm.Change) fsm.Change {
			c.HasKey, c.Member, c.Epoch = true, 1, 1
			return c
		}
		for from := 1; from <= peers; from += 1000 {
			var cs fsm.Changes
			for i := from; i < from+1000; i++ {
				at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 18, byte(i >> 8), byte(i)}), 1)
				cs = append(cs, known(fsm.Change{Address: vl1.Address(i), Key: late.ID.Key, V4: at}))
			}
			l.Apply(cs)
		}
		time.Sleep(time.Minute)
		l.Apply(fsm.Changes{known(fsm.Change{Address: late.ID.Address, Key: late.ID.Key, V4: late.addr})})
		start := time.Now()
		l.nodes[0].restart()
		if p, _ := late.datagram(); p == nil || time.Since(start) > 100*time.Millisecond {
			t.Errorf("the peer that was active last was greeted after %v", time.Since(start))
		}
		time.Sleep(299*time.Millisecond - time.Since(start)) // before the tick that ends this time
		if n := l.count(packetpath.Challenges); n < 1000 || n > 2000 {
			t.Errorf("%d of %d peers greeted in 0.3 s", n, peers)
		}
	})
}

// takenOver returns what a zerotier-one knew about the client, with an endpoint that is out of date.
func (c *client) takenOver() packetpath.KnownPeer {
	return packetpath.KnownPeer{
		Identity: c.ID.Identity, Protocol: 12, Major: 1, Minor: 14, Revision: 1,
		Endpoints: []netip.AddrPort{netip.AddrPortFrom(c.addr.Addr(), 1), c.addr},
	}
}

// The networks of a zerotier-one may have brought a client's identity into the log before the client is contacted.
func TestClientOfATakenOverRootIsServedIfOnlyItsIdentityIsKnown(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.publish(2000)
		c := l.client(1, "192.0.2.7:40000")
		c.Planet = l.fsm.View().State().Planet.Raw
		l.nodes[0].Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, HasKey: true}})
		l.nodes[0].restart(c.takenOver())
		if c.silence(); !c.served() {
			t.Error("the client is not served two seconds after the start")
		}
	})
}

// A root that replaces a zerotier-one has an empty log, but knows its clients.
func TestClientOfATakenOverRootIsServedAtOnce(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.publish(2000)
		c, absent := l.client(1, "192.0.2.7:40000"), l.client(2, "192.0.2.8:40000")
		c.Planet = l.fsm.View().State().Planet.Raw
		absent.mute = true
		l.nodes[0].restart(c.takenOver(), absent.takenOver())
		if c.silence(); !c.served() {
			t.Error("the client is not served two seconds after the start")
		}
		if got := c.loggedPlanet(); got != 2000 {
			t.Errorf("the log has planet %d, want 2000", got)
		}
		time.Sleep(time.Minute) // it cannot be reached, but sends something now and then, and its next HELLO is not due yet
		absent.mute = false
		absent.send(absent.Packet(vl1.VerbNop))
		if absent.silence(); !absent.served() {
			t.Error("the client that was absent is not served after it spoke")
		}
	})
}

// The key agreement uses only half of a public key. So a file with an error in the other half passes it, and must not lock out the client.
func TestDamagedIdentityOfATakenOverRoot(t *testing.T) {
	for name, soon := range map[string]bool{"the client says HELLO at once": true, "the client says HELLO later": false} {
		t.Run(name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				c := l.client(1, "192.0.2.7:40000")
				known := c.takenOver()
				known.Identity.Key[40] ^= 1
				c.mute = true
				l.nodes[0].restart(known)
				if !soon {
					c.mute = false
					c.silence()
				}
				c.mute = false
				c.okHello(c.hello(nil))
				if c.silence(); !c.served() {
					t.Error("the client is not served")
				}
				if n := l.count(packetpath.Collisions); n != 0 {
					t.Error("the client was told to give up its identity")
				}
				var rec table.Record
				l.fsm.View().Peer(c.ID.Address, &rec)
				if rec.Key != c.ID.Key {
					t.Error("the log has the damaged identity")
				}
			})
		})
	}
}
