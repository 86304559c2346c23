package packetpath_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// An unexpected HELLO shows that a client has restarted. The members of another root send one every few seconds.
func TestEarlyHelloResetsPartners(t *testing.T) {
	for _, fromRoot := range []bool{false, true} {
		inLab(t, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
			partner, sender := l.client(1, "192.0.2.7:40000").attach(), l.client(2, "192.0.2.8:9993").attach()
			planet := &vl1.World{
				Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.PlanetKey.Public(),
				Roots: []vl1.Root{{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{rootV4}}},
			}
			if fromRoot {
				planet.Roots = append(planet.Roots, vl1.Root{Identity: sender.ID.Identity, Endpoints: []netip.AddrPort{sender.addr}})
			}
			planet.Sign(l.PlanetKey)
			l.Apply(&fsm.PublishPlanet{World: planet.AppendBinary(nil)})
			partner.raw(frame(partner, sender, 0))
			partner.reports()

			sender.hello(nil)
			if reported, _ := partner.reports(); (len(reported) == 0) != fromRoot {
				l.Errorf("after a HELLO from a root (%t), the partner gets %d HELLOs", fromRoot, len(reported))
			}
		})
	}
}

// The client has used its second port, which it chooses anew at each start.
func TestRestartOfAClientThatUsedItsSecondPort(t *testing.T) {
	inLab(t, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
		partner, first := l.client(1, "192.0.2.7:40000").attach(), l.client(2, "192.0.2.8:9993").attach()
		first.hello(nil)
		second := first.from("192.0.2.8:40001").attach()
		second.answersTo(l.Self.Address)
		partner.raw(frame(partner, second, 0))
		partner.reports()

		hello := first.helloPacket(nil)
		first.raw(hello)
		first.from("192.0.2.8:40002").raw(hello)
		if reported, _ := partner.reports(); len(reported) == 0 {
			l.Error("the partner is not reset")
		}
	})
}

// The first request of a restarted client comes from a port that is not confirmed yet. Its former port was heard a moment ago.
func TestRelaysFollowARestartedClientToItsNewPort(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		partner, first := l.client(1, "192.0.2.7:40000").attach(), l.client(2, "192.0.2.8:9993").attach()
		before := first.from("192.0.2.8:40001").attach()
		before.sendPulse()
		before.next()

		after := first.from("192.0.2.8:40002")
		after.sendPulse()
		for after.next() != nil { // it answers the challenge
		}
		if !after.confirmed() {
			l.Fatal("the new port is not confirmed")
		}
		partner.raw(frame(partner, after, 0))
		for p := after.next(); p == nil || p.Source() != partner.ID.Address; p = after.next() {
			if p == nil {
				l.Fatal("the frame does not arrive at the new port")
			}
		}
	})
}

// A client prefers the socket on which it was redirected. If it relays through another root, no request shows that to a new process.
func TestARestartedMemberKeepsTheSocketOfAClient(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		l.nodes[0].restart()
		c.silence() // it only answers the HELLO of the member

		hello, second := c.helloPacket(nil), c.from("192.0.2.7:40001")
		c.raw(hello)
		second.raw(hello)
		for second.next() != nil { // it answers the challenge
		}
		c.checkPreferred(2)
	})
}

// checkPreferred checks that the member has a path to each socket of the client, and prefers that of c.
func (c *client) checkPreferred(sockets int) {
	c.Helper()
	info, _ := c.at.Root.Peer(c.ID.Address)
	if len(info.Paths) != sockets {
		c.Fatalf("the member has the paths %+v, want one for each socket", info.Paths)
	}
	for _, p := range info.Paths {
		if p.Preferred != (p.Endpoint == c.addr) {
			c.Errorf("the path from %v is preferred: %t; the client uses %v", p.Endpoint, p.Preferred, c.addr)
		}
	}
}

// A client that starts sends its HELLO to any member, and tries again only after five seconds without an answer.
func TestRestartAtTheMemberThatTheClientHasJustLeft(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		device := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.wanted.Store(2)
		device.awaitRedirect()
		l.wanted.Store(0)

		device.hello(nil) // a client answers like this to a packet of the old member that was still on its way
		device.at = l.nodes[1]
		device.hello(nil)
		device.live(5 * time.Second)
		if member := device.memberInLog(); member != 2 {
			t.Fatalf("after the handoff, the client is at member %d, want 2", member)
		}

		device.at = l.nodes[0]
		started(device.client)
		if member := device.memberInLog(); member != 1 {
			t.Errorf("after the restart, the client is at member %d, want 1", member)
		}
	})
}

// A client may restart without a HELLO to the member that knows its partners. One that has only fallen silent has no new endpoints yet.
func TestPartnersAreResetWhenADeviceReturnsElsewhere(t *testing.T) {
	for _, c := range []struct {
		name, level  string
		elsewhere    func(*probedClient)
		hasRestarted bool
	}{
		{"it falls silent", "8", func(*probedClient) { time.Sleep(10 * time.Second) }, false},
		{"it sends only keepalives", "8", func(d *probedClient) { d.liveWithPulse(10 * time.Second) }, false},
		{"the same, while a member may be of level 7", "7", func(d *probedClient) { d.liveWithPulse(10 * time.Second) }, true},
		{"it begins with a HELLO", "8", func(d *probedClient) { started(d.client).liveWithPulse(10 * time.Second) }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				l.Apply(&fsm.Set{Key: "feature_level", Value: c.level})
				device, partner := started(l.clientAt(0, 1, "192.0.2.7:40000")), started(l.clientAt(0, 2, "192.0.2.8:40000")).client
				device.raw(frame(device.client, partner, 0))
				device.reports()
				device.liveWithPulse(15 * time.Second)
				device.at = l.nodes[1]
				c.elsewhere(device)

				isForRestart := func(r admin.Reset) bool { return r.Reason == "peer_restarted" }
				resets := l.root.Resets(partner.ID.Address)
				if slices.ContainsFunc(resets, isForRestart) != c.hasRestarted || (!c.hasRestarted && len(resets) > 0) {
					t.Errorf("its partner has the resets %v; want one for a restart: %t", resets, c.hasRestarted)
				}
			})
		})
	}
}
