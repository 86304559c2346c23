package packetpath_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// withParkedStandby runs f with a client of the first member, whose standby at the second one is parked.
func withParkedStandby(t *testing.T, f func(*lab, *probedClient)) {
	t.Helper()
	withStandbys(t, 100, func(l *lab) {
		c := startedBehindNAT(l.clientAt(0, 1, "192.0.2.7:40000"))
		c.liveWithPulse(2 * time.Minute)
		if !l.nodes[1].hasOnlyParkedStandby() {
			t.Fatal("the standby is not parked")
		}
		f(l, c)
	})
}

func (n *node) hasOnlyParkedStandby() bool {
	sessions, _ := n.Root.Traffic()
	return sessions == 0 && n.Root.Stats().Sessions == 1
}

func TestAParkedStandbyKeepsTheNATOpen(t *testing.T) {
	withParkedStandby(t, func(l *lab, c *probedClient) {
		standby := l.nodes[1]
		for range 60 {
			c.liveWithPulse(5 * time.Second)
			if silence, known := standby.Root.Silence(c.ID.Address); !known || silence > 26*time.Second || !standby.hasOnlyParkedStandby() {
				t.Fatalf("silent for %v, known: %v, parked: %v", silence, known, standby.hasOnlyParkedStandby())
			}
		}
		if !c.failsOver() {
			t.Error("no redirect")
		}
	})
}

func TestAParkedStandbyFollows(t *testing.T) {
	tests := map[string]func(*lab, *probedClient) *probedClient{
		"a lost ECHO": func(_ *lab, c *probedClient) *probedClient {
			time.Sleep(26 * time.Second)
			for c.next() != nil { // discards what has come meanwhile
			}
			return c
		},
		"a new address": func(l *lab, c *probedClient) *probedClient {
			c = &probedClient{client: c.roam("192.0.2.8:40001")}
			l.behindNAT(c.addr)
			return c
		},
	}
	for name, event := range tests {
		t.Run(name, func(t *testing.T) {
			withParkedStandby(t, func(l *lab, c *probedClient) {
				c = event(l, c)
				c.liveWithPulse(3 * time.Minute)
				if !l.nodes[1].hasOnlyParkedStandby() {
					t.Error("the standby is not parked again")
				}
				if !c.failsOver() {
					t.Error("no redirect")
				}
			})
		})
	}
}

func TestAParkedStandbyEnds(t *testing.T) {
	tests := map[string]func(*lab, *probedClient){
		"when the client is gone": func(*lab, *probedClient) { time.Sleep(12 * time.Minute) },
		"when it drains": func(l *lab, c *probedClient) {
			l.Apply(&fsm.MemberSet{ID: 2, SetDrain: true, Drain: fsm.DrainOperator})
			c.liveWithPulse(3 * time.Minute)
		},
	}
	for name, event := range tests {
		t.Run(name, func(t *testing.T) {
			withParkedStandby(t, func(l *lab, c *probedClient) {
				event(l, c)
				if n := l.nodes[1].Root.Stats().Sessions; n != 0 {
					t.Errorf("%d sessions", n)
				}
			})
		})
	}
}

func TestAClientComesToItsParkedStandby(t *testing.T) {
	withParkedStandby(t, func(l *lab, c *probedClient) {
		c.at = l.nodes[1]
		c.attach()
		if peer, ok := l.nodes[1].Root.Peer(c.ID.Address); !ok || len(peer.Paths) != 1 || l.nodes[1].Root.Stats().Sessions != 1 {
			t.Errorf("it has the paths %v there, and there are %d sessions", peer.Paths, l.nodes[1].Root.Stats().Sessions)
		}
	})
}

func TestSubscriptionsOfACrowdShareDatagrams(t *testing.T) {
	const devices = 200
	withStandbys(t, 2*devices, func(l *lab) {
		var crowd []*client
		for i := range devices {
			c := l.syntheticClient(i, fmt.Sprintf("192.0.2.%d:40000", 1+i))
			c.hello(nil)
			crowd = append(crowd, c)
		}
		synctest.Wait()
		before := l.nodes[1].Root.Stats().Counters[packetpath.LinkMessages]
		for i, c := range crowd {
			own := vl1.Group{Network: 1, ADI: uint32(1 + i)}
			c.send(vl1.AppendMulticastLike(c.Packet(vl1.VerbMulticastLike), vl1.Group{Network: 1}, own))
			synctest.Wait()
		}
		early := l.nodes[1].Root.Stats().Groups.Pairs
		time.Sleep(1100 * time.Millisecond)
		synctest.Wait()
		stats := l.nodes[1].Root.Stats()
		if early == 0 || early == 2*devices || stats.Groups.Pairs != 2*devices {
			t.Errorf("the other home has %d subscriptions at once, and %d after a second; want those of full datagrams, and then %d",
				early, stats.Groups.Pairs, 2*devices)
		}
		if n := stats.Counters[packetpath.LinkMessages] - before; n >= 2*devices {
			t.Errorf("%d messages, want one for each device, and some for standbys", n)
		}
	})
}

// A device that keeps meeting strangers has news for its standby in each visit. They must cost the standby no session.
func TestAParkedStandbyLearnsNewPartners(t *testing.T) {
	withParkedStandby(t, func(l *lab, c *probedClient) {
		standby := l.nodes[1]
		stranger := func(n int) vl1.Address {
			other := l.syntheticClient(n, fmt.Sprintf("198.51.100.%d:40000", 1+n))
			l.Apply(fsm.Changes{{Address: other.ID.Address, Key: other.ID.Key, HasKey: true, Member: 2, Epoch: 1, V4: other.addr}})
			c.raw(frame(c.client, other, 0))
			return other.ID.Address
		}
		want := []vl1.Address{stranger(0)}
		c.liveWithPulse(time.Minute) // the first partner needs a list, and so the session
		for n := 1; n < 10; n++ {
			want = append(want, stranger(n))
			c.liveWithPulse(6 * time.Second)
			if !standby.hasOnlyParkedStandby() {
				t.Fatalf("partner %d has ended the parking", n)
			}
		}
		if got := standby.Root.PartnersAtStandby(c.ID.Address); !slices.Equal(got, want) {
			t.Errorf("the standby has the partners %v, want %v", got, want)
		}
	})
}
