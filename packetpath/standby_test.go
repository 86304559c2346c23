package packetpath_test

import (
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

// behindNAT admits packets to the address only from endpoints that it sent to in the last 30 s.
func (l *lab) behindNAT(a netip.AddrPort) { l.behindNATFor(a, 30*time.Second) }

// startedBehindNAT starts a client whose NAT sees all its packets. The first seconds may open it for a standby.
func startedBehindNAT(c *client) *probedClient {
	c.behindNAT(c.addr)
	return started(c)
}

func (l *lab) behindNATFor(a netip.AddrPort, staysOpen time.Duration) {
	var mu sync.Mutex // guards open
	open := map[netip.AddrPort]time.Time{}
	l.Net.SetFate(func(from, to netip.AddrPort, _ []byte) udptest.Fate {
		mu.Lock()
		defer mu.Unlock()
		if from == a {
			open[to] = time.Now()
		}
		return udptest.Fate{Drop: to == a && time.Since(open[from]) > staysOpen}
	})
}

// Without another root in the planet, a client behind a NAT moves to its standby as soon as the log declares its member down. Until then it
// has no path to the standby, which never answers it.
func TestAStandbyTakesAClientBehindANAT(t *testing.T) {
	warm := func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }
	inCluster(t, 3, warm, func(l *lab) {
		l.rescue(nil)
		c := &probedClient{client: l.clientAt(0, 1, "192.0.2.7:40000")}
		l.behindNAT(c.addr)
		c.hello(nil)
		c.live(5 * time.Minute)
		if c.rendezvous != 1 || c.redirects != nil {
			t.Fatalf("%d times sent to a standby, redirected to %v", c.rendezvous, c.redirects)
		}
		for _, n := range l.nodes[1:] {
			if p, ok := n.Root.Peer(c.ID.Address); ok && len(p.Paths) != 0 {
				t.Errorf("a standby has learnt %+v", p.Paths)
			}
		}
		l.nodes[0].Stop()
		l.lose(1)
		c.live(2 * time.Second) // it ignores the offer that comes first
		if len(c.redirects) == 0 {
			t.Fatal("no redirect")
		}
		i := slices.IndexFunc(l.nodes, func(n *node) bool { return n.V4 == c.redirects[0] })
		if i < 1 {
			t.Fatalf("redirected to %v", c.redirects[0])
		}
		c.at = l.nodes[i]
		c.hello(nil)
		c.live(5 * time.Second)
		if p, ok := c.at.Root.Peer(c.ID.Address); !ok || len(p.Paths) != 1 || !p.Paths[0].Confirmed {
			t.Errorf("its new member has %+v", p.Paths)
		}
		if n := len(c.redirects); n < fsm.RescuePins || len(slices.Compact(c.redirects)) != 1 {
			t.Errorf("redirected to %v: want %d that secure the path", c.redirects, fsm.RescuePins)
		}
	})
}

// An answer that arrives twice does not mean that the client comes to its standby.
func TestAStandbyIgnoresARepeatedAnswer(t *testing.T) {
	inCluster(t, 2, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
		l.rescue(nil)
		standby := l.nodes[1]
		c := &probedClient{client: l.clientAt(0, 1, "192.0.2.7:40000"), near: standby.V4}
		l.Net.SetFate(func(_, to netip.AddrPort, _ []byte) (f udptest.Fate) {
			if to == standby.V4 {
				f.Extra = 1
			}
			return f
		})
		c.hello(nil)
		c.live(3 * time.Minute)
		if c.echoes == 0 || c.direct != 0 {
			t.Errorf("the standby sent %d ECHO that keep the NAT open, and %d packets from which the client learns a path", c.echoes, c.direct)
		}
	})
}

// A client may reach one member by IPv4 and another one by IPv6. When one of them fails, the other makes the client forget the path to it.
func TestAClientForgetsADeadMemberAtOnceIfAnotherHasItsOtherFamily(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		l.rescue(nil)
		l.clientAt(0, 1, "192.0.2.7:40000").attach()
		c := l.clientAt(1, 1, "[2001:db8::7]:40000").attach()
		l.nodes[0].Stop()
		l.lose(1)
		var paths []vl1.DirectPath
		for p := c.next(); p != nil; p = c.next() {
			if p.Verb() == vl1.VerbPushDirectPaths {
				paths, _ = vl1.DecodePushDirectPaths(p, nil)
			}
		}
		if want := []vl1.DirectPath{{Flags: vl1.PathRedirect, Endpoint: c.at.V6}, {Endpoint: c.at.V4}}; !slices.Equal(paths, want) {
			t.Errorf("last pushed %+v, want a redirect and an offer of the lost family: %+v", paths, want)
		}
	})
}

// The ECHO of a device may bear any source address. Neither the standby nor the failover may send more there than has come from there.
func TestASilentAddressGetsNoMoreThanItHasSent(t *testing.T) {
	for name, at := range map[string]int{"at the member": 0, "at the standby": 1} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 2, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
				l.rescue(nil)
				c := &probedClient{client: l.clientAt(0, 1, "192.0.2.7:40000")}
				c.hello(nil)
				c.live(time.Minute)
				forged := &probedClient{client: c.from("192.0.2.99:40000")}
				echo := forged.Packet(vl1.VerbEcho)
				forged.sendTo(l.nodes[at].V4, echo)
				c.live(10 * time.Second)
				l.nodes[0].Stop()
				l.lose(1)
				c.live(time.Minute)
				got := 0
				for b, _ := forged.datagram(); b != nil; b, _ = forged.datagram() {
					got += len(b)
				}
				if got == 0 || got > len(echo) {
					t.Errorf("the address has sent %d bytes, and got %d", len(echo), got)
				}
				if len(c.redirects) == 0 {
					t.Error("the device has got no redirect at its true address")
				}
			})
		})
	}
}
