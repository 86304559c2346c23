package packetpath_test

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// withStandbys runs f with two members of the present feature level, which have no other root.
func withStandbys(t *testing.T, sessions int, f func(*lab)) {
	t.Helper()
	options := func(o *packetpath.Options) { o.KeepWarm, o.Limits.MaxSessions = 25*time.Second, sessions }
	inCluster(t, 2, options, func(l *lab) {
		l.rescue(nil)
		l.Apply(&fsm.Set{Key: "feature_level", Value: "7"})
		f(l)
	})
}

// liveTogether lets clients handle packets and send keepalives for a while.
func liveTogether(d time.Duration, clients ...*probedClient) {
	var living sync.WaitGroup
	for _, c := range clients {
		living.Go(func() { c.liveWithPulse(d) })
	}
	living.Wait()
}

// failsOver reports whether a client of the first member gets a redirect when that member dies.
func (c *probedClient) failsOver() bool {
	c.nodes[0].Stop()
	c.lose(1)
	c.live(time.Second)
	return len(c.redirects) > 0
}

func (n *node) messagesFromMembers() uint64 { return n.Root.Stats().Counters[packetpath.LinkMessages] }

func TestAStandbyNeedsNoReminder(t *testing.T) {
	withStandbys(t, 100, func(l *lab) {
		c := startedBehindNAT(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.liveWithPulse(time.Minute)
		before := l.nodes[0].messagesFromMembers() + l.nodes[1].messagesFromMembers()
		c.liveWithPulse(8 * time.Minute)
		if n := l.nodes[0].messagesFromMembers() + l.nodes[1].messagesFromMembers() - before; n > 0 {
			t.Errorf("%d messages between the members", n)
		}
		if !c.failsOver() {
			t.Error("no redirect")
		}
	})
}

// The request of its member may still be on its way when a client turns to its standby.
func TestARequestToAStandbyKeepsThePathOfAnArrival(t *testing.T) {
	withStandbys(t, 100, func(l *lab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.liveWithPulse(time.Minute)
		c.at = l.nodes[1]
		c.hello(nil)
		synctest.Wait()

		standby := l.nodes[1].Root.NewReceiver()
		standby.Begin()
		standby.Message(1, core.KindStandby, session.PeerFamily{Peer: c.ID.Address}.AppendTo(nil))
		standby.End()

		c.send(c.Packet(vl1.VerbEcho)) // its member has told it to open the NAT, so the standby takes the later answers for its own
		c.live(time.Second)
		if member := c.memberInLog(); member != 2 {
			t.Errorf("the client has answered member 2, and the log has it at member %d", member)
		}
	})
}

// A gateway that returns has its standby renewed twice in a row, and may ignore the second challenge.
func TestARenewedStandbyKeepsAPathThatHasJustAnswered(t *testing.T) {
	withStandbys(t, 100, func(l *lab) {
		device := startedBehindNAT(l.clientAt(0, 1, "192.0.2.7:40000"))
		device.near = l.nodes[1].V4
		device.live(time.Minute)
		before, member := device.rendezvous, l.nodes[0].Root.NewMessenger()
		for range 2 {
			member.RenewStandby(device.ID.Address)
			member.Flush()
			device.liveFor(100 * time.Millisecond)
		}
		if device.rendezvous != before+2 {
			t.Errorf("the NAT was opened %d times, want 2", device.rendezvous-before)
		}
		if !l.nodes[1].Root.NewMessenger().Probe(device.ID.Address) {
			t.Error("the standby has no path")
		}
	})
}

func TestAStandbyIsAskedAgain(t *testing.T) {
	tests := map[string]func(*lab, *probedClient){
		"after its restart": func(l *lab, _ *probedClient) {
			l.nodes[1].Stop()
			l.nodes[1].Announce()
			l.nodes[1].Start(func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, nil)
			l.rescueAt(l.nodes[1], nil)
		},
		"after the client has slept": func(*lab, *probedClient) { time.Sleep(4 * time.Minute) },
	}
	for name, lose := range tests {
		t.Run(name, func(t *testing.T) {
			withStandbys(t, 100, func(l *lab) {
				c := startedBehindNAT(l.clientAt(0, 1, "192.0.2.7:40000"))
				c.liveWithPulse(time.Minute)
				lose(l, c)
				c.liveWithPulse(2 * time.Minute)
				if !c.failsOver() {
					t.Error("no redirect")
				}
			})
		})
	}
}

// In a large failover, the turn of a client may come minutes after the death of its member.
func TestAStandbyWaitsForALateFailover(t *testing.T) {
	withStandbys(t, 100, func(l *lab) {
		c := startedBehindNAT(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.liveWithPulse(time.Minute)
		l.stopRescues()
		l.nodes[0].Stop()
		l.lose(1)
		c.near = l.nodes[1].V4
		c.live(4 * time.Minute)
		echoes := c.echoes
		c.live(time.Minute)
		if c.echoes == echoes {
			t.Error("the standby no longer keeps the NAT open")
		}
	})
}

func TestAStandbyOutlastsAnUpgrade(t *testing.T) {
	withStandbys(t, 100, func(l *lab) {
		c := startedBehindNAT(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.liveWithPulse(time.Minute)
		var export bytes.Buffer
		standby, start := l.nodes[1], make(chan struct{})
		if err := standby.Root.Export(&export); err != nil {
			t.Fatal(err)
		}
		standby.Stop()
		standby.Start(func(o *packetpath.Options) { o.KeepWarm, o.Start = 25*time.Second, start }, nil)
		peers, err := standby.Root.Import(&export)
		close(start)
		if err != nil || len(peers) > 0 {
			t.Fatalf("the standby has inherited the devices %v: %v", peers, err)
		}
		l.rescueAt(standby, nil)
		c.near = standby.V4
		c.liveWithPulse(3 * time.Minute)
		if c.rendezvous != 1 || c.direct != 0 {
			t.Errorf("the client was sent to its standby %d times, and has got %d direct packets from there", c.rendezvous, c.direct)
		}
		if !c.failsOver() {
			t.Error("no redirect")
		}
	})
}

func TestAFullMemberIsAStandbyAndStaysOpen(t *testing.T) {
	withStandbys(t, 2, func(l *lab) {
		own := started(l.clientAt(1, 1, "192.0.2.1:40000"))
		c, second := startedBehindNAT(l.clientAt(0, 2, "192.0.2.7:40000")), started(l.clientAt(0, 3, "192.0.2.8:40000"))
		liveTogether(time.Minute, own, c, second)
		late := started(l.clientAt(1, 4, "192.0.2.2:40000"))
		liveTogether(time.Minute, own, c, second, late)
		if n := l.nodes[1].Root.Stats().Sessions; n != 4 {
			t.Errorf("%d sessions, want two of its own devices and two as a standby", n)
		}
		if !c.failsOver() {
			t.Error("no redirect")
		}
	})
}

func TestLackOfStandbysIsReported(t *testing.T) {
	const devices = 60
	for _, isCutOff := range []bool{false, true} {
		withStandbys(t, 100, func(l *lab) {
			l.nodes[1].CutOff.Store(isCutOff)
			var crowd []*probedClient
			for i := range devices {
				c := l.syntheticClient(i, fmt.Sprintf("192.0.2.%d:40000", 1+i))
				c.hello(nil)
				crowd = append(crowd, &probedClient{client: c})
			}
			liveTogether(time.Minute, crowd...)
			if slow, _ := l.root.SlowToFailOver(); slow != 0 {
				t.Errorf("%d devices are reported in the first minute", slow)
			}
			liveTogether(2*time.Minute, crowd...)
			if slow, all := l.root.SlowToFailOver(); (slow == devices && all == devices) != isCutOff || (slow == 0) == isCutOff {
				t.Errorf("the other member is cut off: %v; %d of %d devices would fail over slowly", isCutOff, slow, all)
			}
		})
	}
}

// syntheticClient returns a client of the first member whose address does not follow from its key. The log knows it, so that nobody checks.
func (l *lab) syntheticClient(n int, at string) *client {
	c := l.client(1, at)
	id := *c.ID
	id.Address = vl1.Address(0x10_0000_0000 + uint64(n))
	c.ID = &id
	l.know(id.Identity)
	return c
}

// A knock serves a client sooner than the redirects would, so all get theirs before the first gets more.
func TestACrowdGetsKnocksFirst(t *testing.T) {
	const devices = 1_100
	withStandbys(t, devices, func(l *lab) {
		var crowd []*probedClient
		for i := range devices {
			c := l.syntheticClient(i, fmt.Sprintf("10.%d.%d.1:40000", 50+i/250, i%250))
			c.hello(nil)
			crowd = append(crowd, &probedClient{client: c})
		}
		liveTogether(45*time.Second, crowd...)
		l.nodes[0].Stop()
		l.lose(1)
		time.Sleep(time.Second)
		counters := l.nodes[1].Root.Stats().Counters
		if knocks, redirects := counters[packetpath.PathResets], counters[packetpath.RescuePushes]; knocks != devices || redirects != 0 {
			t.Errorf("%d knocks and %d redirects after a second, want a knock for each device", knocks, redirects)
		}
		time.Sleep(1500 * time.Millisecond)
		if redirects := l.nodes[1].Root.Stats().Counters[packetpath.RescuePushes]; redirects != devices {
			t.Errorf("%d of the %d devices that have not answered get a redirect", redirects, devices)
		}
	})
}

// A standby searches for its devices as soon as their member is silent. The log names them again, and that may wait in the queue until the
// first search has ended.
func TestAFailoverPinsEachDeviceOnce(t *testing.T) {
	const devices = 60
	var isSilent atomic.Bool
	options := func(o *packetpath.Options) {
		o.KeepWarm = 25 * time.Second
		o.Silence = func(member uint16) (time.Duration, bool) { return time.Minute, member == 1 && isSilent.Load() }
	}
	inCluster(t, 3, options, func(l *lab) {
		l.rescue(nil)
		l.Apply(&fsm.Set{Key: "feature_level", Value: "7"})
		l.Apply(&fsm.Set{Key: "rescue_rate", Value: "10"})
		var crowd []*probedClient
		for i := range devices {
			c := l.syntheticClient(i, fmt.Sprintf("10.50.%d.1:40000", i))
			c.hello(nil)
			crowd = append(crowd, &probedClient{client: c})
		}
		liveTogether(45*time.Second, crowd...)

		l.nodes[0].Stop()
		isSilent.Store(true)
		time.Sleep(10 * time.Second) // all get offers, and answer only after the log has the failure
		l.lose(1)
		time.Sleep(200 * time.Millisecond)
		liveTogether(time.Minute, crowd...)

		if pins := l.sum(packetpath.RescuePins); pins != devices*fsm.RescuePins {
			t.Errorf("%d devices got %d pins, want %d each", devices, pins, fsm.RescuePins)
		}
		if report := l.rescues(); report.Peers != devices || report.Arrived != devices {
			t.Errorf("the report is %+v, want %d devices that have all arrived", report, devices)
		}
	})
}
